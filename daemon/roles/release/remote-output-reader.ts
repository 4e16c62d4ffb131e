/**
 * Reads a sealed output on another machine without storing it.
 *
 *   RemoteOutput, offset ──▶ read ──▶ bytes, pulled from its machine
 *
 * While some bytes are used, the next arrive. Their digest is not checked here: whoever reads the
 * whole file compares it. Read next: sealed-outputs.ts (the other end).
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { RemoteOutput } from '../../../proto/formats/remote-outputs-record.ts';
import type { Clock, Network } from '../../ports/index.ts';
import { assemblyFaults } from '../outputs/assembly-faults.ts';
import { retry } from '../shared/retry.ts';
import { waitForPeers } from '../shared/wait-for-peers.ts';

export interface RemoteOutputPorts {
  /** Undefined if the daemon is not in a cluster. */
  readonly network: Pick<Network, 'pull' | 'peers'> | undefined;
  readonly clock: Pick<Clock, 'after'>;
}

interface Window {
  readonly offset: number;
  readonly bytes: Uint8Array;
}

// Two are in memory: one in use, one arriving. At 70 KB/s one arrives before a hub has waited too long
// for the next byte.
const WINDOW_BYTES: number = 2 * 1024 * 1024;
// All tries together take less time than a hub waits for the next byte.
const PULL_TRIES = { attempts: 3, pauseMs: 2000 };

/** For one reader at a time. */
export class RemoteOutputReader {
  readonly #left: RemoteOutput;
  readonly #release: string;
  readonly #ports: RemoteOutputPorts;
  #window: Window | undefined;
  #next: { readonly offset: number; readonly window: Promise<Window> } | undefined;

  /** @param release the folder of the outputs on their machines */
  constructor(left: RemoteOutput, release: string, ports: RemoteOutputPorts) {
    this.#left = left;
    this.#release = release;
    this.#ports = ports;
  }

  /** @throws FaultError remoteOutputOffline if its machine is offline, or no longer has the output */
  async check(signal: AbortSignal): Promise<void> {
    const { peer } = this.#left;
    const { network, clock } = this.#ports;
    if (network !== undefined) {
      const here = await waitForPeers([peer], { network, clock }, signal);
      if (!here.has(peer)) throw this.#away('it is not connected');
    }
    await this.#pull(this.#left.bytes - 1, 1, signal);
  }

  /**
   * Fills `into` from `offset`.
   * @throws FaultError remoteOutputOffline
   */
  async read(offset: number, into: Uint8Array, signal: AbortSignal): Promise<void> {
    for (let done = 0; done < into.length;) {
      const window = await this.#windowAt(offset + done, signal);
      const from = offset + done - window.offset;
      const part = window.bytes.subarray(from, from + into.length - done);
      into.set(part, done);
      done += part.length;
    }
  }

  async #windowAt(offset: number, signal: AbortSignal): Promise<Window> {
    const known = this.#window;
    const isInside =
      known !== undefined && offset >= known.offset && offset < known.offset + known.bytes.length;
    if (isInside) return known;
    const next = this.#next;
    this.#next = undefined;
    const isNext = next?.offset === offset;
    const window = isNext ? await next.window : await this.#pull(offset, WINDOW_BYTES, signal);
    this.#window = window;
    const end = offset + window.bytes.length;
    if (end < this.#left.bytes) {
      const coming = this.#pull(end, WINDOW_BYTES, signal);
      // The next read gets the error.
      coming.catch(() => undefined);
      this.#next = { offset: end, window: coming };
    }
    return window;
  }

  /** @param most bytes; fewer if the file ends before */
  async #pull(offset: number, most: number, signal: AbortSignal): Promise<Window> {
    const { peer, id, bytes: size } = this.#left;
    const { network, clock } = this.#ports;
    if (network === undefined) throw this.#away('this machine is not in a cluster: run quantd up');
    const bytes = new Uint8Array(Math.min(most, size - offset));
    const output = { run: this.#release, id: Uint8Array.fromHex(id) };
    const blob = { kind: 'output', ...output, offset, bytes: bytes.length } as const;
    try {
      const pull = () => network.pull([peer], blob, bytes, { signal });
      await retry(pull, clock, signal, PULL_TRIES);
      return { offset, bytes };
    } catch (error) {
      signal.throwIfAborted();
      const why = error instanceof FaultError ? error.detail.why : undefined;
      throw this.#away(why ?? reasonOf(error), error);
    }
  }

  #away(why: string, cause?: unknown): FaultError {
    const { file, machine } = this.#left;
    return new FaultError(
      assemblyFaults.remoteOutputOffline,
      { file, why: `${machine}: ${why}` },
      { cause },
    );
  }
}
