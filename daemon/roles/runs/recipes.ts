/**
 * Reports what a recipe would produce, and lists the built-in recipes.
 *
 *   RecipeCheckRequest ──▶ checkRecipe ──▶ RecipeReport
 *   ChooseRequest ──▶ choose ──▶ ChoiceReport
 */

import { FaultError, type FaultMessage } from '../../../proto/fault.ts';
import type {
  PlannedOutput,
  RecipeListing,
  RecipeOutputReport,
  RecipeReport,
  ShippedRecipe,
} from '../../../proto/reports/recipe-report.ts';
import type {
  RecipeCheckRequest,
  RecipeFromRequest,
} from '../../../proto/requests/recipe-requests.ts';
import { calibrationRequest, quantizeRequest } from '../../../proto/requests/requests.ts';
import { typeAdvice, typicalBits } from '../../core/advice/type-advice.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { parseCompat } from '../../core/importance/importance-keys.ts';
import { planOutputs } from '../../core/plan/outputs.ts';
import { plainRecipe, recipeDigest } from '../../core/recipe/canonical.ts';
import { recipeFaults } from '../../core/recipe/faults.ts';
import { expertMixes, ftypes, parseFtype } from '../../core/recipe/ftypes.ts';
import { idlePatterns } from '../../core/recipe/pattern-uses.ts';
import type { Recipe, RecipeOutput } from '../../core/recipe/recipe.ts';
import { recipeFrom } from '../../core/recipe/recipe-from.ts';
import { requirementsOf } from '../../core/recipe/requirements.ts';
import { typeGroups } from '../../core/recipe/type-groups.ts';
import { typeRecipe } from '../../core/recipe/type-recipe.ts';
import type { Kernels } from '../../ports/index.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { totalsOf } from '../inputs/inspect.ts';
import { useMatrix } from '../inputs/open-imatrix.ts';
import { readNamed } from '../inputs/open-recipe.ts';
import { unmeasuredMatrix } from '../pass/measure-source.ts';
import type { RunPorts, SourceOptions } from './run-ports.ts';

export interface RecipesPorts
  extends Pick<
    RunPorts,
    'openFile' | 'parseToml' | 'parseYaml' | 'openSource' | 'openTemplate' | 'sha256'
  > {
  readonly kernels: Pick<Kernels, 'sha256'>;
}

/** All ftypes, roughly from the largest file to the smallest; then the mixes for experts. */
export function listRecipes(): RecipeListing[] {
  return [...ftypes, ...expertMixes].map((ftype) => {
    const { name, id, aliases, type } = ftype;
    const { needsImportance } = requirementsOf(ftype);
    const bitsPerWeight = typicalBits(ftype);
    return { name, id, aliases, type, needsImportance, bitsPerWeight, advice: typeAdvice[name] };
  });
}

/**
 * The built-in recipe of an ftype.
 * @throws FaultError unknownFtype
 */
export function showRecipe(text: string): ShippedRecipe {
  const ftype = parseFtype(text);
  return { ftype: ftype.name, text: typeRecipe(ftype) };
}

/**
 * The recipe of a GGUF, from its header.
 * @throws FaultError if it cannot be read
 */
export async function recipeOfFile(
  request: RecipeFromRequest,
  ports: RecipesPorts,
  signal: AbortSignal,
): Promise<ShippedRecipe> {
  const { model, checkpoint } = await describe(request, ports, signal);
  if (checkpoint !== undefined) throw new FaultError(recipeFaults.noGguf);
  return recipeFrom(model);
}

/**
 * The report lists every problem of a recipe; without one it says what the recipe makes.
 * @throws FaultError if the source cannot be read
 */
export async function checkRecipe(
  { recipe: named, source, base, workingDirectory, hub }: RecipeCheckRequest,
  ports: RecipesPorts,
  signal: AbortSignal,
): Promise<RecipeReport> {
  const file = named.given;
  const nothing = { file, outputs: [], warnings: [] };
  const faults: FaultMessage[] = [];
  const reading = await attempt(faults, () => readNamed(named, ports));
  if (reading === undefined) return { ...nothing, faults };
  if (reading.recipe === undefined) {
    return { ...nothing, faults: reading.faults.map((fault) => fault.toMessage()) };
  }
  const { recipe, unusedMixes } = reading;
  const { name, calibration } = plainRecipe(recipe);
  const warnings = unusedMixes.map((mix) => `no output uses the mix ${mix}`);
  const findings = { warnings, faults, file };
  const outputs =
    source === undefined
      ? recipe.outputs.map((output) => outputReport(output))
      : await planAll(
          recipe,
          await describe({ source, base, workingDirectory, hub }, ports, signal),
          ports,
          findings,
        );
  return { ...findings, outputs, digest: recipeDigest(recipe, ports.sha256), name, calibration };
}

