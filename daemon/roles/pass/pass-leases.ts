/**
 * Starts the schedule of a pass from the homes of its layers, and writes its leases.
 *
 *   Measuring + Homes ──▶ Measurement        an effect of it ──▶ StageLease
 */

import type { PeerId, StageLease } from '../../../proto/peer/peer-messages.ts';
import { GROUP_CHUNKS, groupSizes } from '../../core/calibration/chunks.ts';
import { runId, type Sha256 } from '../../core/ids/unit-id.ts';
import { GRAM_COPIES, gramBytes } from '../../core/importance/gram.ts';
import { sourceBytesOf } from '../../core/plan/layer-source.ts';
import { ubatchHint } from '../../core/schedule/homes.ts';
import { layerCosts } from '../../core/schedule/layer-costs.ts';
import { Measurement } from '../../core/schedule/measurement.ts';
import type { LeaseEffect } from '../../core/schedule/measurement-events.ts';
import { resultLayers } from '../../core/score/passes.ts';
import { assert } from '../../util/assert.ts';
import type { Machine } from '../shared/machines.ts';
import type { Homes } from './homes.ts';
import { chunkOf, layerRange, type Measuring } from './prepare-measure.ts';

/** A call that is open. */
export interface Given {
  readonly machine: Machine<StageLease>;
  readonly request: { -readonly [Key in keyof StageLease]: StageLease[Key] };
  readonly signal: AbortSignal;
  /** The schedule no longer needs the lease: cancels it, or releases it if it has already answered. */
  release: () => void;
  /** Lets the next machine pull its weights. */
  endTurn?: () => void;
  passed: number;
  kept: number;
  /** The sums that were reported so far: each resolves when it and those before it are stored. */
  readonly sums: Promise<void>[];
}

// Of the passes that overlap, the one that the run needs first computes first.
const RANKS: Readonly<Record<Measuring['stage'], number>> = { search: 0, measure: 1, score: 2 };

export class PassLeases {
  readonly measurement: Measurement;
  /** The chunks of each group. */
  readonly groups: number[];
  /** The machines that have space to add up the Gram matrices of their layers, and have not lost any. */
  readonly keepers: Set<PeerId>;
  readonly hasGram: boolean;
  /** False for a pass that leaves the cores to the quantizers, since its times would make machines look slow. */
  readonly isTimed: boolean;
  readonly #of: Measuring;
  /** Of each variant's description. */
  readonly #digests: readonly Uint8Array[];
  readonly #home: string;
  readonly #rank: number | undefined;

  constructor(of: Measuring, homes: Homes, sha256: Sha256) {
    const { run, model, weights, layerBytes, calibration, variants, options, chains } = of;
    this.#of = of;
    const isPipelined = homes.earlierWindow !== undefined;
    const overlaps = homes.overlapsPasses || isPipelined || variants.some(({ built }) => built);
    this.#rank = overlaps ? RANKS[of.stage] : undefined;
    this.isTimed = this.#rank !== RANKS.score && !(isPipelined && of.stage === 'measure');
    this.#digests = variants.map(({ description }) => sha256(description));
    this.groups = variants.flatMap(() => groupSizes(calibration.chunks.length));
    const { from, to } = layerRange(of);
    const plan = {
      groups: this.groups,
      positions: model.positions,
      results: resultLayers(model).filter((layer) => from <= layer && layer < to),
      replicas: options.replicas,
      workersDownload: chains !== undefined,
      firstLayer: from,
      layers: layerCosts(model, layerBytes).slice(0, to),
      storesOutput: to < model.layers.length,
      mayCut: (boundary: number) => model.boundaries[boundary] !== undefined,
    };
    const left = { groups: this.groups.length, tokens: model.positions * this.#chunks };
    homes.expectLayers(model.layers);
    this.measurement = new Measurement({
      ...plan,
      homes: homes.place(of.stage, { ...plan, left }),
    });
    this.#home = chains?.run ?? homes.open(runId(sha256, ['home', run]));
    const statistics = model.statistics.slice(from, to).flat();
    const gram = gramBytes(statistics) / sourceBytesOf(weights.slice(from, to).flat());
    this.hasGram = gram > 0;
    this.keepers = this.hasGram ? homes.withSpaceFor(GRAM_COPIES * gram) : new Set();
    homes.reserve(gram);
  }

  get ubatchHint(): number | undefined {
    const pass = { chunks: this.#chunks, positions: this.#of.model.positions };
    return ubatchHint(pass, this.measurement.stages.length, GROUP_CHUNKS);
  }

  descriptionOf(digest: Uint8Array): Uint8Array | undefined {
    const at = this.#digests.findIndex((each) => each.toHex() === digest.toHex());
    return this.#of.variants[at]?.description;
  }

  /** The numbers of a group's chunks that are left out. */
  leftOutOf(group: number): number[] {
    return this.measurement.excluded(group).map((at) => group * GROUP_CHUNKS + at);
  }

  /** A group through all layers. */
  whole(group: number): StageLease {
    const { run, model, variants, chains } = this.#of;
    const { variant } = chunkOf(this.#of, group * GROUP_CHUNKS);
    const [passed, description] = [variants[variant], this.#digests[variant]];
    assert(passed !== undefined && description !== undefined, `the pass has a group ${group}`);
    const length = this.groups[group] ?? 0;
    return {
      ...{ kind: 'stage', run, group, from: 0, to: model.layers.length, origin: chains?.origin },
      ...{ collect: resultLayers(model), leftOut: [], inputs: [], leavesState: false },
      ...{ ubatchChunks: 0, sumsStored: 0, home: this.#home, variant, description },
      chunks: Array.from({ length }, (_, at) => group * GROUP_CHUNKS + at),
      period: variants.length > 1 || model.probes ? this.#period : undefined,
      descriptionBytes: passed.description.length,
      outputs: passed.outputs && { ids: passed.outputs },
    };
  }

  /** Without its inputs. */
  of(effect: LeaseEffect): StageLease {
    const { peer, group, from, to, collect, leavesState, storesOutput } = effect;
    const [whole, leftOut] = [this.whole(group), this.leftOutOf(group)];
    const isAlone = this.measurement.stages.some(({ peers }) => peers.join() === peer);
    // No stage waits for the very last lease. As one micro-batch it completes layer after layer, so that their
    // Gram matrices travel while it computes.
    const sendsGram = this.hasGram && !this.#of.keepsGramAtHomes;
    const isLast = sendsGram && (storesOutput || !leavesState) && group === this.groups.length - 1;
    const hint = isLast ? undefined : this.ubatchHint;
    return {
      ...{ ...whole, from, to, collect, leavesState, leftOut, ubatchHint: hint, rank: this.#rank },
      chunks: whole.chunks.filter((chunk) => !leftOut.includes(chunk)),
      ubatchChunks: this.#of.options.waveChunks ?? 0,
      keepsSums: isAlone && this.keepers.has(peer),
    };
  }

  get #period(): number {
    const { model, variants } = this.#of;
    return model.probes ? GROUP_CHUNKS : (GROUP_CHUNKS * this.groups.length) / variants.length;
  }

  get #chunks(): number {
    return this.groups.reduce((sum, chunks) => sum + chunks, 0);
  }
}
