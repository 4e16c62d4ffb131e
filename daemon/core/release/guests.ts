/**
 * Records which guests contributed to a release, and who confirmed what.
 *
 *   comparisons ──▶ guests.ndjson, a section of REPRODUCE.md, and a line of the card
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

function creditOf({ invite, credit }: Signed): string {
  if (invite === undefined) return 'the publisher';
  return credit === undefined ? 'a guest machine' : markdownText(credit);
}

const CREDITS = '<!-- quantd:guests -->';

/** The end of a card with its credits. They are outside the signed section, which is the same in every cluster. */
export function withCredits(text: string, comparisons: readonly Comparison[]): string {
  const others = text.split('\n\n').filter((part) => part !== '' && !part.endsWith(CREDITS));
  const wrong = new Set(comparisons.flatMap(({ isSame, first }) => (isSame ? [] : first.peer)));
  const lines = comparisons.flatMap(({ first, second }) => [first, second]);
  const honest = lines.filter(({ invite, peer }) => invite && !wrong.has(peer));
  const count = new Set(honest.map(({ peer }) => peer)).size;
  if (count === 0) return text.includes(CREDITS) ? others.join('\n\n') : text;
  const names = [...new Set(honest.flatMap(({ credit }) => credit ?? []))].map(markdownText);
  const thanks = names.length === 0 ? '' : ` Thanks to ${names.join(', ')}.`;
  const who = count === 1 ? 'A guest machine' : `${count} guest machines`;
  const whole = comparisons.find(({ outputs, isSame }) => outputs && isSame);
  const deed = whole
    ? `Built by ${creditOf(whole.first)} and confirmed by ${creditOf(whole.second)}`
    : `${who} helped to compute this release`;
  const isNamed = whole !== undefined && comparisons.length === 1;
  const credits = `${deed} ([REPRODUCE.md](REPRODUCE.md)).${isNamed ? '' : thanks}`;
  return [`${credits} ${CREDITS}`, ...others].join('\n\n');
}