/** Collects the findings for the report. */
interface Findings {
  readonly file: string;
  readonly warnings: string[];
  readonly faults: FaultMessage[];
}

async function planAll(
  recipe: Recipe,
  described: DescribedSource,
  ports: RecipesPorts,
  findings: Findings,
): Promise<RecipeOutputReport[]> {
  if (recipe.calibration === undefined) {
    findings.warnings.push(
      'these are the types without an importance matrix; with one, some of them differ',
    );
  }
  const importance = await attempt(findings.faults, () => importanceOf(recipe, described, ports));
  const reports: RecipeOutputReport[] = [];
  for (const [index, output] of recipe.outputs.entries()) {
    const place = { file: findings.file, key: `output[${index}]` };
    const planned = await attempt(
      findings.faults,
      async () => plannedOutput(output, described, importance, findings),
      place,
    );
    reports.push(outputReport(output, planned));
  }
  return reports;
}

/** Reads only headers and small files. */
async function describe(
  { source: path, base, workingDirectory, hub }: SourceOptions & { readonly source: string },
  ports: RecipesPorts,
  signal: AbortSignal,
): Promise<DescribedSource> {
  const source = await ports.openSource(path, {
    base,
    workingDirectory,
    hub,
    signal,
    dryRun: true,
  });
  try {
    // There are no outputs, so their directory does not matter.
    const requested = { kind: 'quantize', source: path, base, out: path, dryRun: true };
    return await describeSource(source, quantizeRequest.parse(requested), ports, signal);
  } finally {
    // Deletes what was downloaded.
    await source.remote?.forget(true);
    await source.close();
  }
}

/** The importance as a run would have it that measures first. */
async function importanceOf(
  { calibration }: Recipe,
  described: DescribedSource,
  { kernels }: RecipesPorts,
): Promise<Importance | undefined> {
  if (calibration === undefined) return undefined;
  const text = { path: 'text', given: 'text' };
  const wanted = calibrationRequest.parse({
    ...calibration,
    files: calibration.default ? [] : [text],
  });
  const file = `${described.name}-imatrix.gguf`;
  const filters = { include: [], exclude: [] };
  const chunks = { datasets: [text.given], chunks: [new Int32Array()], chunkTokens: wanted.ctx };
  const matrix = unmeasuredMatrix(described, wanted, chunks);
  return await useMatrix(matrix, { file, given: file, filters }, described.model.tensors, {
    kernels,
  });
}

function plannedOutput(
  output: RecipeOutput,
  { model, name }: DescribedSource,
  importance: Importance | undefined,
  { warnings }: Findings,
): PlannedOutput {
  for (const text of idlePatterns(model, output)) warnings.push(`output ${output.name}: ${text}`);
  const plans = planOutputs(model, name, [output], {
    allowRequantize: true,
    leavesPackedExperts: true,
    keepSplit: false,
    overrides: [],
    importance,
    dryRun: true,
    compat: parseCompat(undefined),
  });
  for (const text of plans.flatMap(({ notices }) => notices)) {
    warnings.push(`output ${output.name}: ${text}`);
  }
  const tensors = plans.flatMap(({ layout }) => layout.tensors);
  return {
    files: plans.map(({ file }) => file),
    bytes: plans.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
    bitsPerWeight: plans[0]?.bitsPerWeight ?? 0,
    fallbacks: plans.reduce((sum, { fallbacks }) => sum + fallbacks, 0),
    types: totalsOf(tensors).types,
    groups: typeGroups(tensors),
  };
}

function outputReport(
  { name, ftype, note, options }: RecipeOutput,
  planned?: PlannedOutput,
): RecipeOutputReport {
  const { pure, leaveOutputTensor, outputTensorType, tokenEmbeddingType, tensorTypes } = options;
  return {
    name,
    ftype: ftype.name,
    pure,
    leaveOutputTensor,
    tensors: tensorTypes,
    note,
    outputTensor: outputTensorType,
    tokenEmbedding: tokenEmbeddingType,
    planned,
  };
}

/** Catches the fault of `work`, and adds the location if the fault names none. */
async function attempt<T>(
  faults: FaultMessage[],
  work: () => Promise<T>,
  place: { readonly file?: string; readonly key?: string } = {},
): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    faults.push({ ...place, ...error.toMessage() });
    return undefined;
  }
}
