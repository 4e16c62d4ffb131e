/** Renders a fault as text: what, where, why, and what to do. */

import { type FaultMessage, placesIn } from '../../proto/fault.ts';
import { withPages } from '../docs-links.ts';
import { wrapped } from '../format.ts';
import { withProgramName } from '../program-name.ts';

/** @param release the one whose update has failed */
export function renderFault(fault: FaultMessage, columns?: number, release?: string): string[] {
  const where = placesIn(fault);
  return [
    `error[${fault.code}]: ${fault.what}`,
    ...(where.length > 0 ? [`  --> ${where.join('  ')}`] : []),
    ...(release === undefined || release === fault.file ? [] : [`  release: ${release}`]),
    ...(fault.why === undefined ? [] : [`  cause: ${fault.why}`]),
    ...(fault.hint === '' ? [] : [`  hint: ${withPages(withProgramName(fault.hint))}`]),
  ].flatMap((line) => wrapped(line, columns, '    '));
}
