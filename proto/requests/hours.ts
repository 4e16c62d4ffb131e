/**
 * The value of `--hours`: the times of the week at which a machine works.
 *
 *   "mon-fri 22:30-7, sat,sun 0-24" ──▶ readHours ──▶ Hours ──▶ isWithin
 */

export interface Hours {
  /** The option's value, as it was typed. */
  readonly text: string;
  readonly spans: readonly Span[];
}

interface Span {
  /** The start time, in minutes since Sunday at 0:00. */
  readonly start: number;
  readonly minutes: number;
}

const DAYS = ['sunday', 'monday', 'tuesday', 'wednesday', 'thursday', 'friday', 'saturday'];
const DAY_MINUTES = 24 * 60;
const WEEK_MINUTES = DAYS.length * DAY_MINUTES;

/**
 * Days hold for the ranges after them, until other days are named. A range that passes midnight belongs to the day
 * on which it begins.
 * @returns undefined for an invalid text
 */
export function readHours(text: string): Hours | undefined {
  const spans: Span[] = [];
  let days = [...DAYS.keys()];
  let namedDays: number[] = [];
  // PowerShell may turn commas into spaces, so both mean the same.
  for (const word of text.toLowerCase().match(/[^\s,]+/g) ?? []) {
    const range = readRange(word);
    if (range === undefined) {
      const more = readDays(word);
      if (more === undefined) return undefined;
      namedDays.push(...more);
      continue;
    }
    if (namedDays.length > 0) days = namedDays;
    namedDays = [];
    spans.push(...days.map((day) => ({ ...range, start: day * DAY_MINUTES + range.start })));
  }
  return spans.length > 0 && namedDays.length === 0 ? { text: text.trim(), spans } : undefined;
}

/** Whether the date lies within the hours, in this machine's time zone. */
export function isWithin({ spans }: Hours, date: Date): boolean {
  const minute = date.getDay() * DAY_MINUTES + date.getHours() * 60 + date.getMinutes();
  return spans.some((span) => contains(span, minute));
}

/** Whether there is a time that lies in both. */
export function overlap(a: Hours, b: Hours): boolean {
  return a.spans.some((one) =>
    b.spans.some((other) => contains(one, other.start) || contains(other, one.start)),
  );
}

function contains({ start, minutes }: Span, minute: number): boolean {
  return (minute - start + WEEK_MINUTES) % WEEK_MINUTES < minutes;
}

/** Reads a range such as `22:30-7`, as a span that begins on Sunday. */
function readRange(word: string): Span | undefined {
  const [from, to, ...rest] = word.split('-').map(readTime);
  if (from === undefined || to === undefined || rest.length > 0) return undefined;
  if (from >= DAY_MINUTES || to > DAY_MINUTES || from === to) return undefined;
  return { start: from, minutes: from < to ? to - from : DAY_MINUTES - from + to };
}

function readTime(text: string): number | undefined {
  const [, hour, minute = '0'] = /^(\d\d?)(?::([0-5]\d))?$/.exec(text) ?? [];
  return hour === undefined ? undefined : 60 * Number(hour) + Number(minute);
}

/** One day, or a range such as `fri-mon`. */
function readDays(word: string): number[] | undefined {
  const ends = word
    .split('-')
    .map((name) => DAYS.findIndex((day) => name.length >= 3 && day.startsWith(name)));
  if (ends.length > 2 || ends.includes(-1)) return undefined;
  const [first = 0, last = first] = ends;
  const length = ((last - first + DAYS.length) % DAYS.length) + 1;
  return Array.from({ length }, (_, at) => (first + at) % DAYS.length);
}
