/**
 * Measures each link when it comes up, so that the first run can be planned with its speed.
 *
 *   connected ──▶ one peer at a time: rounds of zeros that grow, there and back ──▶ link-meters.ts
 *
 * A round is two lengths (there, back), that many bytes there, and then that many bytes back.
 */

import type { Connection, Stream } from '@libp2p/interface';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { LOOPBACK_BYTES_PER_SECOND } from '../../../proto/peer/peer-messages.ts';
import type { LinkSpeed } from '../../ports/index.ts';
import { received, sendAll } from './byte-streams.ts';
import { LinkMeter } from './link-meters.ts';

export const PROBE_PROTOCOL = '/quantd/probe/1';

/** Assumed until a probe has finished: 1 Gbit/s at home; 100 Mbit/s down and 40 up elsewhere. */
const NEAR_DEFAULT: LinkSpeed = { toBytesPerSecond: 110e6, fromBytesPerSecond: 110e6 };
const FAR_DEFAULT: LinkSpeed = { toBytesPerSecond: 12e6, fromBytesPerSecond: 5e6 };

const HEADER_BYTES = 8;
const FIRST_BYTES = 32 * 1024;
const ROUND_BYTES_MAX = 16 * 1024 * 1024;
const GROWTH_MAX = 4;
/** Long enough for the scheduling delays of a busy machine not to matter. */
const ROUND_MS = 400;
const PROBE_MS_MAX = 15_000;
/** A probe that shared the link with a run is repeated when the link is idle. */
const REPEAT_MS = 10_000;
/** A link that loses large packets breaks at every probe, although it carries messages. */
const BROKEN_MS = 10 * 60_000;

const zeros = new Uint8Array(64 * 1024);

export class LinkProbes {
  readonly to = new LinkMeter();
  readonly from = new LinkMeter();
  readonly #connectionTo: (peer: PeerId) => Connection | undefined;
  readonly #heard: (peer: PeerId) => void;
  readonly #waiting = new Set<PeerId>();
  /** When a probe last failed in its large rounds. */
  readonly #brokenMs = new Map<PeerId, number>();
  #queue: Promise<void> = Promise.resolve();

  constructor(
    connectionTo: (peer: PeerId) => Connection | undefined,
    heard: (peer: PeerId) => void,
  ) {
    this.#connectionTo = connectionTo;
    this.#heard = heard;
  }

  speedOf(peer: PeerId, isFar: boolean): LinkSpeed {
    const assumed = isFar ? FAR_DEFAULT : NEAR_DEFAULT;
    return {
      toBytesPerSecond: this.to.rate(peer) ?? assumed.toBytesPerSecond,
      fromBytesPerSecond: this.from.rate(peer) ?? assumed.fromBytesPerSecond,
    };
  }

  assumeLoopback(peer: PeerId): void {
    for (const meter of [this.to, this.from]) meter.assume(peer, LOOPBACK_BYTES_PER_SECOND);
  }

