/**
 * While hashing: quantizes a local source while it is being hashed.
 *
 *   outputs, weights ──▶ plan with stand-ins for the digests ──▶ Coordinator ──▶ drafts
 *   digests ──▶ the real plan ──▶ madeOf ──▶ MadeEarly: the extents of it that the drafts have
 *
 * Hashing a file takes one core, and the others would be idle. The results do not count until the
 * digests are known: the drafts have no journal, and only the real plan has the ids. The quantized
 * bytes are the hashed ones if the source has not changed, which every run checks before and
 * after. Read next: outputs/draft-output.ts.
 */

import { hex, type Sha256, type UnitId } from '../../core/ids/unit-id.ts';
import type { TensorImportance } from '../../core/importance/importance.ts';
import type { ModelTensor } from '../../core/models/family.ts';
import type { DraftedExtent } from '../../core/plan/drafted-extents.ts';
import {
  type OutputRequest,
  type Plan,
  type PlannedOutput,
  planRun,
} from '../../core/plan/plan.ts';
import type { Clock, Kernels, OutputDirectory, Source } from '../../ports.ts';
import { DraftOutput, type OpenDrafts, openDrafts } from '../outputs/draft-output.ts';
import { LOCAL_PEER, type Offer } from '../shared/offers.ts';
import { Progress } from '../shared/progress.ts';
import type { PeerShare } from './coordinator.ts';
import { Coordinator } from './coordinator.ts';
import { placesIn, TaskMaker } from './task-maker.ts';

interface EarlyParts {
  readonly tensors: readonly ModelTensor[];
  readonly outputs: readonly OutputRequest[];
  readonly importance: ReadonlyMap<string, TensorImportance> | undefined;
  /** Every file with tensors. */
  readonly files: readonly string[];
  readonly openDirectory: () => Promise<OutputDirectory>;
  readonly kernels: Kernels;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly source: Pick<Source, 'read'>;
  readonly offer: Offer;
  /** Buffers of tasks, which the run uses again. */
  readonly buffers: ArrayBuffer[];
  /** Whether the outputs may be begun before the digests are known. */
  readonly canBeEarly: boolean;
}

/** The results, by the plan with the real digests. */
export interface MadeEarly {
  /** By the name of the output: the extents in its unfinished file. */
  readonly extents: ReadonlyMap<string, readonly DraftedExtent[]>;
  readonly shares: readonly PeerShare[];
  readonly units: number;
}

// Digests that an earlier run has stored come sooner than this; then there is nothing to gain.
const BEGIN_MS = 200;

/**
 * Waits for the digests, and meanwhile quantizes the outputs that are new.
 * @returns the digests, and a function that finds the extents of a plan that are made already
 * @throws the error of the digests; then the drafts are deleted
 */
export async function quantizeMeanwhile(
  digests: Promise<ReadonlyMap<string, string>>,
  parts: EarlyParts,
): Promise<{
  fileDigests: ReadonlyMap<string, string>;
  madeOf: (plan: Plan) => MadeEarly;
}> {
  const stop = new AbortController();
  let work: Promise<Early | undefined> | undefined;
  const begin = (): void => {
    const early = new Early(parts);
    // Ignored: if it matters, the run hits the same error and reports it.
    work = early.make(stop.signal).then(
      () => early,
      () => early,
    );
  };
  const cancel = parts.canBeEarly ? parts.clock.after(BEGIN_MS, begin) : () => undefined;
  const end = async (): Promise<Early | undefined> => {
    cancel();
    stop.abort();
    return await work;
  };
  try {
    const fileDigests = await digests;
    const early = await end();
    await early?.close(true);
    return { fileDigests, madeOf: (plan) => early?.of(plan) ?? NOTHING };
  } catch (error) {
    const early = await end();
    await early?.close(false);
    throw error;
  }
}

// As many as a task for many outputs has: readers of signatures expect no more in one.
const UNITS_MAX = 16;

