/**
 * Runs one pass through the source, then one through each file that has no score yet.
 *
 *   texts ──▶ chunks;  headers of all files, checked ──▶ reference.ts ──▶ pass.ts ──▶ FileScore of each
 */

import { type FileScore, fileScore } from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import { calibrationRequest } from '../../../proto/requests/requests.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import { runId } from '../../core/ids/unit-id.ts';
import type { Model } from '../../core/models/family.ts';
import { describeGguf } from '../../core/models/from-gguf/gguf-model.ts';
import type { LayerPiece } from '../../core/plan/layer-source.ts';
import { checkSameModel, companionKind, whyNotScored } from '../../core/score/comparable.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { type ComparedChunk, scoreOf } from '../../core/score/figures.ts';
import { OF_SOURCE } from '../../core/score/passes.ts';
import type { Source, SourceEntry, WeightPiece } from '../../ports/index.ts';
import { checkArrived, storedInGguf } from '../inputs/check-arrived.ts';
import { checkpointOfGguf, type DescribedSource } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { type OpenedCalibration, openCalibration } from '../inputs/open-calibration.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import { findChecked, keepChecked } from '../measure/finished-matrices.ts';
import type { MeasureContext, MeasurePorts, Prepared } from '../measure/prepare-measure.ts';
import { SumsStore } from '../measure/sums-store.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import { Progress } from '../shared/progress.ts';
import { type Known, listsOf, prepareScored, runPass, type Scored, type Scoring } from './pass.ts';
import { openReference, type Reference, type ScoredSource } from './reference.ts';

export type { Scored } from './pass.ts';

type Context = Omit<MeasureContext, 'resumes'>;

type Text = Pick<OpenedCalibration, 'calibration' | 'kinds' | 'notices'>;

interface ScoreOptions {
  readonly source: ScoredSource;
  readonly files: readonly Scored[];
  readonly isQuick?: Scoring['isQuick'];
  /** Without files, the text that comes with quantd for it. */
  readonly text: Partial<Pick<CalibrationRequest, 'files' | 'chunks' | 'ctx' | 'mixed'>> | Text;
}

interface CheckedFile {
  readonly scored: Scored;
  readonly described: Known['described'];
  readonly prepared: Prepared;
  /** The name of its finished score. */
  readonly id: string;
  readonly earlier: FileScore | undefined;
}

// Bump it when the same numbers give different figures.
const FORMAT = 1;

/**
 * Reports each score when it is known, and resolves with all of them.
 * @throws FaultError if a file cannot be scored, or the run cannot finish; the same options resume it
 */
export async function scoreFiles(
  { source, files, text, isQuick }: ScoreOptions,
  ports: MeasurePorts,
  context: Context,
): Promise<FileScore[]> {
  const { report, drain } = context;
  const { calibration, kinds, notices } = await openText(
    text,
    source.described.model,
    ports,
    drain,
  );
  for (const notice of notices) report({ type: 'notice', text: notice });
  const steps = new Progress(ports.clock, report);
  const scoring = { calibration, isQuick, ports, steps, context: { ...context, resumes: false } };
  const first = await source.use(
    (open) => prepareScored({ ...source, source: open }, scoring),
    false,
  );
  const checked: CheckedFile[] = [];
  const splitFiles = new Set<string>();
  for (const scored of files) {
    await scored.use(async (open) => {
      const parts = await readParts(scored.name, open, drain);
      // A pattern such as DIR/*.gguf names companions too, and every part of a split file.
      const kind = companionKind(parts);
      const isLastChance = checked.length === 0 && scored === files.at(-1);
      if (kind !== undefined && !isLastChance) {
        report({ type: 'notice', text: `skipping ${scored.name}: it is ${kind}` });
        return;
      }
      const whole = scored.name.replace(/-\d{5}(?=-of-\d{5}\.gguf)/, '');
      if (parts.length > 1 && splitFiles.has(whole)) return;
      splitFiles.add(whole);
      const known = await readFile(scored.name, parts, open, source.described.model, context);
      const prepared = await prepareScored({ ...known, source: open }, scoring, {
        against: first.description,
      });
      const id = runId(ports.sha256, ['score', FORMAT, first.id, prepared.id, ...kinds]);
      const found = await findChecked(id, ports);
      const earlier = found && fileScore.parse(JSON.parse(new TextDecoder().decode(found.bytes)));
      // A vocabulary for each file would take much memory.
      const described = { ...known.described, model: { ...known.described.model, general: [] } };
      checked.push({ scored, described, prepared, id, earlier });
    }, false);
  }
  const passes = checked.flatMap(({ prepared, earlier }) => (earlier ? [] : [prepared]));
  const layers = [first, ...passes].reduce((sum, { model }) => sum + model.layers.length, 0);
  if (passes.length > 0) steps.begin('score', layers * calibration.chunks.length);
  let reference: Reference | undefined;
  const scores: FileScore[] = [];
  for (const file of checked) {
    let score = file.earlier;
    if (score === undefined) {
      reference ??= await openReference(source, first, scoring);
      score = scoreOf(await compare(file, reference, kinds, scoring));
      await keepChecked(file.id, new TextEncoder().encode(JSON.stringify(score)), ports);
    }
    const bytes = file.described.files.reduce((sum, each) => sum + each.bytes, 0);
    report({ type: 'score', file: file.scored.name, bytes, ...score });
    scores.push(score);
  }
  await reference?.drop();
  for (const pass of [first, ...checked.map(({ prepared }) => prepared)]) await pass.files.drop();
  return scores;
}

