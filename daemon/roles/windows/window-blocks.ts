/**
 * Makes the blocks of all outputs window by window.
 *
 *   tensors of a window + their importance ──▶ a plan of its own ──▶ Coordinator, on all machines ──▶ output-part.ts
 *
 * The journals of the outputs say which windows are done. Only the tasks of one window are in memory.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { gramOf } from '../../core/importance/gram.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { elementsOf } from '../../core/models/metadata/size-label.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import { type OutputRequest, type Plan, type PlanRequest, planning } from '../../core/plan/plan.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import { type Load, weightWork } from '../../core/schedule/task-costs.ts';
import type { Clock, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import { isWhole, type OutputAssembler } from '../outputs/output-assembler.ts';
import type { Homes } from '../pass/homes.ts';
import { Coordinator, type RunCoordination } from '../quantize/coordinator.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { Progress } from '../shared/progress.ts';
import type { GramStore } from '../sums/gram-store.ts';
import { OutputPart } from './output-part.ts';
import type { WindowTask } from './sweep.ts';

/** What blocks depend on, besides the source. */
export interface WindowImatrix {
  readonly importance: Pick<Importance, 'tensors' | 'tied'> | undefined;
  readonly moments?: GramStore | undefined;
}

export interface BlocksRequest {
  readonly source: Pick<Source, 'read'>;
  readonly tensors: Pick<PlanRequest, 'tensors' | 'fileDigests' | 'channels' | 'sha256'>;
  readonly outputs: readonly OutputRequest[];
  /** These two have the order of `outputs`. An assembler is replaced when its output moves. */
  readonly mapped: readonly MappedOutput[];
  readonly assemblers: readonly OutputAssembler[];
  /** For drafts: the seed of each, and the workers that keep their blocks for the score. */
  readonly kept?: { readonly seeds: readonly Uint8Array[]; readonly on: ReadonlySet<PeerId> };
  readonly coordination: RunCoordination;
  readonly homes: Homes;
  readonly drain: AbortSignal;
}

export interface WindowPlan extends Pick<WindowImatrix, 'moments'> {
  readonly window: LayerWindow;
  readonly plan: Plan;
  /** The index of each of the plan's outputs among all outputs. */
  readonly lacking: readonly number[];
}

export const blocksLost = {
  code: 'QD-6007',
  areas: ['disk', 'cluster'],
  exit: exitCodes.environment,
  what: 'some blocks were damaged or lost after their part of the source had been deleted',
  remedies: [
    inTerminal('check the disks of the outputs; the same command downloads that part again'),
    step('check the disks of the outputs'),
    remedies.retry,
  ],
} as const satisfies FaultKind;

const POLL_MS = 100;

export class WindowBlocks implements WindowTask {
  readonly tokens = 0;
  readonly readsSource = true;
  readonly #request: BlocksRequest;
  readonly #readImatrix: (window: LayerWindow) => Promise<WindowImatrix>;
  /** The current window's part of each output. */
  readonly #current = new Map<number, OutputPart>();
  readonly #notices = new Set<string>();
  #failure: { readonly error: unknown } | undefined;

  constructor(
    request: BlocksRequest,
    readImatrix: (window: LayerWindow) => Promise<WindowImatrix>,
  ) {
    this.#request = request;
    this.#readImatrix = readImatrix;
    request.coordination.provenance.noteResumed(request.assemblers);
    for (const output of request.outputs.keys()) this.#follow(output);
  }

  needs(window: LayerWindow): boolean {
    return this.#lacking(window).length > 0;
  }

  /** Whether it has yet to refine anything in this window. */
  needsGram(window: LayerWindow): boolean {
    return this.#lacking(window).some((output) => this.#request.outputs[output]?.isRefined);
  }

  estimateBlocks({ tensors }: LayerWindow): Pick<Load, 'work' | 'returnedBytes'> {
    const shapes = new Map(tensors.map(({ name, shape }) => [name, shape]));
    const load = { work: 0, returnedBytes: 0 };
    for (const { layout, isRefined } of this.#request.outputs) {
      for (const { name, type, bytes } of layout.tensors) {
        const shape = shapes.get(name);
        if (shape === undefined) continue;
        load.work +=
          elementsOf(shape) * weightWork({ type, isRefined }, tensorRows(shape).columns, true);
        load.returnedBytes += bytes;
      }
    }
    return load;
  }

  async run(window: LayerWindow, homes: Homes): Promise<void> {
    const planned = await this.plan(window);
    await homes.earlierWindow;
    await this.make(planned, homes);
  }

