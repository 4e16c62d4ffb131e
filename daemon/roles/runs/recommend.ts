/** Ends a run of `--best`, `--vram` or an embedder with the file to use, its score, and the command that runs it. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { CheckedScore, Recommendation } from '../../../proto/events/score.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import {
  isMemoryLimit,
  type MixSize,
  type QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import { adviceOn, noGainWarning } from '../../core/advice/best-file.ts';
import { perplexityCommands, SOURCE_PLACEHOLDER } from '../../core/advice/perplexity-commands.ts';
import { quantizeArguments } from '../../core/advice/quantize-arguments.ts';
import { adviseTuning } from '../../core/advice/tune-advice.ts';
import { findOverflows, mergeOverflows } from '../../core/importance/overflow.ts';
import { shortIds } from '../../core/plan/kept-blocks.ts';
import { isCompanion, mmprojFile } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { BEST_SUFFIX, ESTIMATED_SUFFIX } from '../../core/recipe/ftypes.ts';
import { mustCompare } from '../../core/run/run-spec.ts';
import { comparesPlainTypes } from '../../core/run/strategy.ts';
import { type Scored, sealedSource } from '../score/score-files.ts';
import type { PassInputs } from './open-run.ts';
import { scoreRunFiles } from './score-stage.ts';
import type { RunResult } from './seal.ts';
import { type PlainScore, planTrials, type Scores, withTrials } from './search/trial-files.ts';

const NO_SCORES: Scores = { outputs: new Map() };

/** The run ends without scores if its files are on other machines, or if the model cannot be scored. */
export async function scoreOutputs(run: PassInputs, result: RunResult): Promise<Scores> {
  const { blocks, files } = result;
  const { spec, ports, report } = run;
  if (!willScore(run, result)) return NO_SCORES;
  const scored = groupParts(run, blocks.outputs).map(({ file: name, parts }): Scored => {
    const entries = parts.map(({ file, layout }) => {
      return { file, bytes: layout.fileBytes, sha256: files.sealed.get(file) ?? '' };
    });
    const outputIds = shortIds(
      blocks.plan,
      entries.map(({ file }) => file),
    );
    return { name, outputIds, use: (work) => work(sealedSource(entries, spec.outDir, ports)) };
  });
  try {
    return await scoreWithPlainTypes(run, scored, result);
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
    const { what, why } = error.toMessage();
    report({ type: 'notice', text: `no score: ${[what, why].filter(Boolean).join(': ')}` });
    return NO_SCORES;
  }
}

/** Also scores the plain types that these files are compared with. */
export async function scoreWithPlainTypes(
  run: PassInputs,
  files: readonly Scored[],
  result: RunResult,
): Promise<Scores> {
  const { spec, strategy } = run;
  const { importance } = result.imatrix;
  const scoreWith = (trials: readonly Scored[]) =>
    scoreRunFiles(run, [...files, ...trials], result.files.downloads);
  const byFile = (scores: readonly CheckedScore[]) =>
    new Map(files.map(({ name }, at) => [name, scores[at]]));
  const wanted = result.blocks.outputs
    .filter(({ file }) => files.some(({ name }) => name === file))
    .flatMap(({ name }) => spec.plainTypes.get(name) ?? []);
  const plain = [...new Map(wanted.map((one) => [one.name, one])).values()];
  if (plain.length === 0 || !comparesPlainTypes(spec, strategy) || importance === undefined)
    return { outputs: byFile(await scoreWith([])) };
  if (!mustCompare(spec) && run.windows.hasLostWeights?.()) {
    run.report({
      type: 'notice',
      text: 'not comparing with the plain type, which would take another download',
    });
    return { outputs: byFile(await scoreWith([])) };
  }
  const trials = planTrials(run, plain, importance, await run.digests());
  const scores = await withTrials(run, trials, scoreWith);
  const plainTypes = plain.flatMap(({ name }, at) => {
    const [score, output] = [scores[files.length + at], trials.plan.outputs[at]];
    return score && output ? { name, bytes: output.layout.fileBytes, kld: score.all.kld } : [];
  });
  const byName = new Map(plain.map(({ name }, at) => [name, scores[files.length + at]]));
  return { outputs: byFile(scores), plainTypes, trials: byName };
}

