/**
 * Runs one pass through the source, then passes through the files that have no score yet.
 *
 *   texts ──▶ chunks;  headers of all files, checked ──▶ reference.ts ──▶ compare.ts ──▶ score of each
 */

import { noticeEvent } from '../../../proto/events/notices.ts';
import {
  type CheckedScore,
  checkedScore,
  type HeaderDifference,
} from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import { calibrationRequest } from '../../../proto/requests/requests.ts';
import { offerFiles } from '../../core/checkpoint/gguf-folder.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { findOverflows, overflowDefects } from '../../core/importance/overflow.ts';
import type { Model } from '../../core/models/family.ts';
import { quantizedReference } from '../../core/models/from-gguf/gguf-checkpoint.ts';
import { describeGguf } from '../../core/models/from-gguf/gguf-model.ts';
import { markUnappliedKey } from '../../core/models/from-gguf/unapplied-keys.ts';
import { sourceType } from '../../core/models/row-groups.ts';
import { checkSameModel, companionKind, whyNotScored } from '../../core/score/comparable.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { scoreOf } from '../../core/score/figures.ts';
import type { Source, SourceEntry } from '../../ports/index.ts';
import { checkArrived, storedInGguf } from '../inputs/check-arrived.ts';
import { checkpointOfGguf, type DescribedSource } from '../inputs/describe-source.ts';
import { fingerprint } from '../inputs/fingerprint.ts';
import { type OpenedCalibration, openCalibration } from '../inputs/open-calibration.ts';
import { listGgufFolder, openGguf } from '../inputs/open-gguf.ts';
import type { MeasurePorts } from '../pass/prepare-measure.ts';
import { Progress } from '../shared/progress.ts';
import { findChecked, keepChecked } from '../sums/finished-matrices.ts';
import type { WindowTask } from '../windows/sweep.ts';
import { type ComparedFile, compare, inPasses } from './compare.ts';
import type { FileComparison } from './file-comparison.ts';
import { type ModelInfo, prepareScored, type Scored, type Scoring } from './pass.ts';
import { openReference, referenceTasks, type ScoredSource } from './reference.ts';

export type { Scored } from './pass.ts';

type Context = Scoring['context'];

type Text = Pick<OpenedCalibration, 'calibration' | 'kinds' | 'notices'>;

export interface ScoreOptions {
  readonly source: ScoredSource;
  readonly files: readonly Scored[];
  readonly counted: Scoring['counted'];
  readonly overlapsBuilds?: Scoring['overlapsBuilds'];
  readonly roundsActivations?: true | undefined;
  /** Set for files that this run has not made, whose headers may be wrong too. */
  readonly comparison?: FileComparison;
  /** The default is one of the bundled texts: model-written or human-written. */
  readonly text: Partial<Pick<CalibrationRequest, 'files' | 'chunks' | 'ctx'>> & {
    readonly isHuman?: boolean;
  };
}

export type SourceOptions = Omit<ScoreOptions, 'files'>;

interface CheckedFile extends ComparedFile {
  /** The name of its finished score. */
  readonly id: string;
  readonly earlier: CheckedScore | undefined;
  readonly differences: readonly HeaderDifference[] | undefined;
}

// Bump it when the same numbers give different figures.
const FORMAT = 1;

/**
 * Reports each score when it is known, and resolves with all of them.
 * @throws FaultError if a file cannot be scored, or the run cannot finish; the same options resume it
 */
export async function scoreFiles(
  options: ScoreOptions,
  ports: MeasurePorts,
  context: Context,
): Promise<CheckedScore[]> {
  const { report, drain } = context;
  const { source, files, counted, roundsActivations, comparison } = options;
  const { model } = source.described;
  const { scoring, first, kinds } = await openScoring(options, ports, context, report);
  const { steps, calibration } = scoring;
  const pass = {
    kind: 'comparison',
    ...counted,
    against: first.description,
    roundsActivations,
  } as const;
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
      const known = await readFile(scored.name, parts, open, model, context);
      const prepared = await prepareScored({ ...known, source: open }, scoring, pass, first);
      const id = runId(ports.sha256, ['score', FORMAT, first.id, prepared.id, ...kinds]);
      const differences = await comparison?.compareHeader(known);
      const isUsable = (await comparison?.load(id)) ?? true;
      const earlier = isUsable ? await findStored(id, scoring) : undefined;
      // A vocabulary for each file would take much memory.
      const described = { ...known.described, model: { ...known.described.model, general: [] } };
      checked.push({ scored, described, prepared, id, earlier, differences });
    }, false);
  }
  const open = checked.filter(({ earlier }) => earlier === undefined);
  const passed = [first, ...open.map(({ prepared }) => prepared)];
  const layers = passed.reduce((sum, { model }) => sum + model.layers.length, 0);
  if (open.length > 0) steps.begin('score', layers * calibration.chunks.length);
  const scores = new Scores(checked, quantizedReference(model), report, comparison);
  if (open.length > 0) {
    const reference = await openReference(source, first, scoring);
    for (const together of inPasses(open)) {
      await compare(together, reference, scoring, async (file, all, peaks) => {
        const chunks = all.map((numbers, chunk) => ({ kind: kinds[chunk] ?? '', numbers }));
        const { tensors } = file.described.model;
        const types = tensors.map((tensor) => [tensor.name, sourceType(tensor)] as const);
        const score = { ...scoreOf(chunks), overflows: findOverflows(types, peaks) };
        await keepChecked(file.id, new TextEncoder().encode(JSON.stringify(score)), ports);
        await comparison?.store(file.id, chunks);
        scores.add(file, score);
      });
    }
    await reference.drop();
  }
  for (const each of [first, ...checked.map(({ prepared }) => prepared)]) await each.files.drop();
  return scores.inOrder;
}