  /** One window at a time can be made, but the next may be planned meanwhile. */
  async make(planned: WindowPlan, homes: Homes): Promise<void> {
    const { plan, moments, lacking } = planned;
    const { source, mapped, coordination, kept, drain } = this.#request;
    const { kernels, clock, cluster, repeats, onNotice } = coordination;
    this.#openParts(planned);
    if (this.#failure !== undefined) throw this.#failure.error;
    const wholes = lacking.flatMap((index) => mapped[index] ?? []);
    const ids = [...wholes, ...plan.outputs].map(({ id }) => id);
    const run = homes.open(
      runId(this.#request.tensors.sha256, ['step', ...ids, ...homes.generation]),
    );
    homes.settle('quantize', false);
    const outputs = plan.outputs.map((part, at) => ({
      ...part,
      draft: kept?.seeds[lacking[at] ?? 0],
    }));
    const coordinator = new Coordinator({
      ...coordination,
      plan: { ...plan, outputs },
      keepers: kept?.on,
      source,
      moments,
      assemblers: [...this.#current.values()],
      runner: new TaskRunner(kernels),
      cluster: cluster && { ...cluster, run },
      holds: cluster && homes.isShared ? homes.holdsTensors : undefined,
      fragments: homes.fragmentsOf(source),
      progress: new Progress(clock, () => undefined),
      repeats: repeats && {
        ...repeats,
        onMismatch: async (mismatch) => {
          await this.#forgetBadBlocks();
          await repeats.onMismatch(mismatch);
        },
      },
      onSealed: () => undefined,
      onNotice: (text, kind) => {
        if (!this.#notices.has(text)) onNotice(text, kind);
        this.#notices.add(text);
      },
    });
    homes.provenance.noteWork(await coordinator.run(drain).finally(() => this.#current.clear()));
  }

  async plan(window: LayerWindow): Promise<WindowPlan> {
    const { tensors, outputs, coordination } = this.#request;
    const { importance, moments } = await this.#readImatrix(window);
    const lacking = this.#lacking(window);
    const own = lacking.flatMap((index) => outputs[index] ?? []);
    const planned = planning({
      ...tensors,
      part: window.tensors.filter(({ name }) => own.some(({ types }) => types.has(name))),
      outputs: own.map((output) => (output.tied ? { ...output, tied: importance?.tied } : output)),
      importance: importance?.tensors,
      gramOf: gramOf(moments?.entries ?? []),
    });
    return { window, lacking, moments, plan: await inTurns(planned, coordination.clock) };
  }

  #openParts({ plan, lacking }: WindowPlan): void {
    const { mapped, assemblers } = this.#request;
    for (const [at, index] of lacking.entries()) {
      const [part, whole] = [plan.outputs[at], mapped[index]];
      assert(part !== undefined && whole !== undefined, 'each output is planned');
      const assembler = () => assemblers[index] as OutputAssembler;
      this.#current.set(index, new OutputPart(part, whole, assembler));
    }
  }

  /** The next sweep remakes the bad blocks of earlier windows. The coordinator remakes those of its open parts. */
  async #forgetBadBlocks(): Promise<void> {
    const { assemblers, coordination } = this.#request;
    for (const assembler of assemblers) await assembler.distrust?.();
    for (const [index, assembler] of assemblers.entries()) {
      const bad = coordination.provenance.badExtents(assembler.output);
      const part = this.#current.get(index);
      const earlier = part?.isSealed === false ? bad.filter((extent) => !part.covers(extent)) : bad;
      if (assembler.isSealed || earlier.length === 0) continue;
      await assembler.invalidate?.(earlier);
      assembler.forget(earlier);
      coordination.provenance.clearExtents(assembler.output, earlier);
    }
  }

  /** The outputs in which an extent of the window is not durable. */
  #lacking({ tensors }: LayerWindow): number[] {
    const { outputs, assemblers } = this.#request;
    const names = new Set(tensors.map(({ name }) => name));
    return [...outputs.keys()].filter((index) => {
      const spans = outputs[index]?.layout.tensors.filter(({ name }) => names.has(name)) ?? [];
      const assembler = assemblers[index];
      if (assembler === undefined || spans.length === 0) return false;
      for (const [extent, { offset }] of assembler.output.extents.entries()) {
        if (assembler.hasExtent(extent)) continue;
        if (spans.some((span) => span.offset <= offset && offset < span.offset + span.bytes))
          return true;
      }
      return false;
    });
  }

  #follow(output: number): void {
    const events = () => this.#current.get(output)?.events;
    this.#request.assemblers[output]?.follow?.({
      stored: (extents) => events()?.stored(extents),
      lost: (extents) => events()?.lost(extents),
      moved: () => {
        this.#follow(output);
        events()?.moved();
      },
      failed: (error) => {
        this.#failure = { error };
        events()?.failed(error);
      },
    });
  }
}

/** Stands in for the source while the outputs are verified: blocks that turn out damaged are left to the next run. */
export function deletedSource(
  assemblers: readonly OutputAssembler[],
  clock: Clock,
): Pick<Source, 'read'> {
  const read: Source['read'] = async (_file, _offset, _into, signal) => {
    // The others may turn out damaged too, and one more download should repair them all.
    while (assemblers.some((each) => !each.isSealed && isWhole(each))) {
      signal?.throwIfAborted();
      await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
    }
    for (const each of assemblers) {
      await each.invalidate?.([...each.output.extents.keys()].filter((at) => !each.holds(at)));
    }
    throw new FaultError(blocksLost);
  };
  return { read };
}