async function openText(
  text: ScoreOptions['text'],
  model: Model,
  ports: MeasurePorts,
  drain: AbortSignal,
): Promise<Text> {
  if ('calibration' in text) return text;
  const own = {
    files: [{ path: `${ports.textDirectory}/evaluation.jsonl`, given: 'default' }],
    mixed: true,
  };
  const request = { ...text, recognize: true, ...(!text.files?.length && own) };
  return await openCalibration(calibrationRequest.parse(request), model, ports, drain);
}

/** The parts of one output in a directory, whose digests are known. */
export function sealedSource(
  parts: readonly (SourceEntry & { readonly sha256: string })[],
  place: string,
  { openFile }: Pick<MeasurePorts, 'openFile'>,
): Source {
  const path = (file: string): string => `${place}/${file}`;
  return {
    named: parts[0]?.file,
    path,
    list: async () => parts,
    digest: async (file) => parts.find((part) => part.file === file)?.sha256 ?? '',
    read: async (file, offset, into) => {
      const here = await openFile(path(file));
      await here.read(offset, into).finally(() => here.close());
    },
    checkUnchanged: async () => undefined,
    close: async () => undefined,
  };
}

/** @throws FaultError QD-5311 */
export async function knownOf(
  file: string,
  source: Source,
  { whole: model, files, checkpoint }: Pick<DescribedSource, 'whole' | 'files' | 'checkpoint'>,
  { progress, drain }: Context,
): Promise<Known> {
  const why = whyNotScored(model);
  if (why !== undefined) throw new FaultError(scoreFaults.unscorable, { file, why });
  return {
    described: { model, files },
    checkpoint: checkpoint ?? (await checkpointOfGguf(model, files, source, drain))(),
    fileDigests: await fingerprint(source, model, files, progress, drain),
  };
}

async function readParts(
  file: string,
  source: Source,
  drain: AbortSignal,
): Promise<readonly GgufPart[]> {
  if (source.named === undefined) {
    throw new FaultError(scoreFaults.unscorable, { file, why: 'it is not a GGUF' });
  }
  return await openGguf(source, source.named, drain);
}

async function readFile(
  file: string,
  parts: readonly GgufPart[],
  source: Source,
  of: Model,
  context: Context,
): Promise<Known> {
  const whole = describeGguf(parts);
  checkSameModel(file, whole, of);
  // An incomplete download would look like a bad file.
  if (source.isAt !== undefined) await checkArrived(source, storedInGguf(parts), context.drain);
  const files = parts.map((part) => ({ file: part.file, bytes: part.gguf.fileBytes }));
  return await knownOf(file, source, { whole, files }, context);
}

async function compare(
  { scored, described, prepared }: CheckedFile,
  reference: Reference,
  kinds: readonly string[],
  scoring: Scoring,
): Promise<ComparedChunk[]> {
  const { calibration, ports, context } = scoring;
  const run = runId(ports.sha256, prepared.fields);
  const store = await SumsStore.open(prepared.files, prepared.model.statistics, ports.sha256);
  await scored.use(async (own) => {
    await fetchSource(own, described, context.progress, context.drain);
    const read: Source['read'] = (file, ...part) =>
      (file.startsWith(OF_SOURCE) ? reference : own).read(file, ...part);
    const copies = new Map<string, Promise<void>>();
    const copy = async (key: string, piece: LayerPiece): Promise<void> => {
      const bytes = new Uint8Array(piece.bytes);
      await own.read(piece.file, piece.offset, bytes, context.drain);
      await ports.store.put(run, key, bytes);
    };
    const place = async (piece: LayerPiece): Promise<WeightPiece> => {
      const { file, offset, rows } = piece;
      if (file.startsWith(OF_SOURCE)) return { path: reference.pathOf(piece), offset: 0, rows };
      if (own.path !== undefined) return { path: own.path(file), offset, rows };
      // The file is on another machine: this one stores what its own layers need.
      const key = fragmentKey(ports.sha256, piece);
      if (!copies.has(key)) copies.set(key, copy(key, piece));
      await copies.get(key);
      return { path: ports.store.path(run, key), offset: 0, rows };
    };
    const pass = { ...prepared, run, store, place, source: { read }, reference: reference.stateOf };
    await runPass(scored.name, { ...pass, chains: undefined, isRunOn: () => false }, scoring);
    await own.checkUnchanged();
  }, true);
  const listOf = listsOf({ store, model: prepared.model });
  const chunks: ComparedChunk[] = [];
  for (const chunk of calibration.chunks.keys()) {
    chunks.push({ kind: kinds[chunk] ?? '', numbers: await listOf(chunk) });
  }
  return chunks;
}
