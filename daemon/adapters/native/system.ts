/** System calls that Node lacks on Windows. Elsewhere they do nothing. Read next: kernels/system/system.h. */

import type { SystemCalls } from '../../ports/system-calls.ts';
import { fromAddon, systemError } from './kernels.ts';

/** The functions of kernels/addon/system-calls.h. Numbers are errors, or 0. */
interface NativeCalls extends Pick<SystemCalls, 'keepAwake' | 'isLocalDrive' | 'isOnBattery'> {
  makeSparse(descriptor: number): number;
  restrictToOwner(directory: string): number;
}

/** Starts no threads. @throws FaultError `addonBroken` */
export function loadSystemCalls(addonPath: string): SystemCalls {
  const load = <Name extends keyof NativeCalls>(name: Name) =>
    fromAddon(addonPath, name) as NativeCalls[Name];
  const makeSparse = load('makeSparse');
  const restrictToOwner = load('restrictToOwner');
  return {
    makeSparse: (descriptor) => makeSparse(descriptor) === 0,
    keepAwake: load('keepAwake'),
    restrictToOwner: (directory) => {
      const errno = restrictToOwner(directory);
      if (errno === 0) return;
      const error = new Error('cannot make the directory private');
      throw systemError(Object.assign(error, { errno, syscall: 'SetSecurityInfo' }), directory);
    },
    isLocalDrive: load('isLocalDrive'),
    isOnBattery: load('isOnBattery'),
  };
}
