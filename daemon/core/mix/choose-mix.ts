/**
 * Chooses the mix of a size that the measurements favour, as a recipe output.
 *
 *   probes or sensitivity-table.ts + error of each tensor in each type ──▶ costs ──▶ speed.ts, allocate.ts ──▶ RecipeOutput
 */

import { FaultError } from '../../../proto/fault.ts';
import { sizeText } from '../../../proto/sizes.ts';
import { assert } from '../../util/assert.ts';
import { sizedFile } from '../advice/memory.ts';
import { spareBytes } from '../advice/memory-limit.ts';
import { placeFile } from '../advice/offload.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import { GRID_TYPE } from '../importance/channel-scales.ts';
import { isOfExperts } from '../models/categories.ts';
import { inversePower } from '../models/forward/rope-angles.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import type { TensorType } from '../recipe/overrides.ts';
import type { RecipeOutput } from '../recipe/recipe.ts';
import { defaultOptions } from '../recipe/type-rules.ts';
import { mixFaults } from './faults.ts';
import { allocatePaired } from './gate-up.ts';
import { type Probe, underratedTensors } from './probes.ts';
import { estimateSensitivities, type Sensitivity } from './sensitivity-table.ts';
import { allocateWithin, placedTime, type TimedChoice } from './speed.ts';
import { bitsOf, bytesOf, type Mixing, SLACK, type Target, tensorBytes } from './targets.ts';

export interface MeasuredProbe extends Probe {
  /** The KL divergence from the source. */
  readonly divergence: number;
}

export interface TensorErrors {
  /** Rounded as in a probe. */
  readonly probe: number;
  /** Infinite if the type cannot hold its numbers. */
  readonly types: ReadonlyMap<BlockTypeName, number>;
  /** In Q4_0 with the scales of the grid that its weights are on, if any. */
  readonly grid: number;
}

// Rounding a grid to BF16 leaves a tenth of this, and Q8_0 loses more of any ordinary matrix.
const GRID_ERROR_MAX = 2e-5;

/** Whether a tensor was trained for a 4-bit grid, or published on one. One of zeros has no error in a probe. */
export function isOnGrid({ probe, grid }: TensorErrors): boolean {
  return probe > 0 && grid < GRID_ERROR_MAX;
}

export interface Measurements {
  /** An estimated mix ignores them. */
  readonly probes: readonly MeasuredProbe[];
  /** By tensor name. */
  readonly errors: ReadonlyMap<string, TensorErrors>;
  /** The queries and keys whose heads have Gram matrices. */
  readonly withHeadGram?: ReadonlySet<string>;
}

// Rounding by heads halves their error, but they matter more in a long context than in a probe.
const BY_HEADS_SHARE = 0.6;
// Multiplies the cost of 2-bit types in the tensors that probes underrate.
const TWO_BIT_PENALTY = 1.5;

interface Mix {
  readonly output: RecipeOutput;
  /** The KL divergence that the probes predict for it, before refining. */
  readonly estimatedKld: number;
}

export function chooseMix(target: Target, measured: Measurements, mixing: Mixing): Mix {
  const probeErrors = target.free.map(
    ({ tensor: { name } }) => [name, measured.errors.get(name)?.probe ?? 0] as const,
  );
  const sensitivities = target.isEstimated
    ? estimateSensitivities(new Map(probeErrors), mixing.model)
    : measureSensitivities(target, measured);
  const costs = costsOf(target, measured, sensitivities);
  const output = mixOf(target, costs, mixing);
  return { output, estimatedKld: sumCosts(output, costs) };
}

function sumCosts({ options: { tensorTypes } }: RecipeOutput, costs: readonly Costs[]): number {
  return costs.reduce((sum, { choices }, at) => {
    const chosen = choices.find(({ type }) => type === tensorTypes[at]?.type);
    return sum + (chosen?.cost ?? 0);
  }, 0);
}

/** A mix of the right size for a plan: all weights count equally, each bit quarters the error, and none takes time. */
export function unmeasuredMix(target: Target, mixing: Mixing): RecipeOutput {
  const costs = target.free.map(({ tensor, types }) => ({
    label: 'not measured',
    choices: types.map((type) => {
      const cost = elementsOf(tensor.shape) * inversePower(4, bitsOf(type));
      return { type, cost, bytes: tensorBytes(tensor, type), time: 0 };
    }),
  }));
  return mixOf(target, costs, mixing);
}

