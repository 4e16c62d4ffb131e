/**
 * What a run will need and how long it will take, as text of 80 columns.
 *
 *   RunEstimate ──▶ renderEstimate ──▶ lines
 */

import type {
  EstimatedPeer,
  EstimateFault,
  Headroom,
  RunEstimate,
} from '../../proto/events/estimate.ts';
import { streamText } from '../../proto/events/estimate.ts';
import { distinctName } from '../../proto/reports/cluster.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText, tableText } from '../format.ts';

const WIDTH = 80;
// The other columns of a line leave this much space.
const NAME_MAX = 12;
// A shorter wait is within the error of the estimate.
const SLOW_DISK_SHARE = 0.1;

export function renderEstimate(estimate: RunEstimate): string[] {
  const { peers, weak, faults, outputBytes, sourceBytes, seconds } = estimate;
  const { downloadBytes, fetchBytes, scoreSeconds, reads } = estimate;
  const downloaded = downloadBytes > 0 ? `, ${bytesText(downloadBytes)} to download` : '';
  const fetched = fetchBytes > 0 ? `, ${bytesText(fetchBytes)} forwarded` : '';
  const times = reads && reads.count > 1 ? ` ${reads.count} times` : '';
  return [
    `needs    ${bytesText(sourceBytes)} to read${times}${downloaded}${fetched} · ${bytesText(outputBytes)} to write`,
    ...(estimate.stream ? wrapped(streamText(estimate.stream, bytesText), '  ') : []),
    ...renderStrategy(estimate),
    ...renderPeers(peers),
    ...renderDrives(estimate),
    ...renderPeakAboveLimit(peers),
    ...weak.flatMap(({ name, why }) => wrapped(`left out: ${name}: ${why}`, '  ')),
    `time     ${seconds === null ? 'not known' : `about ${secondsText(seconds)}`}${aloneText(estimate)}`,
    ...renderStages(estimate),
    ...(scoreSeconds
      ? [`  a release takes ${secondsText(scoreSeconds)} more, to score its files`]
      : []),
    ...renderSlowDisk(estimate),
    ...wrapped(`estimated ${estimate.basis.join('; ')}`, '  '),
    ...faults.flatMap(renderFault),
  ];
}

function aloneText({ aloneSeconds }: RunEstimate): string {
  if (aloneSeconds === undefined) return '';
  if (aloneSeconds === null) return ' · this machine could not do it alone';
  return ` · ${secondsText(aloneSeconds)} on this machine alone`;
}

const overlapTexts = {
  hashing: 'hashes while it plans',
  download: 'computes during the download',
  prefetch: 'loads the next part ahead',
  windows: 'quantizes one part while it calibrates the next',
  passes: 'searches, calibrates and scores at the same time',
} as const;

function renderStrategy({ strategy }: RunEstimate): string[] {
  if (strategy === undefined) return [];
  const { windows, overlaps } = strategy;
  const order = windows > 1 ? `the model in ${windows} parts` : 'the whole model at once';
  const clauses = [`takes ${order}`, ...overlaps.map((overlap) => overlapTexts[overlap])];
  return wrapped(`the run ${new Intl.ListFormat('en').format(clauses)}`, '  ');
}

function renderSlowDisk({ reads, seconds }: RunEstimate): string[] {
  const waiting = reads?.waitSeconds ?? 0;
  if (seconds === null || waiting <= SLOW_DISK_SHARE * seconds) return [];
  return wrapped(
    `the source is on a slow disk: a faster one would save up to ${secondsText(waiting)}`,
    '  ',
  );
}

function renderPeers(peers: readonly EstimatedPeer[]): string[] {
  const measures = peers.some(({ layers, layerCount }) => (layers ?? layerCount) !== undefined);
  const cells = (row: readonly string[], layers: string): string[] => {
    const [name = '', share = '', ...rest] = row;
    return [`  ${name}`, share, ...(measures ? [layers] : []), ...rest];
  };
  const named = peers.map((peer) => ({ ...peer, name: shortened(peer.name) }));
  const rows = named.map((peer) => {
    const { layers, diskBytes, diskOffered, ramBytes, ramOffered, seconds } = peer;
    const row = [
      distinctName(peer, named),
      `${(100 * peer.share).toFixed(0)} %`,
      ofText(diskBytes, diskOffered),
      ofText(ramBytes, ramOffered),
      seconds === null ? '?' : secondsText(seconds),
    ];
    return cells(
      row,
      layers === undefined ? `${peer.layerCount ?? ''}` : `${layers.from}-${layers.to - 1}`,
    );
  });
  const head = cells(['machine', 'share', 'disk/offered', 'RAM/offered', 'busy'], 'layers');
  const numbers = measures ? [1, 2, 3, 4, 5] : [1, 2, 3, 4];
  return tableText([head, ...rows], numbers);
}