/** @param sizes of the command, before `--best` was expanded */
export function recommend(
  run: PassInputs,
  result: RunResult,
  scores: Scores = NO_SCORES,
  sizes: readonly MixSize[] = [],
): void {
  const { spec, described, report } = run;
  const files = describeFiles(run, result, scores);
  const made = files.flatMap(({ name, bytes, score }) =>
    score ? { name, bytes, kld: score.all.kld } : [],
  );
  const plainOf = (mix: string): PlainScore | undefined => {
    const type = spec.plainTypes.get(mix)?.name ?? mix.replace(BEST_SUFFIX, '');
    const known = [...(scores.plainTypes ?? []), ...made];
    return type === mix ? undefined : known.find(({ name }) => name === type);
  };
  const beaten: string[] = [];
  for (const { name, path, score } of files) {
    const [kld, plain] = [score?.all.kld, plainOf(name)];
    if (kld === undefined || plain === undefined || plain.kld.value > kld.value) continue;
    const isWritten = made.some((file) => file.name === plain.name);
    if (isWritten) beaten.push(path);
    report({ type: 'notice', text: noGainWarning({ name, kld }, plain, isWritten) });
  }
  const advice = chooseFile(run, result, files, sizes);
  if (advice === undefined) return;
  // A tuned file is no part of a release, and is made from a file on this machine.
  const canTune = !spec.isRelease && result.files.left.outputs.length === 0;
  const tune = canTune ? adviseTuning(files, described.model, spec.request) : undefined;
  const plain = plainOf(advice.name);
  const isNoBetter = plain && advice.kld && plain.kld.value <= advice.kld.value;
  const plainArgs = isNoBetter && !spec.isRelease ? plainArguments(run, plain.name) : undefined;
  report({
    type: 'recommendation',
    ...advice,
    plain,
    plainArgs,
    tune,
    beaten: beaten.length > 0 ? beaten : undefined,
  });
}

/** Says which files have their types from a table and no score, and how llama.cpp can score them. */
export function reportUnmeasured(run: PassInputs, result: RunResult): void {
  const { spec, source, described, report } = run;
  const files = groupParts(run, result.blocks.outputs).filter(({ name }) =>
    name.endsWith(ESTIMATED_SUFFIX),
  );
  if (files.length === 0 || (spec.passes.score && willScore(run, result))) return;
  const isLocalGguf = described.checkpoint === undefined && source.remote === undefined;
  const commands = perplexityCommands(
    isLocalGguf ? shellWord(spec.request.source) : SOURCE_PLACEHOLDER,
    files.map(({ file }) => shellWord(outputPath(run, result, file))),
  );
  report({ type: 'unmeasured', names: files.map(({ name }) => name), commands });
}

function plainArguments({ spec: { request } }: PassInputs, type: string): string[] | undefined {
  if (request.kind !== 'quantize') return undefined;
  const own = request.calibration?.files.map(({ path }) => path) ?? [];
  const texts = (own.length > 0 ? own : ['default']).flatMap((text) => ['--calibration', text]);
  const { like } = request;
  const output = like && type.startsWith('like-') ? ['--like', like.given] : ['--type', type];
  return quantizeArguments(request, [...output, ...texts]);
}

/** Scoring takes a third of a run, and the user need not wait for it. */
export function reportReady(
  run: PassInputs,
  result: RunResult,
  sizes: readonly MixSize[] = [],
): void {
  if (!willScore(run, result)) return;
  const file = chooseFile(run, result, describeFiles(run, result, NO_SCORES), sizes);
  if (file) run.report({ type: 'ready', path: file.path, bytes: file.bytes, run: file.run });
}

function willScore({ spec }: PassInputs, { files }: RunResult): boolean {
  return spec.scoreChunks !== undefined && files.left.outputs.length === 0;
}

function chooseFile(
  run: PassInputs,
  result: RunResult,
  files: ReturnType<typeof describeFiles>,
  sizes: readonly MixSize[],
): Recommendation | undefined {
  const { request } = run.spec;
  const { gpu, context, cacheType }: Pick<QuantizeRequest, 'gpu' | 'context' | 'cacheType'> =
    request.kind === 'quantize' ? request : {};
  const memory = gpu ?? sizes.find(isMemoryLimit);
  return adviceOn(files, run.described.model, memory, firstMmproj(run, result), {
    context,
    cacheType,
  });
}

function describeFiles(run: PassInputs, result: RunResult, scores: Scores) {
  return groupParts(run, result.blocks.outputs).map((output) => {
    const { name, ftype, bitsPerWeight, parts, file } = output;
    const types = parts.flatMap((part) => [...part.types]);
    const score = scores.outputs.get(file);
    return {
      name,
      ftype: ftype.name,
      path: outputPath(run, result, file),
      bytes: parts.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
      bitsPerWeight,
      types,
      score,
      overflows: mergeOverflows(findOverflows(types, result.imatrix.importance), score?.overflows),
    };
  });
}

function outputPath({ spec }: PassInputs, { files: { left } }: RunResult, file: string): string {
  return left.outputs.find((output) => output.file === file)?.path ?? `${spec.outDir}/${file}`;
}

function firstMmproj(run: PassInputs, result: RunResult): Recommendation['mmproj'] {
  const { encoders, givenMmproj, name } = run.described;
  if (givenMmproj)
    return { path: outputPath(run, result, givenMmproj.copy.file), bytes: givenMmproj.bytes };
  const [type] = encoders?.types ?? [];
  const output = type && result.blocks.outputs.find(({ file }) => file === mmprojFile(name, type));
  return output && { path: outputPath(run, result, output.file), bytes: output.layout.fileBytes };
}

/** The first file of each output, with all its parts. */
function groupParts({ described }: PassInputs, outputs: readonly OutputPlan[]) {
  const models = outputs.filter(({ file }) => !isCompanion(file, described.name));
  return models.flatMap((first) => {
    const parts = models.filter(({ name }) => name === first.name);
    return parts[0] === first ? [{ ...first, parts }] : [];
  });
}
