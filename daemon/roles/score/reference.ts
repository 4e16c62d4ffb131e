/**
 * Keeps everything that the files' passes need from the source, which may be closed or deleted meanwhile.
 *
 *   the source's pass ──▶ the input of its output matrix, as sums;  that matrix ──▶ a copy, unless the source is local
 */

import { FaultError } from '../../../proto/fault.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { type LayerPiece, weightSources } from '../../core/plan/layer-source.ts';
import { ALL_LAYERS } from '../../core/run/windows.ts';
import { OF_SOURCE } from '../../core/score/passes.ts';
import type { Source } from '../../ports/index.ts';
import type { MappedPiece } from '../../ports/weight-piece.ts';
import { assert } from '../../util/assert.ts';
import { type Fetching, openFetching, openSums, type Prepared } from '../pass/prepare-measure.ts';
import type { FileChains } from '../proof/file-chains.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { mapPiece } from '../shared/mapped-weights.ts';
import { copyRanges } from '../windows/copy-ranges.ts';
import { runTask, runTasks, type WindowTask } from '../windows/sweep.ts';
import {
  createScoringTask,
  isListed,
  listsOf,
  type ModelInfo,
  type NamedSource,
  openSourcePass,
  type Scored,
  type Scoring,
} from './pass.ts';

export interface ScoredSource extends Scored, ModelInfo {
  /** Whether all of a repository comes to this machine, and stays. */
  readonly keepSource: boolean;
  /** The weights that machines have downloaded for an earlier stage. */
  readonly downloads?: FileChains | undefined;
}

export interface Reference {
  readonly stateOf: (chunk: number) => Promise<Float32Array>;
  /** Reads within one piece of the output matrix. */
  readonly read: Source['read'];
  readonly locate: (piece: LayerPiece) => MappedPiece;
  readonly drop: () => Promise<void>;
}

/** A local source stays open, and its files stay where they are. */
function needsNoCopy({ path, remote, merged }: Source, { copiesHead }: Scoring): boolean {
  return path !== undefined && remote === undefined && merged === undefined && !copiesHead;
}

/** The folder for the pieces of the source's output matrix. */
async function openCopy(source: Source, prepared: Prepared, scoring: Scoring) {
  const { ports } = scoring;
  const { forward, tensors, fileDigests, id } = prepared;
  const weights = needsNoCopy(source, scoring)
    ? []
    : weightSources(forward.head.weights, tensors, fileDigests);
  const pieces = weights.flatMap((each) => each.pieces);
  const nameOf = (piece: LayerPiece): string => fragmentKey(ports.sha256, piece);
  const folder = runId(ports.sha256, ['output matrix', id]);
  const copy = await ports.measurements.open(folder);
  const copied = new Set(await copy.list());
  const missing = pieces.filter((piece) => !copied.has(nameOf(piece)));
  return { pieces, missing, nameOf, folder, copy };
}

/** The tasks that store a reference while the source is swept for something else. */
export async function referenceTasks(
  of: NamedSource,
  prepared: Prepared,
  scoring: Scoring,
): Promise<WindowTask[]> {
  const { missing, nameOf, copy } = await openCopy(of.source, prepared, scoring);
  const keep = (piece: LayerPiece, bytes: Uint8Array) => copy.write(nameOf(piece), bytes);
  return [
    await createScoringTask(await openSourcePass(of, prepared, scoring), scoring),
    copyRanges(missing, scoring.context.windows.all, of.source, keep),
  ];
}