interface Costs {
  readonly label: string;
  readonly choices: readonly (TimedChoice & { readonly type: BlockTypeName })[];
}

/** The KL divergence per unit of quantization error, as each tensor's probe measured it. */
function measureSensitivities(
  { free }: Target,
  { probes, errors }: Measurements,
): Map<string, Sensitivity> {
  const sizes = new Map(free.map(({ tensor }) => [tensor.name, elementsOf(tensor.shape)]));
  const sumOf = <Item>(items: readonly Item[], of: (item: Item) => number | undefined): number =>
    items.reduce((sum, item) => sum + (of(item) ?? 0), 0);
  const namesOf = (some: readonly Probe[]): string[] => some.flatMap(({ tensors }) => tensors);
  const weightsOf = (some: readonly Probe[]): number =>
    sumOf(namesOf(some), (name) => sizes.get(name));
  return new Map(
    probes.flatMap((probe) => {
      // Scaled to as many weights as the probe has.
      const totalsOf = (some: readonly MeasuredProbe[]) => {
        const share = weightsOf([probe]) / weightsOf(some);
        return {
          divergence: share * sumOf(some, ({ divergence }) => divergence),
          error: share * sumOf(namesOf(some), (name) => errors.get(name)?.probe),
        };
      };
      const [own, kind] = [
        totalsOf([probe]),
        totalsOf(probes.filter((one) => one.kind === probe.kind)),
      ];
      // A probe has few tokens, so the probes of its kind count as much as it does.
      const mean = Math.sqrt((own.divergence / own.error) * (kind.divergence / kind.error));
      // Tensors that rounding does not change give no information.
      const slope = own.error > 0 ? mean : 0;
      return probe.tensors.map((name) => [name, { slope, label: probe.label }] as const);
    }),
  );
}

/** A tensor costs its error times its sensitivity. */
function costsOf(
  { free, refine, shares }: Target,
  { errors, withHeadGram }: Measurements,
  sensitivities: ReadonlyMap<string, Sensitivity>,
): Costs[] {
  const underrated = underratedTensors(free.map(({ tensor }) => tensor.name));
  return free.map(({ tensor, types: allowed, active, excludesGrid }) => {
    const { slope = 0, label = '' } = sensitivities.get(tensor.name) ?? {};
    const own = errors.get(tensor.name);
    const hasGrid = own !== undefined && isOnGrid(own) && !excludesGrid;
    // No larger type holds such weights better.
    const types: readonly BlockTypeName[] = hasGrid
      ? [...allowed.filter((type) => bitsOf(type) < bitsOf(GRID_TYPE)), GRID_TYPE]
      : allowed;
    const errorOf = (type: BlockTypeName): number =>
      (hasGrid && type === GRID_TYPE ? own.grid : own?.types.get(type)) ?? 0;
    const able = types.filter((type) => Number.isFinite(errorOf(type)));
    const isByHeads = refine && withHeadGram?.has(tensor.name);
    const share = isByHeads ? BY_HEADS_SHARE : 1;
    // If no type can represent it, quantizing will report the value that is too large.
    const choices = (able.length > 0 ? able : types).map((type) => {
      const time = active * placedTime(tensor.name, type, shares);
      const penalty = underrated.has(tensor.name) && bitsOf(type) < 3 ? TWO_BIT_PENALTY : 1;
      return {
        type,
        bytes: tensorBytes(tensor, type),
        cost: share * penalty * slope * errorOf(type),
        time,
      };
    });
    return { label, choices };
  });
}

const DENSE_CEILINGS = ['Q6_K', 'Q5_K', 'Q4_K', 'Q3_K', 'Q2_K'] as const;

