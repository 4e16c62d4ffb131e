/** The daemon of `up` or `join`, which is a child of the command and stops on the command's signals. */

import type { ChildProcess } from 'node:child_process';
import { exitCodes, FaultError } from '../../proto/fault.ts';
import type { Status } from '../../proto/reports/status.ts';
import { commandFaults } from '../faults.ts';
import { system } from '../system/system.ts';
import { bundledDaemon, readiness, startDaemon } from './daemon.ts';

export class ChildDaemon {
  /** Resolves with the exit code of the latest daemon, and rejects if something else has killed it. */
  exited: Promise<number> = Promise.resolve(0);
  /** Whether a signal has told the daemon to stop; pending requests may then get no answer. */
  isEnding = false;
  #child: ChildProcess | undefined;

  /** Resolves when the daemon answers. After it has exited, another one can be started. */
  async start(args: readonly string[]): Promise<Status> {
    // If possible in the same process group, so that Ctrl-C reaches the daemon itself.
    const child = await startDaemon(bundledDaemon(), args, !system.hasSignals);
    if (this.#child === undefined) this.#forwardSignals();
    this.#child = child;
    // The daemon may have exited already.
    child.stdin?.on('error', () => undefined);
    this.exited = new Promise((resolve, reject) => {
      child.once('exit', (code, signal) => {
        if (code !== null || this.isEnding) resolve(code ?? exitCodes.interrupted);
        else reject(new FaultError(commandFaults.killed, { why: killedBy(signal) }));
      });
    });
    this.exited.catch(() => undefined);
    if (this.isEnding) this.stop();
    return await readiness(child).catch(async (error: unknown) => {
      // The user stopped it before it had started.
      if (this.isEnding) process.exit(await this.exited);
      throw error;
    });
  }

  stop(): void {
    this.#child?.stdin?.end('end\n');
  }

  #forwardSignals(): void {
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      process.on(signal, () => {
        const mustKill = this.isEnding && !system.hasSignals;
        this.isEnding = true;
        // On Ctrl-C a terminal signals the daemon too, but a container only its first process. A message on the
        // pipe does not count as a second signal, which would mean "exit now".
        if (signal === 'SIGTERM' || mustKill) this.#child?.kill(signal);
        else this.stop();
      });
    }
  }
}

function killedBy(signal: NodeJS.Signals | null): string {
  const memory = signal === 'SIGKILL' ? ', possibly because the system ran out of memory' : '';
  return `it was killed by ${signal}${memory}`;
}
