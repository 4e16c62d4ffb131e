/**
 * Presents trials, which are outputs that are only scored, as files. No file is assembled.
 *
 *   Coordinator ──▶ a layer's home keeps its blocks; this machine's go to scratch-blocks.ts
 */

import type { PeerId, RunId } from '../../../proto/peer/peer-messages.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { Forward } from '../../core/models/forward.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import { partsOf, shortId } from '../../core/plan/kept-blocks.ts';
import { type PlannedOutput, type PlanRequest, planning } from '../../core/plan/plan.ts';
import { type LayerWindow, listTensorNames } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { inTurns } from '../../util/in-turns.ts';
import { Mutex } from '../../util/mutex.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import type { Homes } from '../pass/homes.ts';
import {
  Coordinator,
  type CoordinatorParts,
  type RunCoordination,
} from '../quantize/coordinator.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import type { Scored } from './pass.ts';
import { ScratchBlocks, type ScratchParts, scratchBytes } from './scratch-blocks.ts';

interface TrialParts extends ScratchParts, RunCoordination, Pick<CoordinatorParts, 'progress'> {
  /** The request that `plan` was made from. */
  readonly request: PlanRequest;
  readonly forward: Forward;
  readonly homes: Homes;
}

/** Call `close` before the scratch file is deleted. */
export function openTrials(parts: TrialParts): { files: Scored[]; close: () => Promise<void> } {
  const { tasks, outputs } = parts.plan;
  const blocks = new ScratchBlocks(parts);
  const building = new Mutex();
  const build: Scored['build'] = (window, homes) =>
    building.run(() => quantizeWindow({ ...parts, homes }, blocks, window));
  const release = (window: LayerWindow) => blocks.release(window);
  const files = outputs.map((output): Scored => {
    const source = toSource(output, blocks, parts);
    const locate: Scored['locate'] = async (piece) => {
      // A pass asks for one piece after the other, which would leave all threads but one idle.
      const task = tasks[partsOf(output.extents, piece)?.[0]?.extent.task ?? 0];
      if (task !== undefined && !blocks.has(task))
        await blocks.make(tasks.filter(({ tensor }) => tensor === task.tensor));
      return await blocks.locate(output, piece);
    };
    const outputIds = new Map([[output.file, shortId(output)]]);
    return { name: output.file, outputIds, build, locate, release, use: (work) => work(source) };
  });
  return { files, close: () => blocks.settle() };
}

async function quantizeWindow(parts: TrialParts, blocks: ScratchBlocks, window: LayerWindow) {
  const { from, to } = window;
  blocks.begin(window);
  const { request, plan: whole, forward, source, homes, cluster, offer, clock, drain } = parts;
  const layers = [...forward.layers, forward.head].slice(from, to);
  const names = new Set(listTensorNames(layers.flatMap(({ weights }) => weights)));
  const part = request.tensors.filter(({ name }) => names.has(name));
  const plan = await inTurns(planning({ ...request, part }), clock);
  // Workers keep blocks under the id of the whole output.
  const outputs = plan.outputs.map((own, at) => ({ ...own, id: whole.outputs[at]?.id ?? own.id }));
  homes.settle('search', false);
  const keepers = homes.reserve(scratchBytes(whole) / whole.sourceBytes);
  const usesWorkers = homes.isShared || offer.bytesPerSecond === 0;
  // Workers may still be deleting the folder of the previous window, so each has its own.
  const openFolder = (run: RunId) => homes.open(runId(request.sha256, ['trials', run, from]));
  const coordinator = new Coordinator({
    ...parts,
    plan: { ...plan, outputs },
    assemblers: outputs.map((output) => createAssembler(output, blocks, keepers)),
    runner: new TaskRunner(parts.kernels),
    cluster: cluster && usesWorkers ? { ...cluster, run: openFolder(cluster.run) } : undefined,
    holds: homes.holdsTensors,
    keepers,
    pinning: 'tight',
    fragments: homes.fragmentsOf(source),
    onSealed: () => undefined,
  });
  if ((await coordinator.run(drain)).hasExpelled) {
    // No pass may use the blocks of that machine.
    homes.close(true);
    await blocks.release(window);
    blocks.begin(window);
  }
  // Only this machine looks up tokens, so tied embeddings may be made twice.
  const tables = from === 0 ? forward.embedding.lookups.map(({ table }) => table.tensor) : [];
  await blocks.make(whole.tasks.filter(({ tensor }) => tables.includes(tensor.name)));
}

/** An extent counts as stored when its home keeps it. Nothing is durable, so nothing is verified. */
function createAssembler(
  output: PlannedOutput,
  blocks: ScratchBlocks,
  keepers: ReadonlySet<PeerId>,
): OutputAssembler {
  const held = new Set<OutputExtentIndex>();
  const pending: OutputExtentIndex[] = [];
  const assembler = {
    output,
    isLocal: true,
    peer: undefined,
    isSealed: false as boolean,
    bytesPending: 0,
    hasExtent: (extent) => held.has(extent),
    holds: (extent) => held.has(extent),
    storedExtents: () => [...held],
    forget: (extents) => {
      for (const extent of extents) held.delete(extent);
    },
    place: async (extent, { unit, from, content }) => {
      if (content !== undefined) await blocks.write(unit, content);
      else if (!keepers.has(from)) return false;
      held.add(extent);
      pending.push(extent);
      assembler.bytesPending += output.extents[extent]?.bytes ?? 0;
      return true;
    },
    commit: async () => {
      assembler.bytesPending = 0;
      return pending.splice(0).filter((extent) => held.has(extent));
    },
    verify: async () => [],
    seal: async () => {
      assembler.isSealed = true;
      return output.id.toHex();
    },
  } satisfies OutputAssembler;
  return assembler;
}

/** The trial's id stands for its digest. */
function toSource(output: PlannedOutput, blocks: ScratchBlocks, parts: ScratchParts): Source {
  const { file, layout } = output;
  return {
    named: file,
    list: async () => [{ file, bytes: layout.fileBytes }],
    digest: async () => output.id.toHex(),
    read: async (_, offset, into) => {
      // A reader of the header reads beyond its end.
      if (offset < layout.dataStart)
        return into.fill(0).set(layout.header.subarray(offset, offset + into.length));
      let at = 0;
      for (const part of await blocks.locate(output, { offset, bytes: into.length, rows: 0 })) {
        await parts.scratch.read(part.offset, into.subarray(at, at + part.bytes));
        at += part.bytes;
      }
    },
    checkUnchanged: () => parts.source.checkUnchanged(),
    close: async () => undefined,
  };
}
