/**
 * Offloads whole groups of chunks, through all layers, to guests.
 *
 *   a group that nobody has started ──▶ guests/cross-check.ts ──▶ confirmed sums ──▶ sums-intake.ts
 *
 * This way untrusted activations never enter another machine's layer, which no digest could undo. What guests
 * report about the source bytes is ignored: wrong weights give different sums.
 */

import {
  type Ask,
  type BlobName,
  DIGEST_BYTES,
  type MadeUnit,
  type PeerId,
  type StageLease,
} from '../../../proto/peer/peer-messages.ts';
import { groupSet } from '../../core/importance/group-set.ts';
import { sumsDigest } from '../../core/importance/partial-sums.ts';
import { checkSums, sumsBytes } from '../../core/importance/statistics.ts';
import { signedSums } from '../../core/plan/attestation.ts';
import { fragmentsOf, sourceBytesOf } from '../../core/plan/layer-source.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import type { Measurement } from '../../core/schedule/measurement.ts';
import type { BlobProvider } from '../../ports/index.ts';
import { CrossCheck, type Job, type Pull, type Session } from '../guests/cross-check.ts';
import { type Guests, Withdrawn } from '../guests/offloading.ts';
import { partOf } from '../shared/machines.ts';
import { retry } from '../shared/retry.ts';
import type { PassLeases } from './pass-leases.ts';
import type { MeasureContext, MeasurePorts, Measuring } from './prepare-measure.ts';
import type { SumsOf } from './sums-intake.ts';

interface OffloadedGroupsParts extends Guests {
  readonly of: Measuring;
  readonly ports: MeasurePorts;
  readonly progress: MeasureContext['progress'];
  readonly measurement: Pick<Measurement, 'untouched'>;
  /** The chunks of each group. */
  readonly groups: readonly number[];
  readonly leases: Pick<PassLeases, 'whole'>;
  readonly blobs: BlobProvider | undefined;
  readonly store: (of: SumsOf, bytes: Uint8Array) => Promise<void>;
  readonly onOffloaded: (groups: readonly number[]) => void;
  readonly stop: AbortController;
}

// Sums wait on the guest's disk: those of one group while it computes the next, and one cross-check.
const GROUPS_KEPT = 3;

export class OffloadedGroups {
  readonly #parts: OffloadedGroupsParts;
  readonly #crossCheck: CrossCheck<StageLease> | undefined;
  readonly #layers: number[];
  readonly #weightsBytes: number;
  readonly #sumsBytes: number;
  /** By offloaded group and layer: the digests of the sums that trusted members computed. */
  readonly #trustedDigests = new Map<number, Map<number, Uint8Array>>();
  #ask: Ask | undefined;

  constructor(parts: OffloadedGroupsParts) {
    const { of, offloading, measurement, onOffloaded, stop } = parts;
    const { guestNetwork } = offloading.ports.guestAccess;
    this.#parts = parts;
    this.#layers = [...of.model.layers.keys()];
    this.#weightsBytes = sourceBytesOf(of.weights.flat());
    this.#sumsBytes = of.model.statistics.reduce((sum, layer) => sum + sumsBytes(layer), 0);
    const diskBytes = this.#weightsBytes + GROUPS_KEPT * this.#sumsBytes;
    const ask = async (): Promise<Ask | undefined> => {
      this.#ask = await parts.ask();
      return this.#ask;
    };
    this.#crossCheck =
      guestNetwork &&
      new CrossCheck<StageLease>(
        {
          ...{ run: of.run, ask, onOffloaded, stop, atOnce: 1, freeSpaceOf: () => GROUPS_KEPT },
          fitting: (sessions) => sessions.filter(({ hello }) => hello.diskBytes >= diskBytes),
          next: (isOpen) => {
            const group = measurement.untouched.find((each) => !isOpen(each));
            return group === undefined ? undefined : this.#job(group);
          },
        },
        offloading,
        guestNetwork,
      );
  }

  start(): void {
    this.#crossCheck?.start();
  }

  async stop(isSealed: boolean | undefined): Promise<void> {
    await this.#crossCheck?.stop(isSealed);
  }

  /** Called with all sums from trusted members, before they are stored. */
  onMemberResult(of: SumsOf, bytes: Uint8Array): Promise<void> | undefined {
    // With a bad chunk there is nothing to compare.
    if (of.leftOut.length > 0) this.#crossCheck?.drop(of.group);
    return this.#crossCheck?.isOpen(of.group) ? this.#compare(of, bytes) : undefined;
  }

  async #compare({ layer, group }: SumsOf, bytes: Uint8Array): Promise<void> {
    const digest = await this.#digest(layer, group, bytes);
    const digests = this.#trustedDigests.get(group) ?? new Map<number, Uint8Array>();
    this.#trustedDigests.set(group, digests.set(layer, digest));
    if (digests.size < this.#layers.length) return;
    const all = this.#layers.flatMap((each) => digests.get(each) ?? []);
    this.#crossCheck?.onMemberResult(
      group,
      signedSums(this.#parts.ports.sha256, this.#request(group), all),
    );
  }