/** Each unit once, with the digest of its bytes, in groups that are signed together. */
export function* attestable({
  extents,
}: MadeEarly): Generator<readonly { readonly unit: UnitId; readonly digest: Uint8Array }[]> {
  const made = [...extents.values()].flat();
  const units = [...new Map(made.map(({ unit, digest }) => [unit, { unit, digest }])).values()];
  for (let at = 0; at < units.length; at += UNITS_MAX) yield units.slice(at, at + UNITS_MAX);
}

const NOTHING: MadeEarly = { extents: new Map(), shares: [], units: 0 };

class Early {
  readonly #parts: EarlyParts;
  readonly #drafts: OpenDrafts = new Map();
  #directory: OutputDirectory | undefined;
  #plan: Plan | undefined;
  #shares: readonly PeerShare[] = [];
  #units = 0;

  constructor(parts: EarlyParts) {
    this.#parts = parts;
  }

  async make(signal: AbortSignal): Promise<void> {
    const { tensors, outputs, files, importance, sha256, kernels, clock, source } = this.#parts;
    const { offer, buffers, openDirectory } = this.#parts;
    this.#directory = await openDirectory();
    await openDrafts(this.#directory, outputs, this.#drafts);
    if (this.#drafts.size === 0 || signal.aborted) return;
    const standIn = (file: string): string => hex(sha256(new TextEncoder().encode(file)));
    const plan = planRun({
      ...{ tensors, outputs, importance, sha256 },
      fileDigests: new Map(files.map((file) => [file, standIn(file)])),
      order: 'source',
    });
    this.#plan = plan;
    const coordinator = new Coordinator({
      offer,
      ...{ plan, source, kernels, clock },
      maker: new TaskMaker(kernels, placesIn(plan), buffers),
      assemblers: plan.outputs.map(
        (output) => new DraftOutput(output, this.#drafts.get(output.file)),
      ),
      // The progress bar shows the hashing, and the run reports what the user should know.
      progress: new Progress(clock, () => undefined),
      onNotice: () => undefined,
      checkSource: async () => undefined,
      onSealed: () => undefined,
    });
    try {
      await coordinator.run(signal);
    } finally {
      this.#units = coordinator.unitsMade;
      this.#shares = coordinator.shares();
    }
  }

  /** The same extents under the ids of the real plan. */
  of(plan: Plan): MadeEarly {
    const extents = plan.outputs.flatMap((output, index) => {
      const made = this.#drafts.get(output.file)?.made;
      if (made === undefined) return [];
      return [[output.file, renamed(made, this.#plan?.outputs[index], output)] as const];
    });
    return { extents: new Map(extents), shares: this.#shares, units: this.#units };
  }

  /** @param keeps whether the drafts may be useful; otherwise they are deleted */
  async close(keeps: boolean): Promise<void> {
    for (const { file } of this.#drafts.values()) {
      await (keeps ? file.close() : file.discard()).catch(() => undefined);
    }
    await this.#directory?.close().catch(() => undefined);
  }
}

/** Two plans of the same tensors and outputs differ only in their ids. */
function renamed(
  made: ReadonlyMap<number, DraftedExtent>,
  before: PlannedOutput | undefined,
  { extents }: PlannedOutput,
): DraftedExtent[] {
  return extents.flatMap(({ unit, offset, bytes }, index) => {
    const old = before?.extents[index];
    const extent = made.get(offset);
    const isIt =
      extent !== undefined &&
      old?.offset === offset &&
      old.unit === extent.unit &&
      extent.bytes === bytes;
    return isIt ? [{ ...extent, unit }] : [];
  });
}

const COUNTS = ['leases', 'tasks', 'units', 'sourceBytes', 'resultBytes'] as const;

/** Adds what each peer has done in two parts of a run; this machine first, if it did anything. */
export function addShares(
  first: readonly PeerShare[],
  second: readonly PeerShare[],
): readonly PeerShare[] {
  const sums = new Map(first.map((share) => [share.peer, { ...share }]));
  for (const share of second) {
    const sum = sums.get(share.peer);
    if (sum === undefined) sums.set(share.peer, { ...share });
    else for (const count of COUNTS) sum[count] += share[count];
  }
  return [...sums.values()].sort(
    (a, b) => Number(a.peer !== LOCAL_PEER) - Number(b.peer !== LOCAL_PEER),
  );
}
