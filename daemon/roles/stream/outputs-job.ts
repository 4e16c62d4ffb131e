/**
 * Makes the blocks of all outputs as the source streams past.
 *
 *   tensors of a step + their importance ──▶ a plan of its own ──▶ Coordinator, on all machines ──▶ output-part.ts
 *
 * The journals of the outputs say which steps are done. Only the tasks of one step are in memory.
 */

import { runId } from '../../core/ids/unit-id.ts';
import { gramOf } from '../../core/importance/gram.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import { type OutputRequest, type PlanRequest, planning } from '../../core/plan/plan.ts';
import type { StreamStep } from '../../core/plan/stream-steps.ts';
import type { Kernels, Network } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import type { GramStore } from '../measure/gram-store.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { Coordinator, type CoordinatorParts, type PeerShare } from '../quantize/coordinator.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { Progress } from '../shared/progress.ts';
import { OutputPart } from './output-part.ts';
import type { StreamJob } from './source-stream.ts';

/** What the blocks of a step depend on, besides the source. */
export interface StepImportance {
  readonly importance: Pick<Importance, 'tensors' | 'tied'> | undefined;
  readonly moments?: GramStore | undefined;
}

interface OutputsParts
  extends Pick<CoordinatorParts, 'source' | 'offer' | 'clock'>,
    Pick<CoordinatorParts, 'repeats' | 'onAttested' | 'checkSource' | 'onNotice'> {
  readonly kernels: Kernels;
  readonly wanted: Pick<PlanRequest, 'tensors' | 'fileDigests' | 'channels' | 'sha256'>;
  readonly outputs: readonly OutputRequest[];
  /** These two have the order of `outputs`. An assembler is replaced when its output moves. */
  readonly mapped: readonly MappedOutput[];
  readonly assemblers: readonly OutputAssembler[];
  readonly importanceOf: (step: StreamStep) => Promise<StepImportance>;
  readonly network: Network | undefined;
  readonly isSigned: NonNullable<CoordinatorParts['cluster']>['isSigned'];
  readonly drain: AbortSignal;
  /** Called with the work of each machine in a step. */
  readonly onShares: (shares: readonly PeerShare[]) => void;
}

export class OutputsJob implements StreamJob {
  readonly #parts: OutputsParts;
  /** Of the step in progress, by output. */
  readonly #current = new Map<number, OutputPart>();
  readonly #notices = new Set<string>();
  #failure: { readonly error: unknown } | undefined;

  constructor(parts: OutputsParts) {
    this.#parts = parts;
    for (const output of parts.outputs.keys()) this.#follow(output);
  }

  needs(step: StreamStep): boolean {
    return this.#lacking(step).length > 0;
  }

  /** Whether it has yet to refine anything in this step. */
  refines(step: StreamStep): boolean {
    return this.#lacking(step).some((output) => this.#parts.outputs[output]?.isRefined);
  }

  async run(step: StreamStep): Promise<void> {
    const { wanted, outputs, mapped, assemblers, network, isSigned, kernels, clock, drain } =
      this.#parts;
    const { importance, moments } = await this.#parts.importanceOf(step);
    const lacking = this.#lacking(step);
    const own = lacking.flatMap((index) => outputs[index] ?? []);
    const planned = planning({
      ...wanted,
      part: step.tensors.filter(({ name }) => own.some(({ types }) => types.has(name))),
      outputs: own.map((output) => (output.tied ? { ...output, tied: importance?.tied } : output)),
      importance: importance?.tensors,
      gramOf: gramOf(moments?.entries ?? []),
    });
    const plan = await inTurns(planned, clock);
    for (const [at, index] of lacking.entries()) {
      const [part, whole] = [plan.outputs[at], mapped[index]];
      assert(part !== undefined && whole !== undefined, 'each output is planned');
      this.#current.set(
        index,
        new OutputPart(part, whole, () => assemblers[index] as OutputAssembler),
      );
    }
    if (this.#failure !== undefined) throw this.#failure.error;
    const run = runId(wanted.sha256, ['step', ...plan.outputs.map(({ id }) => id)]);
    const runner = new TaskRunner(kernels);
    const coordinator = new Coordinator({
      ...{ ...this.#parts, plan, moments, assemblers: [...this.#current.values()], runner },
      cluster: network && { network, run, isSigned },
      progress: new Progress(clock, () => undefined),
      onSealed: () => undefined,
      onNotice: (text, kind) => {
        if (!this.#notices.has(text)) this.#parts.onNotice(text, kind);
        this.#notices.add(text);
      },
    });
    await coordinator.run(drain).finally(() => this.#current.clear());
    this.#parts.onShares(coordinator.shares());
  }

  /** The outputs in which an extent of the step is not durable. */
  #lacking({ tensors }: StreamStep): number[] {
    const { outputs, assemblers } = this.#parts;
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
    this.#parts.assemblers[output]?.follow?.({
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
