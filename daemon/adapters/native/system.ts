/** System calls that Node lacks on Windows. Elsewhere they do nothing. Read next: kernels/system/system.h. */

import { fromAddon, systemError } from './kernels.ts';

export interface SystemCalls {
  /** Keeps the unwritten ranges of a file from taking disk space. False if that failed, as it does on exFAT. */
  makeSparse(descriptor: number): boolean;
  /** Prevents idle sleep until the same thread passes false, or ends. */
  keepAwake(awake: boolean): void;
  /**
   * Gives only this user and SYSTEM access to a directory and to what inherits from it.
   * @throws as node:fs does; EPERM if its owner is not this user, Administrators or SYSTEM
   */
  restrictToOwner(directory: string): void;
  /** False for a network drive, and if it is unknown. */
  isLocalDrive(path: string): boolean;
  isOnBattery(): boolean;
}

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
