/** The system calls that Node lacks on Windows, which the addon provides. macOS needs only `isLocalDrive`. */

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
