/** Notices that work for others fails because the disk is full, so that the machine pauses instead of failing again. */

import { FaultError } from '../../proto/fault.ts';
import type { Request } from '../../proto/peer/peer-messages.ts';
import { systemFault, systemFaults } from '../../proto/system-faults.ts';
import { freeBytes } from '../adapters/disk/free-space.ts';
import { isDownloadFull } from '../adapters/hub/source-cache.ts';
import type { Method, Methods } from '../ports/index.ts';
import { outputFaults } from '../roles/shared/faults.ts';

// With more free space than this, it is the run that is too large.
const FULL_BYTES = 16 * 1024 * 1024;

/**
 * The same methods, which call `onFull` before they fail. Those that write outputs are left as they are, since their
 * refusal moves the output to another machine at once.
 */
export function guardFullDisk(
  methods: Methods,
  dataDirectory: string,
  onFull: () => Promise<void>,
): Methods {
  const guard = <Asked extends Request>(method?: Method<Asked>): Method<Asked> | undefined =>
    method && {
      ...method,
      run: (work) =>
        method.run(work).catch(async (error: unknown) => {
          // It waits for this method to end, so it cannot be awaited here.
          if (await isDiskFull(error, dataDirectory)) void onFull();
          throw error;
        }),
    };
  return {
    ...methods,
    lease: guard(methods.lease),
    stage: guard(methods.stage),
    download: guard(methods.download),
    assign: guard(methods.assign),
    'list-sums': guard(methods['list-sums']),
    'tune-layers': guard(methods['tune-layers']),
  };
}

async function isDiskFull(error: unknown, dataDirectory: string): Promise<boolean> {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    const fault = cause instanceof FaultError ? cause : systemFault(cause);
    if (fault?.kind === systemFaults.diskFull) return true;
    if (fault !== undefined && (fault.kind === outputFaults.notEnoughDisk || isDownloadFull(fault)))
      return (await freeBytes(dataDirectory).catch(() => 0)) < FULL_BYTES;
  }
  return false;
}
