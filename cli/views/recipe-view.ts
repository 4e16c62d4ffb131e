/**
 * The outputs of a recipe, as text.
 *
 *   RecipeReport, RecipeListing[] ──▶ renderRecipe, renderRecipes ──▶ lines
 */

import type {
  PlannedOutput,
  RecipeListing,
  RecipeOutputReport,
  RecipeReport,
} from '../../proto/reports/recipe-report.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, tableText } from '../format.ts';

/** Everything but the faults, which have a view of their own. */
export function renderRecipe(report: RecipeReport): string[] {
  const { file, name, digest, calibration, outputs, warnings, faults } = report;
  const state = faults.length === 0 ? 'is valid' : countedText(faults.length, 'error');
  return [
    `${file}${name === undefined ? '' : ` (${name})`}: ${state}`,
    ...(digest === undefined ? [] : [`SHA-256 of the recipe ${digest}`]),
    ...(calibration === undefined ? [] : [`imatrix calibration: ${waysText(calibration)}`]),
    ...outputs.flatMap((output) => ['', ...outputLines(output)]),
    ...(warnings.length === 0 ? [] : ['']),
    ...warnings.map((warning) => `warning: ${warning}`),
  ];
}

export function renderRecipes(recipes: readonly RecipeListing[]): string[] {
  const table = tableText(
    [
      ['type', 'number', 'default', 'also called', 'bits', ''],
      ...recipes.map(({ name, id, aliases, type, needsImportance, bitsPerWeight, advice }) => [
        name,
        String(id),
        type,
        aliases.join(', '),
        bitsPerWeight.toFixed(1),
        needsImportance ? `${advice}; needs an importance matrix` : advice,
      ]),
    ],
    [1, 4],
  );
  return [
    ...table,
    '',
    'TYPE_R     refined: less error with the same types and size',
    "TYPE_MIX   that type's size, with each tensor's type found by a search",
    'TYPE-MR    both; the default download of a release',
    'TYPE_MIXR  both, with scaled channels, as --best makes it',
    'TYPE_EST   a mix from a fixed table and --imatrix, for any architecture',
  ];
}

function waysText(calibration: NonNullable<RecipeReport['calibration']>): string {
  const ways = Object.entries(calibration).map(([key, value]) =>
    value === true ? key : `${key} ${value}`,
  );
  return ways.length === 0 ? 'default settings' : ways.join(', ');
}

function outputLines(output: RecipeOutputReport): string[] {
  const { name, ftype, note, planned } = output;
  const head = [
    name,
    ...(name === ftype ? [] : [`rules of ${ftype}`]),
    ...(planned === undefined ? [] : sizeTexts(planned)),
  ];
  return [
    head.join(' · '),
    ...(note === undefined ? [] : [`  ${note}`]),
    ...choiceLines(output),
    ...(planned === undefined ? [] : plannedLines(planned)),
  ];
}

function sizeTexts({ bytes, bitsPerWeight, fallbacks }: PlannedOutput): string[] {
  return [
    bytesText(bytes),
    `${bitsPerWeight.toFixed(2)} bits per weight`,
    ...(fallbacks === 0
      ? []
      : [`${countedText(fallbacks, 'tensor')} too narrow, in a larger type`]),
  ];
}

/** The types that the user chose, in the order in which the rules look at them. */
function choiceLines(output: RecipeOutputReport): string[] {
  const { tensors, pure, leaveOutputTensor, outputTensor, tokenEmbedding } = output;
  const rows = [
    ...(leaveOutputTensor ? [['output.weight', 'unchanged']] : []),
    ...(tokenEmbedding === undefined ? [] : [['token_embd.weight', tokenEmbedding]]),
    ...(outputTensor === undefined ? [] : [['output.weight', outputTensor]]),
    ...tensors.map(({ pattern, type }) => [`"${pattern}"`, type]),
    ...(pure ? [['everything else', 'one type for all tensors']] : []),
  ];
  return tableText(rows, []).map((row) => `  ${row}`);
}

function plannedLines({ types, groups }: PlannedOutput): string[] {
  const totals = types.map(({ type, tensors, bytes }) => [
    type,
    countedText(tensors, 'tensor'),
    bytesText(bytes),
  ]);
  const names = groups.map(({ type, tensors, name, layers }) => [
    type,
    layers === undefined ? '' : String(tensors),
    name,
    layers === undefined ? '' : `layers ${layers}`,
  ]);
  return [
    ...tableText(totals, [2]).map((row) => `  ${row}`),
    ...tableText(names, [1]).map((row) => `    ${row}`),
  ];
}
