/** Reads the files of a result from the machines that have it, and checks every byte against a confirmed digest. */

import { reasonOf } from '../../../proto/fault.ts';
import type { PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { retry } from '../shared/retry.ts';
import type { Machine } from './pool.ts';

/** No machine has sent a part of the result, so the run needs another party. */
export class Undelivered extends Error {}

/** Some bytes of a file, with their SHA-256. */
export interface FilePart {
  readonly fileDigest: string;
  readonly offset: number;
  readonly bytes: number;
  readonly sha256: string;
}

export interface Failure {
  readonly why: string;
  /** Whether it has sent other bytes than it had signed. */
  readonly isWrong: boolean;
}

// While one part is written, the next ones arrive.
const LANES = 3;
const PULL_TRIES = { attempts: 3, pauseMs: 1000 };

export const wholeFile = ({ bytes, sha256 }: Pick<FilePart, 'bytes' | 'sha256'>): FilePart => ({
  ...{ fileDigest: sha256, offset: 0, bytes, sha256 },
});

export class Senders {
  /** The machines that are asked for nothing more. */
  readonly failures = new Map<PeerId, Failure>();
  /** Those that have the result, on their current links. */
  readonly #machines: () => readonly Machine[];
  readonly #run: RunId;
  readonly #ports: Pick<RunPorts, 'kernels' | 'clock'>;
  readonly #drain: AbortSignal;
  /** Called with the bytes that `readAll` still has to pull. */
  readonly #onLeft: (bytes: number) => void;

  constructor(
    machines: () => readonly Machine[],
    run: RunId,
    ports: Pick<RunPorts, 'kernels' | 'clock'>,
    drain: AbortSignal,
    onLeft: (bytes: number) => void = () => undefined,
  ) {
    this.#machines = machines;
    this.#run = run;
    this.#ports = ports;
    this.#drain = drain;
    this.#onLeft = onLeft;
  }

  get working(): Machine[] {
    return this.#machines().filter(({ peer, away }) => !away.aborted && !this.failures.has(peer));
  }

  /** @throws Undelivered */
  async read(part: FilePart): Promise<Uint8Array> {
    for (const machine of this.working) {
      const bytes = await this.readFrom(machine, part);
      if (bytes !== undefined) return bytes;
    }
    throw new Undelivered();
  }

  /** Each machine takes the next part when it has sent one, so two of the same speed send half each. @throws Undelivered */
  async readAll<Part extends FilePart>(
    parts: readonly Part[],
    use: (part: Part, bytes: Uint8Array) => Promise<void>,
  ): Promise<void> {
    const missing = parts.toReversed();
    let bytesLeft = parts.reduce((sum, { bytes }) => sum + bytes, 0);
    this.#onLeft(bytesLeft);
    const errors: unknown[] = [];
    const lanes: Promise<unknown>[] = [];
    const sending = new Set<Machine>();
    const lane = async (machine: Machine): Promise<void> => {
      for (let part = missing.pop(); part !== undefined; part = missing.pop()) {
        const bytes = await this.readFrom(machine, part);
        if (bytes === undefined || errors.length > 0) return void missing.push(part);
        bytesLeft -= bytes.length;
        this.#onLeft(bytesLeft);
        await use(part, bytes);
        // An upload takes hours, so a machine that has reconnected joins in again.
        startLanes();
      }
    };
    const startLanes = (): void => {
      const joined = this.working.filter((machine) => !sending.has(machine));
      for (const machine of joined) sending.add(machine);
      for (const machine of Array.from({ length: LANES }, () => joined).flat())
        lanes.push(lane(machine).catch((error: unknown) => errors.push(error)));
    };
    while (missing.length > 0) {
      if (this.working.length === 0) throw new Undelivered();
      sending.clear();
      startLanes();
      // Also after an error: no lane may write after the file is closed.
      while (lanes.length > 0) await lanes.pop();
      if (errors.length > 0) throw errors[0];
    }
  }

  /** Undefined if the machine has failed or left. */
  async readFrom(machine: Machine, { sha256, ...part }: FilePart): Promise<Uint8Array | undefined> {
    const { kernels, clock } = this.#ports;
    if (this.failures.has(machine.peer)) return undefined;
    const blob = { kind: 'assigned', run: this.#run, ...part } as const;
    const signal = AbortSignal.any([this.#drain, machine.away]);
    let bytes: Uint8Array = new Uint8Array();
    const pull = async (): Promise<void> => {
      bytes = await machine.read(blob, signal);
    };
    try {
      this.#drain.throwIfAborted();
      await retry(pull, clock, signal, PULL_TRIES);
    } catch (error) {
      this.#drain.throwIfAborted();
      if (!machine.away.aborted && !this.failures.has(machine.peer))
        this.failures.set(machine.peer, { why: reasonOf(error), isWrong: false });
      return undefined;
    }
    if ((await kernels.sha256(bytes)).toHex() === sha256) return bytes;
    this.failures.set(machine.peer, { why: 'sent other bytes than it had signed', isWrong: true });
    return undefined;
  }
}
