/** Everything that the daemon does differently on Linux, macOS and Windows. */

import type { ChildProcess } from 'node:child_process';
import type { BigIntStats } from 'node:fs';
import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import type { Shell } from '../../../proto/system/shell.ts';
import type { SystemCalls } from '../../ports/system-calls.ts';

export interface System {
  readonly shell: Shell;
  readonly localApi: LocalApiTransport;

  /** The daemon calls this first, once it has found its addon. */
  useNativeCalls(calls: SystemCalls): void;

  /** The same path with `/` between its parts. */
  toPortablePath(path: string): string;
  /** Whether this relative path, with `/`, names an ordinary file inside its folder. */
  isValidPath(path: string): boolean;
  /** Equal for paths that the default file system does not tell apart. */
  foldPath(path: string): string;
  isSameFile(a: BigIntStats, b: BigIntStats): boolean;
  /** The error codes that mean that another program has a file open. */
  readonly busyCodes: readonly string[];
  /** Makes the names in a directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** Lets the unwritten ranges of an open file take no space, if its file system can. */
  makeSparse(descriptor: number): void;
  /** Whether no other machine can write there; false if that is unknown. */
  isLocalDisk(path: string): Promise<boolean>;
  /** Closes a directory to other users. @returns whether that has worked */
  restrictToOwner(directory: string): Promise<boolean>;
  /** Undefined if the permissions cannot be read. */
  isOpenToOthers(directory: string): Promise<boolean | undefined>;

  /** Whether this is an x64 Node on Apple silicon. */
  isUnderRosetta(): Promise<boolean>;
  /** The memory that a program can get, including the page cache. */
  availableMemory(): number;
  /** Never rejects: a machine that reports nothing counts as having no battery. */
  isOnBattery(): Promise<boolean>;
  /** Prevents sleep until the returned function is called, or the process ends. */
  preventSleep(onFailure: (why: string) => void): () => void;
  /** Starts a command of the user's, which may outlive the daemon. */
  startShell(command: string, directory: string, environment: NodeJS.ProcessEnv): ChildProcess;
  /** Whether the system may send multicast through a virtual adapter, unless it is given another. */
  readonly needsMulticastInterface: boolean;
  /** A setting of this system that makes other machines look unreachable. */
  readonly localNetworkHint: string | undefined;
}

/** Only this user can connect to the server at a path, or serve there. A file exists at the path meanwhile. */
export interface LocalApiTransport {
  readonly pathBytesMax: number;
  /** Replaces what a dead daemon has left at the path. @returns a function that stops accepting connections */
  listen(server: Server, path: string): Promise<() => Promise<void>>;
  connect(path: string): Promise<Socket>;
}
