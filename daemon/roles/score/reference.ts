/**
 * Keeps everything that the files' passes need from the source, which may be closed or deleted meanwhile.
 *
 *   the source's pass ──▶ the input of its output matrix, as sums;  that matrix ──▶ a copy, piece by piece
 */

import { FaultError } from '../../../proto/fault.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { groupSizes } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { type LayerPiece, weightSources } from '../../core/plan/layer-source.ts';
import { OF_SOURCE } from '../../core/score/passes.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import {
  type Fetching,
  openFetching,
  openSums,
  type Prepared,
} from '../measure/prepare-measure.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { copyJob } from '../stream/copy-job.ts';
import type { SourceStream, StreamJob } from '../stream/source-stream.ts';
import { type Known, listsOf, runScoring, type Scored, type Scoring, scoringJob } from './pass.ts';

export interface ScoredSource extends Scored, Known {
  /** Whether all of a repository comes to this machine, and stays. */
  readonly keepSource: boolean;
}

export interface Reference {
  readonly stateOf: (chunk: number) => Promise<Float32Array>;
  /** Reads within one piece of the output matrix. */
  readonly read: Source['read'];
  readonly pathOf: (piece: LayerPiece) => string;
  readonly drop: () => Promise<void>;
}

/** The folder for the pieces of the source's output matrix. */
async function openCopy({ forward, tensors, fileDigests, id }: Prepared, { ports }: Scoring) {
  const pieces = weightSources(forward.head.weights, tensors, fileDigests).flatMap(
    (each) => each.pieces,
  );
  const nameOf = (piece: LayerPiece): string => fragmentKey(ports.sha256, piece);
  const folder = runId(ports.sha256, ['output matrix', id]);
  const copy = await ports.measurements.open(folder);
  const copied = new Set(await copy.list());
  const missing = pieces.filter((piece) => !copied.has(nameOf(piece)));
  return { pieces, missing, nameOf, folder, copy };
}

/** The jobs that store a reference while the source is streamed. @param store of `prepared` */
export async function streamReference(
  { name, source }: { readonly name: string; readonly source: Source },
  prepared: Prepared & Pick<Fetching, 'store'>,
  { steps }: SourceStream,
  scoring: Scoring,
): Promise<StreamJob[]> {
  const { missing, nameOf, copy } = await openCopy(prepared, scoring);
  return [
    await scoringJob([name], { ...prepared, variants: [{ ...prepared, source }] }, scoring),
    copyJob(missing, steps, source, (piece, bytes) => copy.write(nameOf(piece), bytes)),
  ];
}

/** Computes whatever an earlier run has not stored. */
export async function openReference(
  of: ScoredSource,
  prepared: Prepared,
  scoring: Scoring,
): Promise<Reference> {
  const { calibration, ports, context, steps } = scoring;
  const { model } = prepared;
  const { pieces, missing, nameOf, folder, copy } = await openCopy(prepared, scoring);
  let store = await openSums(prepared, ports);
  const isListed = groupSizes(calibration.chunks.length).every((_, group) =>
    store.has(model.layers.length - 1, group),
  );
  await of.use(async (source) => {
    const { stream } = context;
    await stream?.run(
      await streamReference({ ...of, source }, { ...prepared, store }, stream, scoring),
    );
    if (stream || (isListed && missing.length === 0))
      return steps.addEarlier(calibration.chunks.length * model.layers.length);
    const copyFrom = async (read: Source['read']): Promise<void> => {
      for (const piece of pieces) {
        const bytes = new Uint8Array(piece.bytes);
        await read(piece.file, piece.offset, bytes, context.drain);
        await source.checkUnchanged();
        await copy.write(nameOf(piece), bytes);
      }
    };
    const run = (fetching: Fetching): Promise<void> => {
      const variants = [{ ...prepared, source }];
      store = fetching.store;
      return runScoring([of.name], { ...prepared, ...fetching, variants }, scoring);
    };
    const chains = scoring.stage === 'score' ? context.homes.downloads : undefined;
    const needed = [...prepared.weights.flat(), ...prepared.front].flatMap((each) => each.pieces);
    if (chains?.isClosed && needed.every((piece) => chains.has(piece))) {
      // The pass deletes the downloads when it ends.
      for (const piece of pieces) await chains.keep(piece);
      await copyFrom(chains.relay.bind(chains));
      const id = runId(ports.sha256, prepared.fields);
      return await run({ run: id, chains, store, isRunOn: () => false });
    }
    const fetching = await openFetching({ ...of, source }, prepared, ports, context);
    await run(fetching);
    // The copy comes last, when downloaded weights are proven.
    const reader = (fetching.chains && source.remote) ?? source;
    await copyFrom(reader.read.bind(reader));
  }, true);
  return {
    stateOf: listsOf({ store, model }),
    pathOf: (piece) => ports.measurements.path(folder, nameOf(piece)),
    read: async (file, at, into) => {
      const piece = pieces.find(({ file: own, offset, bytes }) => {
        return `${OF_SOURCE}${own}` === file && offset <= at && at + into.length <= offset + bytes;
      });
      assert(piece !== undefined, 'a file needs only the output matrix of its source');
      const bytes = await copy.read(nameOf(piece));
      if (bytes === undefined)
        throw new FaultError(systemFaults.gone, {
          file: ports.measurements.path(folder, nameOf(piece)),
        });
      into.set(bytes.subarray(at - piece.offset).subarray(0, into.length));
    },
    drop: () => copy.drop(),
  };
}