  /** Queues a probe: they all use this machine's link, so they take turns. */
  add(peer: PeerId): void {
    if (this.#waiting.has(peer)) return;
    this.#waiting.add(peer);
    this.#queue = this.#queue.then(async () => {
      this.#waiting.delete(peer);
      if (!(await this.#probe(peer))) this.#repeat(peer);
    });
  }

  /** Resolves when the probes that are queued now have ended. */
  ended(): Promise<void> {
    return this.#queue;
  }

  /** Answers the rounds of a peer's probe. Never rejects: an error resets the stream. */
  async answer(stream: Stream, peer: PeerId): Promise<void> {
    const timer = setTimeout(() => stream.abort(new Error('the probe is too long')), PROBE_MS_MAX);
    try {
      const reader = new Reader(stream, () => this.#heard(peer));
      while (true) {
        const header = Buffer.alloc(HEADER_BYTES);
        await reader.read(HEADER_BYTES, header);
        const [there, back] = [header.readUInt32BE(0), header.readUInt32BE(4)];
        if (Math.max(there, back) > ROUND_BYTES_MAX) throw new Error('a round is too long');
        await reader.read(there);
        await sendAll(stream, filler(back));
      }
    } catch (error) {
      stream.abort(error instanceof Error ? error : new Error(String(error)));
    } finally {
      clearTimeout(timer);
    }
  }

  #repeat(peer: PeerId): void {
    setTimeout(() => {
      if (this.#connectionTo(peer) === undefined) return;
      if (this.to.isIdle && this.from.isIdle) this.add(peer);
      else this.#repeat(peer);
    }, REPEAT_MS).unref();
  }

  /** @returns false if the probe failed, or had to share the link */
  async #probe(peer: PeerId): Promise<boolean> {
    if (performance.now() < (this.#brokenMs.get(peer) ?? -BROKEN_MS) + BROKEN_MS) return false;
    const signal = AbortSignal.timeout(PROBE_MS_MAX);
    const opening = this.#connectionTo(peer)?.newStream(PROBE_PROTOCOL, { signal });
    const stream = await opening?.catch(() => undefined);
    if (stream === undefined) return false;
    const end = (): void => stream.abort(new Error('the probe is over'));
    signal.addEventListener('abort', end);
    const reader = new Reader(stream, () => this.#heard(peer));
    const round = async (there: number, back: number): Promise<number> => {
      const [startMs, header] = [performance.now(), Buffer.alloc(HEADER_BYTES)];
      header.writeUInt32BE(there, 0);
      header.writeUInt32BE(back, 4);
      await sendAll(stream, [header, ...filler(there)]);
      await reader.read(back);
      return performance.now() - startMs;
    };
    let hasBegun = false;
    try {
      const idleMs = Math.min(await round(0, 1), await round(0, 1), await round(0, 1));
      hasBegun = true;
      const isTo = await this.to.probe(peer, () => rateOf((bytes) => round(bytes, 1), idleMs));
      return (
        (await this.from.probe(peer, () => rateOf((bytes) => round(0, bytes), idleMs))) && isTo
      );
    } catch {
      if (hasBegun) this.#brokenMs.set(peer, performance.now());
      return false;
    } finally {
      signal.removeEventListener('abort', end);
      end();
    }
  }
}

/**
 * Bytes per second, from two rounds that are long enough. The shorter rounds before them open
 * the congestion window, and use up the burst that a traffic shaper allows.
 * @param round resolves with its milliseconds, of which `idleMs` are the round trip
 */
export async function rateOf(
  round: (bytes: number) => Promise<number>,
  idleMs: number,
): Promise<number> {
  const rates: number[] = [];
  let isWarm = false;
  let bytes = FIRST_BYTES;
  while (rates.length < 2) {
    const milliseconds = Math.max(1, (await round(bytes)) - idleMs);
    const isLong = milliseconds >= ROUND_MS / 2 || bytes === ROUND_BYTES_MAX;
    if (isLong && isWarm) rates.push((1000 * bytes) / milliseconds);
    isWarm ||= milliseconds >= ROUND_MS / 4 || bytes * GROWTH_MAX >= ROUND_BYTES_MAX;
    const growth = Math.max(1, Math.min(GROWTH_MAX, ROUND_MS / milliseconds));
    bytes = Math.min(ROUND_BYTES_MAX, Math.ceil(bytes * growth));
  }
  // The rounds of a fast link are so short that any pause of either machine spoils one.
  const [first = 0, second = 0] = rates;
  return bytes === ROUND_BYTES_MAX ? Math.max(first, second) : (first + second) / 2;
}

function* filler(bytes: number): Iterable<Uint8Array> {
  for (let left = bytes; left > 0; left -= zeros.length) yield zeros.subarray(0, left);
}

/** Reads a stream by lengths. */
class Reader {
  readonly #chunks: ReturnType<typeof received>;
  readonly #heard: () => void;
  #parts: Uint8Array[] = [];

  constructor(stream: Stream, heard: () => void) {
    this.#chunks = received(stream, HEADER_BYTES + ROUND_BYTES_MAX);
    this.#heard = heard;
  }

  /** Drops the bytes unless `into` is given. @throws if the stream ends first */
  async read(bytes: number, into?: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes;) {
      const part = this.#parts.shift();
      if (part === undefined) {
        const { done, value } = await this.#chunks.next();
        if (done) throw new Error('the stream ended');
        this.#heard();
        this.#parts = value instanceof Uint8Array ? [value] : [...value];
        continue;
      }
      const step = Math.min(part.length, bytes - at);
      into?.set(part.subarray(0, step), at);
      if (step < part.length) this.#parts.unshift(part.subarray(step));
      at += step;
    }
  }
}