/** The table has the figures of a single drive. */
function renderDrives({ drives = [] }: RunEstimate): string[] {
  if (drives.length < 2) return [];
  return drives.flatMap(({ path, bytes, freeBytes, parts }) => {
    const free = freeBytes === null ? '' : `, and has ${bytesText(freeBytes)} free`;
    return wrapped(`the drive ${path} gets ${bytesText(bytes)} (${parts.join(', ')})${free}`, '  ');
  });
}

function renderPeakAboveLimit(peers: readonly EstimatedPeer[]): string[] {
  const needs = peers.flatMap(({ ramBytes, ramBytesMin = ramBytes, ramOffered }) =>
    ramBytesMin <= ramOffered && ramOffered < ramBytes ? [ramBytesMin] : [],
  );
  if (needs.length === 0) return [];
  return wrapped(
    `the peak is above the offer, because --ram limits the buffers of the work, and not the program itself; the run fits, since the buffers can be as small as ${bytesText(Math.max(...needs))}`,
    '  ',
  );
}

/** What a run needs, and what the machine offers. */
function ofText(needed: number, offered: number | null): string {
  return offered === null ? bytesText(needed) : `${bytesText(needed)}/${bytesText(offered)}`;
}

const stageNames = {
  download: 'downloading',
  fingerprint: 'planning, hashing',
  fetch: 'sending the weights',
  measure: 'calibrating',
  quantize: 'quantizing',
  verify: 'reading back',
  search: 'searching',
  score: 'scoring',
  tune: 'tuning',
} as const;

function renderStages({ stages }: RunEstimate): string[] {
  const rows = stages.map(({ stage, seconds }) => [
    `  ${stageNames[stage]}`,
    seconds === null ? 'not known' : secondsText(seconds),
  ]);
  return tableText(rows, [1]);
}

function renderFault({ code, what, why, hint, remedies }: EstimateFault): string[] {
  const [first, ...more] = remedies.map(remedyText);
  return [
    ...wrapped(`does not fit [${code}]: ${what}`, ''),
    ...wrapped(why, '  '),
    ...wrapped(first === undefined ? hint : `it fits with ${first}`, '  '),
    ...more.flatMap((text) => wrapped(`or with ${text}`, '  ')),
  ];
}

/** As the end of a sentence that starts with "with". */
export function remedyText(remedy: Headroom): string {
  switch (remedy.kind) {
    case 'ram':
      return `--ram ${sizeOption(remedy.bytes)} on ${remedy.name}`;
    case 'disk':
      return `${bytesText(remedy.bytes)} more on ${remedy.name} (its --disk)`;
    case 'room':
      return `${bytesText(remedy.bytes)} more ${remedy.drive ? `on the drive ${remedy.drive}` : 'in the output directory'}`;
    case 'fewer-types':
      return `fewer types: leave out ${remedy.names.join(', ')}`;
    case 'machine': {
      const { diskBytes, ramBytes } = remedy;
      return `another machine with ${bytesText(diskBytes)} (--disk) and --ram ${sizeOption(ramBytes)}`;
    }
    case 'compute-here':
      return 'worker threads on this machine: quantd limits --threads 4';
  }
}

const GIB = 1024 ** 3;
const MIB = 1024 ** 2;

/** `3GiB`, `310MiB`: as an option takes it, in whole MiB. */
function sizeOption(bytes: number): string {
  return bytes % GIB === 0 ? `${bytes / GIB}GiB` : `${Math.ceil(bytes / MIB)}MiB`;
}

function shortened(name: string): string {
  return name.length <= NAME_MAX ? name : `${name.slice(0, NAME_MAX - 1)}…`;
}

/** Lines of at most WIDTH; those after the first are indented further. */
function wrapped(text: string, indent: string): string[] {
  const lines: string[] = [];
  let line = indent;
  for (const word of text.split(' ')) {
    const joined = line.trim() === '' ? `${line}${word}` : `${line} ${word}`;
    if (joined.length <= WIDTH || line.trim() === '') {
      line = joined;
      continue;
    }
    lines.push(line);
    line = `${indent}  ${word}`;
  }
  return [...lines, line];
}
