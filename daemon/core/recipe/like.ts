/**
 * Gives a model the tensor types of another GGUF, for `--like`.
 *
 *   Model + the Model of that GGUF ──▶ outputLike ──▶ RecipeOutput
 */

import { FaultError } from '../../../proto/fault.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import {
  mayBeQuantized,
  outputTensor,
  type TypeAssignment,
  tokenEmbedding,
} from '../models/categories.ts';
import type { Model, ModelTensor } from '../models/family.ts';
import { dropMtp } from '../models/from-gguf/drop-mtp.ts';
import { olderName } from '../models/from-gguf/older-forms.ts';
import { fusionsOf } from '../models/fused-tensors.ts';
import { sourceType } from '../models/row-groups.ts';
import { recipeFaults } from './faults.ts';
import type { Ftype } from './ftypes.ts';
import { largestType } from './overrides.ts';
import { type RecipeOutput, usesImatrix } from './recipe.ts';
import { findFloatFtype, patternFtype, patternsOf, withStoredTypes } from './recipe-from.ts';
import { bestTwin } from './refined.ts';
import { raiseUnmeasured } from './requirements.ts';
import { assignTypes, defaultOptions } from './type-rules.ts';

/** The GGUF whose types are taken. */
export interface Layout {
  readonly model: Model;
  /** The argument of `--like`, for messages. */
  readonly given: string;
  /** The file's name without its folder. */
  readonly fileName: string;
  /** Set if the file is on a hub. */
  readonly repository: string | undefined;
}

interface Like {
  readonly output: RecipeOutput;
  readonly notices: readonly string[];
}

// With these, a name and a note stay within the limits of a recipe.
const WORD_CHARACTERS_MAX = 24;
const ORIGIN_CHARACTERS_MAX = 200;

/**
 * @param whole the model with its pruned layers
 * @param isBest whether the output is scaled and refined
 * @throws FaultError QD-4111 if the layout is of another architecture or depth
 */
export function outputLike(
  { model, whole }: { readonly model: Model; readonly whole: Model },
  layout: Layout,
  isBest: boolean,
): Like {
  checkSameKind(whole, layout);
  const floats = findFloatFtype(layout.model);
  if (floats !== undefined) {
    const output = { name: nameOf(layout, floats), ftype: floats, options: defaultOptions };
    return { output: { ...output, note: creditOf(layout) }, notices: [] };
  }
  const ftype = patternFtype(layout.model);
  const { tensors, notices } = matchTypes(model, layout, ftype);
  const options = { ...defaultOptions, tensorTypes: patternsOf(tensors) };
  const weighsEmbeddings = usesImatrix({ ftype, options });
  const plain: RecipeOutput = { name: nameOf(layout, ftype), ftype, options, weighsEmbeddings };
  return { output: { ...(isBest ? bestTwin(plain) : plain), note: creditOf(layout) }, notices };
}

function checkSameKind(own: Model, { model: other, given: file }: Layout): void {
  const [ours, theirs] = [own.shape.architecture, other.shape.architecture];
  if (ours !== theirs) {
    const why = `its architecture is ${theirs}, but the source's is ${ours}`;
    throw new FaultError(recipeFaults.otherModel, { file, why });
  }
  if (depthOf(own) !== depthOf(other)) {
    const why = `it has ${depthOf(other)} layers, and the source has ${depthOf(own)}`;
    throw new FaultError(recipeFaults.otherModel, { file, why });
  }
}

/** Publishers differ in whether they keep the MTP layer. */
function depthOf(model: Model): number {
  return (dropMtp(model) ?? model).shape.layers;
}

/** The tensors that a recipe can quantize, each with its new type as `sourceType`. */
function matchTypes(model: Model, layout: Layout, ftype: Ftype) {
  const [{ shape }, { given }] = [model, layout];
  const theirs = new Map(layout.model.tensors.map((tensor) => [tensor.name, tensor]));
  const own = withStoredTypes(model);
  const isTied = own.every(({ name }) => name !== outputTensor);
  const found = own.map(({ name, originalName = name }) => findType(originalName, theirs, isTied));
  const options = defaultOptions;
  const ruled = assignTypes({ shape, tensors: own, ftype, options, hasImportance: true });
  const wanted = ruled.map((ordinary, index): TypeAssignment => {
    const type = found[index];
    return type === undefined ? ordinary : { type, reason: 'mixture' };
  });
  const { assignments, raised } = raiseUnmeasured(wanted, own, ftype, new Set());
  const isFree = (tensor: ModelTensor): boolean => mayBeQuantized(tensor.name, tensor.shape, shape);
  const tensors = own
    .map((tensor, index) => ({ ...tensor, sourceType: assignments[index]?.type ?? ftype.type }))
    .filter(isFree);
  const missing = own.filter((tensor, index) => isFree(tensor) && found[index] === undefined);
  const fixed = own.filter(
    (tensor, index) => !isFree(tensor) && blockTypes[found[index] ?? 'F32'].quantized,
  );
  const resized = own.filter(({ name, originalName = name, shape: [columns] }) => {
    const other = theirs.get(originalName);
    return other !== undefined && other.shape[0] !== columns;
  });
  const notices = [
    ...noticeOf(missing, (names) => `${given} lacks ${names}: using the types of ${ftype.name}`),
    ...noticeOf(fixed, (names) => `${given} quantizes ${names}, but quantd cannot`),
    ...noticeOf(resized, (names) => `${given} has another width in ${names}: is it of this model?`),
    ...raised,
  ];
  return { tensors, notices };
}

function findType(
  name: string,
  theirs: ReadonlyMap<string, ModelTensor>,
  isTied: boolean,
): BlockTypeName | undefined {
  const typeOf = (other: string): BlockTypeName | undefined => {
    const tensor = theirs.get(other);
    return tensor && sourceType(tensor);
  };
  // Tied embeddings are the output matrix too, which needs more bits than a lookup table.
  if (name === outputTensor || (name === tokenEmbedding && isTied))
    return typeOf(outputTensor) ?? typeOf(tokenEmbedding);
  const otherForm = fusionsOf(name).flatMap(({ fused, parts }) => (fused === name ? parts : fused));
  return (
    typeOf(name) ??
    typeOf(olderName(name)) ??
    largestType(otherForm.flatMap((other) => typeOf(other) ?? []))
  );
}

function noticeOf(tensors: readonly ModelTensor[], textOf: (names: string) => string): string[] {
  const [first, ...others] = tensors;
  if (first === undefined) return [];
  return [textOf(others.length === 0 ? first.name : `${first.name} and ${others.length} more`)];
}

/** A publisher's own prefix, such as `UD-`, is left out, so that the file does not pass for theirs. */
function nameOf({ fileName, repository }: Layout, ftype: Ftype): string {
  const labels = fileName.match(/(?<![a-z0-9])(?:[it]?q\d|mxfp4)[a-z0-9_]*/gi);
  const words = [repository?.split('/')[0], labels?.at(-1)?.toUpperCase() ?? ftype.name];
  const shortened = words.flatMap((word) =>
    word === undefined ? [] : word.replace(/[^\w.-]/g, '_').slice(0, WORD_CHARACTERS_MAX),
  );
  return ['like', ...shortened].join('-');
}

function creditOf({ fileName, repository }: Layout): string {
  const origin = repository === undefined ? fileName : `${fileName} in ${repository}`;
  const printable = origin.slice(0, ORIGIN_CHARACTERS_MAX).replace(/[\p{C}\u2028\u2029]/gu, '?');
  return `Has the tensor types of ${printable}, but was quantized independently of that file.`;
}
