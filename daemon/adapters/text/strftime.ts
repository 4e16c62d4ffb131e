/** Python's strftime for the one moment that chat templates see: Thursday, 15 January 2026, at noon UTC. */

// In the C locale. A different moment would give different calibration tokens.
const DIRECTIVES: Readonly<Record<string, string>> = {
  ...{ Y: '2026', y: '26', C: '20', G: '2026', m: '01', B: 'January', b: 'Jan', h: 'Jan' },
  ...{ d: '15', e: '15', j: '015', A: 'Thursday', a: 'Thu', u: '4', w: '4' },
  ...{ U: '02', W: '02', V: '03' },
  ...{ H: '12', I: '12', k: '12', l: '12', M: '00', S: '00', f: '000000', p: 'PM', P: 'pm' },
  ...{ F: '2026-01-15', D: '01/15/26', x: '01/15/26', c: 'Thu Jan 15 12:00:00 2026' },
  ...{ T: '12:00:00', X: '12:00:00', R: '12:00', r: '12:00:00 PM', s: '1768478400' },
  // Python's datetime.now() has no time zone.
  ...{ z: '', Z: '', n: '\n', t: '\t', '%': '%' },
};

export function strftimeNow(format: unknown): string {
  if (typeof format !== 'string') throw new Error('strftime_now needs a format string');
  return format.replace(/%(-?)([A-Za-z%])/g, (directive, unpadded: string, letter: string) => {
    const value = DIRECTIVES[letter] ?? directive;
    return unpadded !== '' && /^\d+$/.test(value) ? String(Number(value)) : value;
  });
}
