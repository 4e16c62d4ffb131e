/** Python's strftime in the C locale, for chat templates. Times have no zone, and are read as UTC. */

/** The moment that calibration sees. A different one would give different tokens. */
export const FIXED_TIME = new Date('2026-01-15T12:00Z');

const DAY_MS = 86_400_000;
const MONTHS =
  'January February March April May June July August September October November December'.split(
    ' ',
  );
const DAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');
const COMPOSITES: Readonly<Record<string, string>> = {
  F: '%Y-%m-%d',
  D: '%m/%d/%y',
  x: '%D',
  c: '%a %b %e %T %Y',
  h: '%b',
  T: '%H:%M:%S',
  X: '%T',
  R: '%H:%M',
  r: '%I:%M:%S %p',
};

export function localTime(): Date {
  const now = new Date();
  return new Date(now.getTime() - 60_000 * now.getTimezoneOffset());
}

function listDirectives(time: Date): Record<string, string | number | undefined> {
  const pad = (value: number, width = 2, fill = '0') =>
    String(Math.floor(value)).padStart(width, fill);
  const dayOfYear = (date: Date) =>
    Math.floor((date.getTime() - Date.UTC(date.getUTCFullYear())) / DAY_MS);
  const [year, month, day] = [time.getUTCFullYear(), time.getUTCMonth(), time.getUTCDate()];
  const [weekday, hour] = [time.getUTCDay(), time.getUTCHours()];
  const isoWeekday = weekday || 7;
  // An ISO week belongs to the year of its Thursday.
  const thursday = new Date(time.getTime() + (4 - isoWeekday) * DAY_MS);
  return {
    Y: year,
    y: pad(year % 100),
    C: pad(year / 100),
    G: thursday.getUTCFullYear(),
    m: pad(month + 1),
    B: MONTHS[month],
    b: MONTHS[month]?.slice(0, 3),
    d: pad(day),
    e: pad(day, 2, ' '),
    j: pad(dayOfYear(time) + 1, 3),
    A: DAYS[weekday],
    a: DAYS[weekday]?.slice(0, 3),
    u: isoWeekday,
    w: weekday,
    U: pad((dayOfYear(time) + 7 - weekday) / 7),
    W: pad((dayOfYear(time) + 8 - isoWeekday) / 7),
    V: pad(dayOfYear(thursday) / 7 + 1),
    H: pad(hour),
    I: pad(hour % 12 || 12),
    k: pad(hour, 2, ' '),
    l: pad(hour % 12 || 12, 2, ' '),
    M: pad(time.getUTCMinutes()),
    S: pad(time.getUTCSeconds()),
    f: '000000',
    p: hour < 12 ? 'AM' : 'PM',
    P: hour < 12 ? 'am' : 'pm',
    s: Math.floor(time.getTime() / 1000),
    z: '',
    Z: '',
    n: '\n',
    t: '\t',
    '%': '%',
  };
}

export function strftime(format: unknown, time: Date): string {
  if (typeof format !== 'string') throw new Error('strftime_now needs a format string');
  const directives = listDirectives(time);
  return format.replace(/%(-?)([A-Za-z%])/g, (directive, unpadded: string, letter: string) => {
    if (COMPOSITES[letter]) return strftime(COMPOSITES[letter], time);
    const value = String(directives[letter] ?? directive);
    return unpadded !== '' && /^ ?\d+$/.test(value) ? String(Number(value)) : value;
  });
}
