/** Everything that the command line does differently on Linux, macOS and Windows. */

import type { Socket } from 'node:net';

export interface System {
  /** Does what this system's shells leave undone. @throws FaultError if a shell has garbled the argument */
  repairArgument(argument: string): string;
  /** Makes a copy that shares the file's blocks; rejects if the file system cannot. */
  cloneFile(from: string, to: string): Promise<void>;
  /** The same path with `/` between its parts. */
  toPortablePath(path: string): string;
  /** The error codes that mean that another program has a file open. */
  readonly busyCodes: readonly string[];
  /** The file name of a program in PATH. */
  executableName(program: string): string;
  /** Connects to the daemon whose `api.sock` is at this path. */
  connectToDaemon(path: string): Promise<Socket>;
  /** Whether a child gets signals that it can handle, and outlives its parent without being detached. */
  readonly hasSignals: boolean;
  /** The program that opens a URL; undefined if there is no display. */
  findBrowser(environment: NodeJS.ProcessEnv): string | undefined;
  firewallHint(ports: readonly string[]): string;
  readonly serviceManager: 'systemd' | 'launchd' | 'task-scheduler';
}
