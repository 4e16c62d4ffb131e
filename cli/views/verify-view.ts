/**
 * The findings and the result of a verification, as text.
 *
 *   finding, verified, reproduced events ──▶ Findings ──▶ lines
 */

import type { EventOf } from '../../proto/events/events.ts';
import { isOneOf } from '../../proto/fault.ts';
import { harmlessFaults } from '../../proto/reports/findings.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText } from '../format.ts';
import { renderFault } from './fault-view.ts';

export class Findings {
  /** Hints that were printed already: a hundred damaged tensors need the same one. */
  readonly #hints = new Set<string>();
  #notes = 0;

  render(finding: EventOf<'finding'>): string[] {
    if (isOneOf(finding, [harmlessFaults.noGram])) {
      this.#notes++;
      return [`note     refined blocks were not recomputed: ${finding.hint}`];
    }
    const hint = this.#hints.has(finding.hint) ? '' : finding.hint;
    this.#hints.add(hint);
    const [first = '', ...rest] = renderFault({ ...finding, hint });
    return [finding.severity === 'warning' ? first.replace(/^error/, 'warning') : first, ...rest];
  }

  /** The last lines of a verification, or of a comparison with a rebuilt release. */
  renderVerdict(event: EventOf<'verified'> | EventOf<'reproduced'>): string[] {
    if (event.type === 'reproduced') return renderReproduced(event);
    return renderVerified({ ...event, warnings: event.warnings - this.#notes });
  }
}

function renderVerified(report: EventOf<'verified'>): string[] {
  const { model, madeBy, signer, files, bytes, tensors, sha256, types, spot, attestedUnits } =
    report;
  const { rebuilt } = report;
  const rows = [
    ...(model === undefined ? [] : [`release  ${model} · made by quantd ${madeBy}`]),
    ...(signer === undefined ? [] : [`signed   by ${signer}, if you trust that key`]),
    `read     ${countedText(files, 'file')} · ${bytesText(bytes)} · ${tensors} tensors`,
    ...(attestedUnits === 0
      ? []
      : [`attested ${attestedUnits} units, signed by the workers that computed them`]),
    ...(rebuilt === undefined ? [] : [`rebuilt  ${rebuiltText(rebuilt)}`]),
    ...(sha256 === undefined ? [] : [`SHA-256  ${sha256}`]),
    `types    ${typeTexts[types]}`,
    ...(spot === undefined
      ? []
      : [
          `spot     ${spot.groups} row groups (${bytesText(spot.bytes)}) recomputed · --seed ${spot.seed}`,
        ]),
  ];
  return [...rows, '', verdict(report)];
}

function rebuiltText(keys: number): string {
  const who = keys === 1 ? 'by one other key' : `by ${keys} other keys`;
  return `${who}, to the same bytes; one person can have many keys`;
}

const typeTexts = {
  source: 'planned again from the source',
  lockfile: 'compared with the lockfile; add --source to check the recipe too',
  nothing: 'not compared: there is no lockfile',
} as const;

function renderReproduced(report: EventOf<'reproduced'>): string[] {
  const { model, isSame, files, bytes, tensors, differences, madeBy, headersBy, path } = report;
  const { attested } = report;
  const kept = path === undefined ? [] : [`kept     ${path}`];
  if (!isSame) {
    const count = countedText(differences, 'difference');
    return ['', ...kept, `not reproduced: ${model} came out with ${count}`];
  }
  const compared = `${countedText(files, 'file')}, ${tensors} tensors and ${bytesText(bytes)}`;
  const all = madeBy === undefined ? 'all of its ' : '';
  const headers =
    headersBy === undefined
      ? ''
      : `, except for headers, which quantd ${headersBy} wrote differently`;
  const signed =
    attested === undefined
      ? []
      : [
          `signed   ${attested}: send it to the publisher, who adds it with quantd update … --add-rebuilt FILE`,
        ];
  return [
    ...['', ...kept, ...signed],
    `reproduced: ${model} is the same in ${all}${compared}${headers}`,
  ];
}

function verdict({ faults, warnings, types, left: away, listed }: EventOf<'verified'>): string {
  const left = warnings === 0 ? '' : `, ${countedText(warnings, 'warning')}`;
  if (faults > 0) return `not verified: ${countedText(faults, 'error')}${left}`;
  if (types === 'nothing')
    return `no problems found, as far as can be checked without a lockfile${left}`;
  if (listed !== undefined)
    return `verified: the hub lists the right SHA-256 for ${countedText(listed, 'large file')} (--download reads them), and all else is what it should be${left}`;
  if (away === undefined) return `verified: every byte is what it should be${left}`;
  const outputs = away === 1 ? 'an output' : `${away} outputs`;
  return `verified except for ${outputs} on other machines or the hub: every byte here is what it should be`;
}
