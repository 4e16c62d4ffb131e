/** `--no-mtp`, which several commands have. */

import { Option } from 'commander';

/** A flag of its own, `noMtp`: commander would take it for the negation of release's `--mtp HEAD`. */
export function noMtpOption(): Option<'--noMtp'> {
  const option = new Option('--no-mtp', "leave out the model's MTP layers").conflicts('mtp');
  return Object.assign(option, { negate: false }) as unknown as Option<'--noMtp'>;
}
