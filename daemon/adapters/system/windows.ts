/** Windows. */

import { type ChildProcess, spawn } from 'node:child_process';
import type { BigIntStats } from 'node:fs';
import { freemem, homedir } from 'node:os';
import { join } from 'node:path';
import { PIPE_TOKENS_FOLDER } from '../../../proto/system/pipe-handshake.ts';
import { powerShell, type Shell } from '../../../proto/system/shell.ts';
import type { SystemCalls } from '../../ports/system-calls.ts';
import { assert } from '../../util/assert.ts';
import { NamedPipe } from './named-pipe.ts';
import type { LocalApiTransport, System } from './system-interface.ts';

// A colon names a drive or a stream, and a trailing dot or space is dropped.
const INVALID_NAME = /^$|[<>:"/\\|?*\p{Cc}]|[. ]$/u;
const DEVICE_NAME = /^(?:con|prn|aux|nul|conin\$|conout\$|(?:com|lpt)[\d¹²³]) *(?:\.|$)/i;

export class Windows implements System {
  readonly shell: Shell = powerShell;
  readonly localApi: LocalApiTransport = new NamedPipe(join(homedir(), PIPE_TOKENS_FOLDER));
  // A folder is not empty while a deleted file in it is still open.
  readonly busyCodes: readonly string[] = ['EBUSY', 'EPERM', 'EACCES', 'ENOTEMPTY'];
  readonly needsMulticastInterface = true;
  readonly localNetworkHint: undefined = undefined;
  #nativeCalls: SystemCalls | undefined;

  useNativeCalls(calls: SystemCalls): void {
    this.#nativeCalls = calls;
  }

  get #calls(): SystemCalls {
    assert(this.#nativeCalls !== undefined, 'the addon is loaded');
    return this.#nativeCalls;
  }

  toPortablePath(path: string): string {
    return path.replaceAll('\\', '/');
  }

  isValidPath(path: string): boolean {
    return path.split('/').every((name) => !INVALID_NAME.test(name) && !DEVICE_NAME.test(name));
  }

  foldPath(path: string): string {
    return path.toUpperCase();
  }

  /** Ignores the device, which Node may report differently for a path and for a handle. */
  isSameFile(a: BigIntStats, b: BigIntStats): boolean {
    return a.ino === b.ino;
  }

  /** Node cannot flush a directory here. NTFS journals its names. */
  async syncDirectory(): Promise<void> {}

  makeSparse(descriptor: number): void {
    this.#calls.makeSparse(descriptor);
  }

  async isLocalDisk(path: string): Promise<boolean> {
    return this.#calls.isLocalDrive(path);
  }

  async restrictToOwner(directory: string): Promise<boolean> {
    try {
      this.#calls.restrictToOwner(directory);
      return true;
    } catch {
      return false;
    }
  }

  async isOpenToOthers(): Promise<undefined> {
    return undefined;
  }

  async isUnderRosetta(): Promise<boolean> {
    return false;
  }

  availableMemory(): number {
    return freemem();
  }

  async isOnBattery(): Promise<boolean> {
    return this.#calls.isOnBattery();
  }

  preventSleep(): () => void {
    this.#calls.keepAwake(true);
    return () => this.#calls.keepAwake(false);
  }

  /** Uses cmd, since Windows PowerShell needs a console. */
  startShell(command: string, cwd: string, env: NodeJS.ProcessEnv): ChildProcess {
    return spawn(command, {
      shell: true,
      cwd,
      env,
      stdio: 'ignore',
      detached: true,
      windowsHide: true,
    });
  }
}