/** Bits outside the experts cost little time only while the card holds them, so they are capped until it does. */
function mixOf(target: Target, costs: readonly Costs[], mixing: Mixing): RecipeOutput {
  const { model, gpu, plan } = mixing;
  const isExpert = target.free.map(({ tensor }) => isOfExperts(tensor.name));
  let output = fitMix(target, costs, mixing);
  if (gpu === undefined || target.shares?.dense !== 1 || !isExpert.includes(true)) return output;
  for (const ceiling of DENSE_CEILINGS) {
    if (placeFile(model, sizedFile(...plan(output)).types, gpu).shares.dense === 1) break;
    const capped = costs.map(({ label, choices }, at) => ({
      label,
      choices: choices.filter(
        ({ type }, index) => isExpert[at] || index === 0 || bitsOf(type) <= bitsOf(ceiling),
      ),
    }));
    output = fitMix(target, capped, mixing);
  }
  return output;
}

/** Headers, padding and placement depend on the types, so the budget is corrected until the files fit. */
function fitMix(target: Target, costs: readonly Costs[], mixing: Mixing): RecipeOutput {
  const { plan } = mixing;
  const items = costs.map(({ choices }) => choices);
  const smallest = outputOf(target, costs, []);
  let space = target.bytes - bytesOf(plan(smallest));
  const least = items.reduce((sum, [first]) => sum + (first?.bytes ?? 0), 0);
  const names = target.free.map(({ tensor }) => tensor.name);
  while (space >= 0) {
    const allocate = (some: readonly Costs['choices'][]): number[] =>
      allocateWithin(target.timeMax, some, least + space, (SLACK * target.bytes) / 2);
    const chosen = mixing.gpu ? allocatePaired(names, items, allocate) : allocate(items);
    const output = outputOf(target, costs, chosen);
    const over = excessBytes(target, output, mixing);
    if (over <= 0) return output;
    const used = output.options.tensorTypes.reduce((sum, { type }, at) => {
      return sum + (items[at]?.find((choice) => choice.type === type)?.bytes ?? 0);
    }, 0);
    space = used - least - over;
  }
  if (excessBytes(target, smallest, mixing) <= 0) return smallest;
  throw new FaultError(mixFaults.tooSmall, {
    why: `the smallest has ${bytesOf(plan(smallest))} bytes`,
  });
}

function excessBytes(
  { bytes, gpuLimit }: Target,
  output: RecipeOutput,
  { model, plan }: Mixing,
): number {
  const file = sizedFile(...plan(output));
  const spare = gpuLimit === undefined ? 0 : spareBytes(model, file, gpuLimit);
  if (spare >= 0) return file.bytes - bytes;
  // Saved bytes may come from the other memory, so tiny steps could take many rounds.
  return Math.max(-spare, (SLACK * bytes) / 2);
}

function outputOf(
  target: Target,
  costs: readonly Costs[],
  chosen: readonly number[],
): RecipeOutput {
  const { name, ftype, free, fixed, scale, refine, isEstimated } = target;
  const adds = isEstimated ? 'by the table it adds' : 'adds';
  const patternOf = (tensor: string): string => `^${tensor.replaceAll('.', '\\.')}$`;
  const searched = free.map(({ tensor, isGuarded }, at): TensorType => {
    const { label = '', choices = [] } = costs[at] ?? {};
    const index = chosen[at] ?? 0;
    const own = choices[index];
    assert(own !== undefined, 'a tensor has a type');
    const beside = [choices[index - 1], choices[index + 1]].flatMap((other) => {
      if (other === undefined) return [];
      const more = other.bytes - own.bytes;
      return `${other.type} ${other.cost.toPrecision(2)} with ${sizeText(Math.abs(more))} ${more < 0 ? 'less' : 'more'}`;
    });
    const guard =
      isGuarded && index === 0 ? ['some experts have seen too few tokens for less'] : [];
    const why = [
      `${label}: ${adds} ${own.cost.toPrecision(2)} to the KL divergence`,
      ...beside,
      ...guard,
    ];
    return { pattern: patternOf(tensor.name), type: own.type, why: why.join('; ') };
  });
  const others = [...fixed].map(([tensor, type]) => {
    return { pattern: patternOf(tensor), type, why: 'not searched: as in the ordinary type' };
  });
  const options = { ...defaultOptions, tensorTypes: [...searched, ...others] };
  const steps = { searched: true, ...(scale && { scale }), ...(refine && { refine }) };
  return { name, ftype, options, weighsEmbeddings: true, ...steps };
}
