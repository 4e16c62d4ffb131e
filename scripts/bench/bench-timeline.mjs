// @ts-check
// Draws a run of bench-home.mjs: one row for each machine, which shows when it computes, sends and waits.

/**
 * @typedef {{ cpu: number, sent: number, received: number, why?: string }} Usage totals so far, and what `quantd status` says
 * @typedef {{ seconds: number, stage?: string, machines: Usage[] }} Sample
 * @typedef {{ name: string, cores: number, bytesPerSecond: number }} Machine
 * @typedef {{ cpu: number, out: number, in: number, why: string }} Load shares of the processor and of the link
 */

const COLUMNS = 100;
// Headers and acknowledgements take the rest of a link.
const FULL = 0.8;
const PARTLY = 0.4;
const LETTERS = 'abcdefghijklmnopqrstuvwxyz';

/** @param {Sample} from @param {Sample} to @param {Machine} machine @param {number} at @returns {Load} */
function loadBetween(from, to, { cores, bytesPerSecond }, at) {
  const seconds = to.seconds - from.seconds;
  const used = (/** @type {'cpu' | 'sent' | 'received'} */ key) =>
    ((to.machines[at]?.[key] ?? 0) - (from.machines[at]?.[key] ?? 0)) / seconds;
  return {
    cpu: used('cpu') / cores,
    out: used('sent') / bytesPerSecond,
    in: used('received') / bytesPerSecond,
    why: to.machines[at]?.why ?? '',
  };
}

/** @param {readonly Sample[]} samples @returns {[Sample, Sample][]} */
function pairs(samples) {
  return samples.slice(1).map((to, at) => [samples[at] ?? to, to]);
}

/** @param {Load} load @param {string[]} reasons those seen so far, by their letter */
function symbolOf(load, reasons) {
  if (load.cpu >= FULL) return load.out >= FULL ? '%' : '#';
  if (load.out >= FULL) return '>';
  if (load.in >= FULL) return '<';
  if (load.cpu >= PARTLY) return '+';
  const reason = load.why.replace(/\d+/g, 'N');
  if (!reasons.includes(reason)) reasons.push(reason);
  return LETTERS[reasons.indexOf(reason)] ?? '?';
}

/** @param {readonly Sample[]} columns */
function stageRow(columns) {
  let row = '';
  for (const [at, { stage = '' }] of columns.entries()) {
    if (stage !== columns[at - 1]?.stage) row = `${row.padEnd(at).slice(0, at)}|${stage}`;
  }
  return row;
}

/** @param {readonly Sample[]} samples @param {readonly Machine[]} machines */
export function drawTimeline(samples, machines) {
  const step = Math.ceil(samples.length / COLUMNS);
  const spans = pairs(samples.filter((_, at) => at % step === 0));
  /** @type {string[]} */
  const reasons = [];
  const rows = machines.map((machine, at) => {
    const symbols = spans.map((span) => symbolOf(loadBetween(...span, machine, at), reasons));
    const loads = pairs(samples).map((span) => loadBetween(...span, machine, at));
    const percent = (/** @type {(load: Load) => number} */ part) =>
      `${Math.round((100 * loads.reduce((sum, load) => sum + part(load), 0)) / loads.length)} %`;
    const computing = percent(({ cpu }) => cpu);
    const [out, into] = [
      percent((load) => +(load.out >= FULL)),
      percent((load) => +(load.in >= FULL)),
    ];
    return `  ${machine.name} ${symbols.join('')}  CPU ${computing}, link full: out ${out}, in ${into}`;
  });
  return [
    `     ${stageRow(spans.map(([, to]) => to))}`,
    ...rows,
    '     # computes, + partly, % computes with a full link, > waits for its full link to send, < to receive',
    ...reasons.map((reason, at) => `     ${LETTERS[at] ?? '?'} ${reason}`),
  ].join('\n');
}
