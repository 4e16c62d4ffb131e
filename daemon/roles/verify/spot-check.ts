/**
 * Recomputes a sample of a release's blocks from the source, and compares them.
 *
 *   Plan + seed ──▶ some extents of some outputs ──▶ TaskRunner ──▶ bytes of the release ──▶ findings
 */

import type { SpotReport } from '../../../proto/events/verify.ts';
import { rowBytes } from '../../core/gguf/block-types.ts';
import type { PlacedTensor } from '../../core/gguf/layout.ts';
import type { TaskExtentIndex } from '../../core/plan/extent-list.ts';
import type { Placement, Plan, Task } from '../../core/plan/plan.ts';
import { ATTESTATIONS_FILE } from '../../core/release/attestations.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type Finding, faulty } from '../../core/release/findings.ts';
import { drawDistinct } from '../../core/release/verify/seeded-random.ts';
import type { Kernels, Source } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { type MadeExtent, TaskRunner } from '../quantize/task-runner.ts';
import { asFinding, withFile } from '../release/release-documents.ts';
import type { GramCache } from '../shared/gram-cache.ts';
import type { Progress } from '../shared/progress.ts';
import type { Attested } from './verify-attestations.ts';

interface SpotParts {
  readonly plan: Plan;
  readonly source: Source;
  readonly folder: ReleaseFolder;
  readonly kernels: Kernels;
  /** By file: the tensors of each output with a valid header; others are left out. */
  readonly tensors: ReadonlyMap<string, readonly PlacedTensor[]>;
  /** By unit: what machines have signed. */
  readonly attested: Attested;
  readonly progress: Progress;
  /** Without them, the extents that were refined with them are left out. */
  readonly moments?: GramCache;
}

/** A task, and the extents of it that are recomputed. */
interface Spot {
  readonly task: Task;
  /** By index in the task: the outputs that are compared. */
  readonly extents: ReadonlyMap<TaskExtentIndex, readonly Placement[]>;
}

export async function spotCheck(
  { count, seed }: { readonly count: number; readonly seed: number },
  parts: SpotParts,
  signal: AbortSignal,
): Promise<{ readonly report: SpotReport; readonly findings: readonly Finding[] }> {
  const spots = chooseSpots(parts, count, seed);
  const { progress, kernels, source } = parts;
  const sourceBytes = spots.reduce((sum, { task }) => sum + task.group.sourceBytes, 0);
  progress.begin('spot', sourceBytes);
  const producer = new TaskRunner(kernels);
  const findings: Finding[] = [];
  let bytes = 0;
  let groups = 0;
  const waiting = spots.values();
  const work = async (): Promise<void> => {
    for (const { task, extents } of waiting) {
      const check = (filled: Task) =>
        producer.run(filled, [...extents.keys()], source, signal, async (made) => {
          for (const extent of made) {
            const places = extents.get(extent.extent) ?? [];
            findings.push(...compareAttested(extent, task, parts));
            for (const place of places)
              findings.push(...(await compare(extent, task, place, parts)));
            bytes += extent.bytes.length * places.length;
            groups += places.length;
          }
        });
      await (parts.moments?.use(task, check) ?? check(task));
      progress.add(task.group.sourceBytes);
    }
  };
  await Promise.all(Array.from({ length: kernels.info.threads }, work));
  await source.checkUnchanged();
  return { report: { groups, bytes, seed }, findings };
}

/** Row groups of outputs, chosen uniformly; a task for several outputs is made once. */
function chooseSpots({ plan, tensors, moments }: SpotParts, count: number, seed: number): Spot[] {
  const measured = plan.tasks.filter((task) => task.moments !== undefined);
  const refined = measured.flatMap(({ extents }) => extents.filter((each) => each.isRefined));
  const leftOut = new Set(moments === undefined ? refined.map(({ unit }) => unit) : []);
  const all = plan.outputs.flatMap(({ file, extents }, output) =>
    extents.flatMap(({ task, unit }, extent) => {
      return tensors.has(file) && !leftOut.has(unit) ? { output, extent, task } : [];
    }),
  );
  const spots = new Map<number, Map<TaskExtentIndex, Placement[]>>();
  for (const index of drawDistinct(count, all.length, seed)) {
    const spot = all[index];
    if (spot === undefined) continue;
    const { output, extent, task } = spot;
    const made = plan.tasks[task]?.extents.findIndex(({ placements }) =>
      placements.some((place) => place.output === output && place.extent === extent),
    );
    if (made === undefined || made === -1) continue;
    const extents = spots.get(task) ?? new Map<TaskExtentIndex, Placement[]>();
    extents.set(made, [...(extents.get(made) ?? []), { output, extent }]);
    spots.set(task, extents);
  }
  return [...spots].flatMap(([index, extents]) => {
    const task = plan.tasks[index];
    return task === undefined ? [] : [{ task, extents }];
  });
}

/** Whoever has signed the unit must have signed these bytes. */
function compareAttested(
  made: MadeExtent,
  { tensor, extents }: Task,
  { attested }: SpotParts,
): Finding[] {
  const signed = attested.get(extents[made.extent]?.unit ?? '');
  const digest = made.digest.toHex();
  if (signed === undefined || signed.digest === digest) return [];
  const why = `${signed.peer} signed ${signed.digest}, not ${digest}`;
  return [
    faulty(releaseFaults.otherAttested, { file: ATTESTATIONS_FILE, tensor: tensor.name, why }),
  ];
}

async function compare(
  made: MadeExtent,
  task: Task,
  { output }: Placement,
  { plan, folder, tensors }: SpotParts,
): Promise<Finding[]> {
  const file = plan.outputs[output]?.file ?? '';
  const type = task.extents[made.extent]?.type;
  const tensor = tensors.get(file)?.find(({ name }) => name === task.tensor.name);
  if (type === undefined || tensor === undefined) return [];
  const offset = tensor.offset + task.group.rowStart * rowBytes(type, task.columns);
  const found = new Uint8Array(made.bytes.length);
  const failures: Finding[] = [];
  await asFinding(failures, () => withFile(folder, file, (opened) => opened.read(offset, found)));
  if (failures.length > 0) return failures;
  const first = found.findIndex((byte, index) => byte !== made.bytes[index]);
  if (first < 0) return [];
  const row = task.group.rowStart + Math.floor(first / rowBytes(type, task.columns));
  const why = `${type} of rows ${task.group.rowStart} to ${task.group.rowStart + task.group.rows - 1}`;
  const place = { file, tensor: tensor.name, row, byte: offset + first };
  return [faulty(releaseFaults.otherBlocks, { ...place, why })];
}
