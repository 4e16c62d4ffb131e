/** Renders a fault as text: what, where, why, and what to do. */

import { type FaultMessage, placesIn } from '../../proto/fault.ts';
import { withPages } from '../docs-links.ts';
import { wrapped } from '../format.ts';
import { withProgramName } from '../program-name.ts';

export function renderFault(fault: FaultMessage, columns?: number): string[] {
  const where = placesIn(fault);
  return [
    `error[${fault.code}]: ${fault.what}`,
    ...(where.length > 0 ? [`  --> ${where.join('  ')}`] : []),
    ...(fault.why === undefined ? [] : [`  cause: ${fault.why}`]),
    ...(fault.hint === '' ? [] : [`  hint: ${withPages(withProgramName(fault.hint))}`]),
  ].flatMap((line) => wrapped(line, columns, '    '));
}