  /** Called when all sums are stored. @throws Withdrawn after it has deleted those of banned guests */
  async check(): Promise<void> {
    const { of, offloading, groups } = this.#parts;
    for (const group of groups.keys()) this.#crossCheck?.drop(group);
    await this.#crossCheck?.settled();
    if (await offloading.dropSums(of.id, (group) => of.store.drop(group))) throw new Withdrawn();
  }

  #request(group: number): StageLease {
    return { ...this.#parts.leases.whole(group), home: undefined, origin: this.#ask?.origin };
  }

  #job(group: number): Job<StageLease> {
    const { of, ports } = this.#parts;
    const request = this.#request(group);
    const madeOf = (digests: readonly Uint8Array[]): MadeUnit[] =>
      signedSums(ports.sha256, request, digests);
    return {
      index: group,
      request,
      what: `the sums of group ${group}`,
      sums: { id: of.id, group },
      units: madeOf(this.#layers.map(() => new Uint8Array())).map(({ unit }) => unit),
      claimOf: ({ sums, signature = new Uint8Array() }) => ({ made: madeOf(sums), signature }),
      seconds: (session) => this.#seconds(session, request.chunks.length),
      read: async (to, blob, ...part) => {
        if (blob.kind === 'layer-fragments') {
          return partOf(await this.#echo(to.peer, blob), blob.bytes, ...part);
        }
        return isNeeded(request, blob) ? this.#parts.blobs?.read(to, blob, ...part) : undefined;
      },
      take: (pull, { made }) => this.#take(request, pull, made),
      // The schedule picks it up once it is no longer offloaded.
      toMembers: async () => undefined,
    };
  }

  #seconds({ hello, line, hasAnswered }: Session, chunks: number): number {
    const { layers, boundaries, positions } = this.#parts.of.model;
    const { toBytesPerSecond, fromBytesPerSecond } = line();
    const work = layers.reduce((sum, { multiplications }) => sum + multiplications, 0);
    const states = stateBytes(
      [...(boundaries[0] ?? []), ...layers.flatMap(({ inputs }) => inputs)],
      positions,
    );
    return (
      (chunks * states + (hasAnswered ? 0 : this.#weightsBytes)) / toBytesPerSecond +
      (chunks * positions * work) / Math.max(1, hello.multiplicationsPerSecond) +
      this.#sumsBytes / fromBytesPerSecond
    );
  }

  /** A machine runs a layer once its own fragments are echoed back (worker/fetched-weights.ts). */
  async #echo(
    peer: PeerId,
    blob: Extract<BlobName, { kind: 'layer-fragments' }>,
  ): Promise<Uint8Array | undefined> {
    const { of, offloading, stop } = this.#parts;
    const pieces = of.weights[blob.layer]?.flatMap((weight) => weight.pieces) ?? [];
    const count = pieces.reduce((sum, piece) => sum + fragmentsOf(piece), 0);
    if (blob.bytes !== count * DIGEST_BYTES) return undefined;
    const reported = new Uint8Array(blob.bytes);
    const pulled = offloading.ports.guestAccess.guestNetwork?.network.pull(
      [peer],
      blob,
      reported,
      stop,
    );
    return await pulled?.then(
      () => reported,
      () => undefined,
    );
  }

  async #take({ run, group, chunks }: StageLease, pull: Pull, made: readonly MadeUnit[]) {
    const { of, ports, store, progress } = this.#parts;
    for (const [layer, { digest }] of made.entries()) {
      const statistics = of.model.statistics[layer] ?? [];
      if (of.store.has(layer, group)) continue;
      const sums = await pull(async (network, from, signal) => {
        const into = new Uint8Array(sumsBytes(statistics));
        const attempt = async (): Promise<void> => {
          await network.pull([from], { kind: 'sums', run, digest, bytes: into.length }, into, {
            signal,
          });
          const found = await this.#digest(layer, group, into);
          if (found.toHex() !== digest.toHex())
            throw new Error('the sums do not match the signed digest');
        };
        await retry(attempt, ports.clock, signal);
        checkSums(statistics, into);
        return into;
      });
      await store({ layer, group, leftOut: [] }, sums);
      progress.add(chunks.length);
    }
  }

  async #digest(layer: number, group: number, bytes: Uint8Array): Promise<Uint8Array> {
    const { sha256, kernels } = this.#parts.ports;
    return sumsDigest(sha256, { layer, groups: groupSet([group]) }, await kernels.sha256(bytes));
  }
}

function isNeeded({ chunks }: StageLease, blob: BlobName): boolean {
  if (blob.kind === 'state') return blob.boundary === 0 && chunks.includes(blob.chunk);
  return (
    blob.kind === 'description' || (blob.kind === 'layer-inputs' && chunks.includes(blob.chunk))
  );
}
