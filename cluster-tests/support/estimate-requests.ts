/** Builds the requests that tests give to the estimator: small models with large rows, on machines with given offers. */

import { createHash } from 'node:crypto';
import { estimating } from '../../daemon/core/estimate/estimate-run.ts';
import { placeWork } from '../../daemon/core/estimate/place-work.ts';
import type { EstimateOffer, EstimateRequest } from '../../daemon/core/estimate/request.ts';
import { stageTimes } from '../../daemon/core/estimate/times.ts';
import type { BlockTypeName } from '../../daemon/core/gguf/block-types.ts';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import { planRun } from '../../daemon/core/plan/plan.ts';
import type { Devices } from '../../daemon/core/schedule/devices.ts';
import { atOnce } from './at-once.ts';

export const estimateRun = (request: EstimateRequest) => atOnce(estimating(request));

export const MIB = 2 ** 20;
const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

// A row of 8 KiB: 1024 of them are a row group.
export const COLUMNS = 4096;
const ROW_BYTES = 2 * COLUMNS;

function tensor(name: string, rows: number, offset: number): ModelTensor {
  const part = { name, dtype: 'BF16', shape: [], file: 'model', offset } as const;
  return {
    name,
    shape: [COLUMNS, rows],
    keepF32: false,
    source: { kind: 'checkpoint', dtype: 'BF16', parts: [{ ...part, bytes: rows * ROW_BYTES }] },
  };
}

const rope: ModelTensor = {
  name: 'rope_freqs.weight',
  shape: [16],
  keepF32: true,
  source: { kind: 'generated', values: new Float32Array(16) },
};

export type Types = readonly BlockTypeName[];

function planOf(layerRows: readonly number[], embeddingRows: number, types: Types) {
  let offset = 8;
  const next = (name: string, rows: number): ModelTensor => {
    const made = tensor(name, rows, offset);
    offset += rows * ROW_BYTES;
    return made;
  };
  const layers = layerRows.map((rows, n) => next(`blk.${n}.ffn_up.weight`, rows));
  const tensors = [...layers, next('token_embd.weight', embeddingRows), rope];
  const outputs = types.map((type) => {
    const typed = tensors.map(({ name, shape, keepF32 }) => {
      return { name, shape, type: keepF32 ? ('F32' as const) : type };
    });
    const layout = layoutGguf({ metadata: [], tensors: typed, alignment: 32 });
    const named = new Map(typed.map((each) => [each.name, each.type]));
    return { file: `${type}.gguf`, layout, types: named };
  });
  return planRun({ tensors, outputs, fileDigests: new Map([['model', 'aa']]), sha256 });
}

export const allTypes: Types = ['Q4_K', 'Q8_0', 'F32', 'IQ4_NL', 'Q2_K'];
/** Some of what a type costs, a second for some GiB. */
const secondsOf = (type: BlockTypeName): number => (1 + allTypes.indexOf(type)) * 1e-9;

/** Layers take a machine as long as row groups do. */
export type WishedOffer = Omit<EstimateOffer, 'peer' | 'isLocal' | 'devices'>;

export function cpuAlone(bytesPerSecond: number, multiplicationsPerSecond: number): Devices {
  return { cpu: { threads: 2, bytesPerSecond, multiplicationsPerSecond }, cards: [] };
}

export interface TypeChoice {
  readonly layerRows: readonly number[];
  readonly embeddingRows: number;
  readonly types: Types;
  readonly offers: readonly WishedOffer[];
  readonly chunks: number;
  readonly freeBytes: number;
}

export function requestOf({
  layerRows,
  embeddingRows,
  types,
  chunks,
  ...requested
}: TypeChoice): EstimateRequest {
  const costs = layerRows.map((rows) => {
    return { sourceBytes: rows * ROW_BYTES, multiplications: rows * COLUMNS };
  });
  const stageRam = (from: number, to: number): number => 8 * MIB + (to - from) * MIB;
  const measuring = {
    ...{ layers: costs, mayCut: () => true, replicas: 1, chunks, positions: 512, stageRam },
    multiplicationsPerSecond: 1e10,
    speed: 2e10,
  };
  return {
    plan: planOf(layerRows, embeddingRows, types),
    names: types,
    peers: requested.offers.map((offer, at) => {
      const named = { peer: `p${at}`, name: `box ${at}`, isLocal: at === 0 };
      return { ...offer, ...named, devices: cpuAlone(offer.speed, 200 * offer.speed) };
    }),
    costs: { speed: 1e8, reading: () => 1e-9, making: ({ type }) => secondsOf(type) },
    hashing: { bytesPerSecond: 1e9, threads: 2, files: [1e8] },
    measuring: chunks === 0 ? undefined : measuring,
    space: { freeBytes: requested.freeBytes, allocatedBytes: 0 },
    downloadBytes: 0,
  };
}

const secondsIn =
  (name: 'quantize' | 'measure') =>
  (request: EstimateRequest): number => {
    const times = stageTimes(request, placeWork(request));
    return times.find(({ stage }) => stage === name)?.seconds ?? Number.POSITIVE_INFINITY;
  };
export const quantizing = secondsIn('quantize');
export const measuring = secondsIn('measure');
