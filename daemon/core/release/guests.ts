/**
 * Records which guests contributed to a release, and who confirmed what.
 *
 *   comparisons ──▶ guests.ndjson, and a section of REPRODUCE.md
 */

import { codeText, markdownText } from '../../../proto/encoding/escape.ts';
import { type Comparison, GUESTS_FILE, type Signed } from '../../../proto/reports/guests.ts';

export function encodeComparisons(comparisons: readonly Comparison[]): string {
  return comparisons.map((compared) => `${JSON.stringify(compared)}\n`).join('');
}

/** Empty without guests. A guest is named only if it has asked for that, and was never wrong. */
export function guestsSection(comparisons: readonly Comparison[], rebuilt = 0): string {
  if (comparisons.length === 0) return '';
  const lines = comparisons.flatMap(({ first, second }) => [first, second]);
  const guests = new Map(lines.filter(({ invite }) => invite).map((line) => [line.peer, line]));
  const rows = [...guests.values()].map(({ peer, invite = '', credit }: Signed) => {
    const made = comparisons.filter(({ first }) => first.peer === peer);
    const wrong = made.filter(({ isSame }) => !isSame).length;
    const byHome = made.filter(({ isSame, second }) => isSame && !second.invite).length;
    const seconds = comparisons.filter(({ second }) => second.peer === peer).length;
    const name = credit === undefined || wrong > 0 ? codeText(peer) : markdownText(credit);
    const counts = [made.length - wrong - byHome, byHome, seconds, wrong];
    return `| ${[name, codeText(invite), ...counts].join(' | ')} |`;
  });
  return `${[
    '',
    '## Who lent machines',
    '',
    `All that a guest made was made again by a guest of another invite, or by the publisher. ${codeText(GUESTS_FILE)} has both ` +
      `signed results of each piece of work. Other keys that have rebuilt the whole release: ${rebuilt}.`,
    '',
    '| guest | invite | confirmed by guests | confirmed by the publisher | confirmed for others | wrong |',
    '|---|---|---|---|---|---|',
    ...rows,
  ].join('\n')}\n`;
}