/** Lets the source's pass join an earlier sweep. `scoreFiles` with the same options finds its results. */
export async function referenceAhead(
  options: SourceOptions,
  ports: MeasurePorts,
  context: Context,
): Promise<WindowTask[]> {
  const { scoring, first } = await openScoring(options, ports, context, () => undefined);
  const { name, use } = options.source;
  return await use((source) => referenceTasks({ name, source }, first, scoring), false);
}

/** Reads the text, and prepares the source's pass. @param report gets the text's notices, and the progress of all passes */
async function openScoring(
  { source, text, counted, overlapsBuilds }: SourceOptions,
  ports: MeasurePorts,
  context: Context,
  report: Context['report'],
) {
  const { model } = source.described;
  const { calibration, kinds, notices } = await openText(text, model, ports, context.drain);
  for (const notice of notices) report(noticeEvent(notice));
  const steps = new Progress(ports.clock, report);
  const shared = { counted, overlapsBuilds, calibration, ports, steps, context };
  const scoring: Scoring = { stage: 'score', ...shared };
  const pass = { kind: 'reference', ...counted } as const;
  const prepare = (open: Source) => prepareScored({ ...source, source: open }, scoring, pass);
  return { scoring, first: await source.use(prepare, false), kinds };
}

/** A score that was not checked for overflow is computed again, since a card must not recommend such a file. */
async function findStored(id: string, { ports }: Scoring): Promise<CheckedScore | undefined> {
  const found = await findChecked(id, ports);
  const score = found && checkedScore.parse(JSON.parse(new TextDecoder().decode(found.bytes)));
  return score?.overflows !== undefined ? score : undefined;
}

/** Reports the scores in the order of the files, each as soon as those before it are known. */
class Scores {
  readonly #files: readonly CheckedFile[];
  readonly #reference: 'Q8_0' | undefined;
  readonly #report: Context['report'];
  readonly #comparison: FileComparison | undefined;
  readonly inOrder: CheckedScore[] = [];

  constructor(
    files: readonly CheckedFile[],
    reference: 'Q8_0' | undefined,
    report: Context['report'],
    comparison: FileComparison | undefined,
  ) {
    this.#comparison = comparison;
    this.#files = files;
    this.#reference = reference;
    this.#report = report;
    this.#addEarlier();
  }

  add(file: CheckedFile, score: CheckedScore): void {
    // Trials are no files of the user's.
    if (file.scored.build === undefined) this.#reportScore(file, score);
    this.inOrder.push(score);
    this.#addEarlier();
  }

  #reportScore({ scored, described, id, differences }: CheckedFile, score: CheckedScore): void {
    const bytes = described.files.reduce((sum, each) => sum + each.bytes, 0);
    const { overflows, ...figures } = score;
    const found = overflows?.length ? { overflows } : {};
    const against = this.#reference && { reference: this.#reference };
    const file = scored.name;
    this.#report({ type: 'score', file, bytes, ...figures, ...found, ...against, differences });
    this.#comparison?.add({ id, file, bytes, differences: differences ?? [] }, score);
    for (const overflow of overflowDefects(file, overflows ?? []))
      this.#report(noticeEvent(overflow));
  }

  #addEarlier(): void {
    const next = this.#files[this.inOrder.length];
    if (next?.earlier !== undefined) this.add(next, next.earlier);
  }
}

export async function openText(
  text: ScoreOptions['text'],
  model: Model,
  ports: MeasurePorts,
  drain: AbortSignal,
): Promise<Text> {
  const { isHuman, ...options } = text;
  const own = {
    files: [
      {
        path: `${ports.textDirectory}/${isHuman ? 'human' : 'evaluation'}.jsonl`,
        given: 'default',
        blended: true,
      },
    ],
  };
  const request = { ...options, recognize: true, ...(!text.files?.length && own) };
  return await openCalibration(calibrationRequest.parse(request), model, ports, drain);
}

/** The parts of one output in a directory, whose digests are known. */
export function sealedSource(
  parts: readonly (SourceEntry & { readonly sha256: string })[],
  outDir: string,
  { openFile }: Pick<MeasurePorts, 'openFile'>,
): Source {
  const path = (file: string): string => `${outDir}/${file}`;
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
export async function readModelInfo(
  file: string,
  source: Source,
  { whole: model, files, checkpoint }: Pick<DescribedSource, 'whole' | 'files' | 'checkpoint'>,
  { progress, drain }: Pick<Context, 'progress' | 'drain'>,
): Promise<ModelInfo> {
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
    const offer = offerFiles(await listGgufFolder(source, file));
    throw new FaultError(scoreFaults.unscorable, { file, why: 'it is not a GGUF', ...offer });
  }
  return await openGguf(source, source.named, drain);
}

async function readFile(
  file: string,
  parts: readonly GgufPart[],
  source: Source,
  of: Model,
  context: Context,
): Promise<ModelInfo> {
  const described = describeGguf(parts);
  // A run's own output has such a key only if its user has set it, and the file is right then.
  const isGiven = source.isAt !== undefined || source.remote !== undefined;
  const whole = isGiven ? markUnappliedKey(described) : described;
  checkSameModel(file, whole, of);
  // An incomplete download would look like a bad file.
  if (source.isAt !== undefined) await checkArrived(source, storedInGguf(parts), context.drain);
  const files = parts.map((part) => ({ file: part.file, bytes: part.gguf.fileBytes }));
  return await readModelInfo(file, source, { whole, files }, context);
}