/** Runs the source's pass and copies its output matrix. Workers may download their own layers for it. */
async function storeReference(
  of: ScoredSource & NamedSource,
  prepared: Prepared,
  scoring: Scoring,
): Promise<void> {
  const [{ source }, { calibration, ports, context, steps }] = [of, scoring];
  const { pieces, missing, nameOf, copy } = await openCopy(source, prepared, scoring);
  const pass = await openSourcePass(of, prepared, scoring);
  if (missing.length === 0 && isListed({ ...pass, calibration }))
    return steps.addEarlier(calibration.chunks.length * prepared.model.layers.length);
  const copyFrom = async (chains: FileChains | undefined): Promise<void> => {
    // If no layer reads the output matrix, the chains have no digest of it, so it is downloaded twice and compared.
    const reader = (chains && source.remote) ?? source;
    for (const piece of pieces) {
      const bytes = new Uint8Array(piece.bytes);
      if (chains?.isProven(piece)) await chains.readProven(piece, bytes, context.drain);
      else await reader.read(piece.file, piece.offset, bytes, context.drain);
      await copy.write(nameOf(piece), bytes);
    }
  };
  // Even with all results stored, the pass has to prove or delete the downloads.
  const run = async (fetching: Partial<Fetching>): Promise<void> =>
    await runTask(await createScoringTask({ ...pass, ...fetching }, scoring), {
      window: ALL_LAYERS,
      homes: context.homes,
    });
  const chains = of.downloads;
  const needed = [...prepared.weights.flat(), ...prepared.embedding].flatMap((each) => each.pieces);
  if (chains?.isClosed && needed.every((piece) => chains.has(piece))) {
    // The pass deletes the downloads when it ends.
    for (const piece of pieces.filter((each) => chains.has(each))) await chains.keep(piece);
    await copyFrom(chains);
    return await run({ chains });
  }
  const fetching = await openFetching(of, prepared, ports, context);
  await run(fetching);
  // The copy comes last, when downloaded weights are proven.
  await copyFrom(fetching.chains);
}

/** Computes whatever an earlier run or sweep has not stored. */
export async function openReference(
  of: ScoredSource,
  prepared: Prepared,
  scoring: Scoring,
): Promise<Reference> {
  const { ports, context } = scoring;
  const head = await of.use(async (source) => {
    const { all, sharesSweeps } = context.windows;
    const tasks = sharesSweeps ? await referenceTasks({ ...of, source }, prepared, scoring) : [];
    const hasWork = tasks.some((task) => all.some((window) => task.needs(window)));
    if (sharesSweeps) await runTasks(context, tasks);
    if (!hasWork) await storeReference({ ...of, source }, prepared, scoring);
    return await openHead(source, prepared, scoring);
  }, true);
  const store = await openSums(prepared, ports);
  return { ...head, stateOf: listsOf({ store, model: prepared.model }) };
}

async function openHead(
  source: Source,
  prepared: Prepared,
  scoring: Scoring,
): Promise<Omit<Reference, 'stateOf'>> {
  const { ports } = scoring;
  const { pieces, nameOf, folder, copy } = await openCopy(source, prepared, scoring);
  const drop = (): Promise<void> => copy.drop();
  if (needsNoCopy(source, scoring)) {
    const inSource = (file: string): string => file.slice(OF_SOURCE.length);
    const locate = (piece: LayerPiece): MappedPiece => {
      const mapped = mapPiece(source, { ...piece, file: inSource(piece.file) });
      assert(mapped !== undefined, 'a local source has paths');
      return mapped;
    };
    return { locate, read: (file, ...part) => source.read(inSource(file), ...part), drop };
  }
  return {
    locate: (piece) => ({
      path: ports.measurements.path(folder, nameOf(piece)),
      offset: 0,
      rows: piece.rows,
    }),
    read: async (file, at, into) => {
      const piece = pieces.find(({ file: own, offset, bytes }) => {
        return `${OF_SOURCE}${own}` === file && offset <= at && at + into.length <= offset + bytes;
      });
      assert(piece !== undefined, 'a file needs only the output matrix of its source');
      const path = ports.measurements.path(folder, nameOf(piece));
      const stored = await ports.openFile(path).catch((cause: unknown) => {
        throw new FaultError(systemFaults.gone, { file: path }, { cause });
      });
      await stored.read(at - piece.offset, into).finally(() => stored.close());
    },
    drop,
  };
}
