/**
 * NVFP4 as ModelOpt and llm-compressor save it. Both have the block scales in `weight_scale`.
 *
 *   ModelOpt         weight         times       weight_scale_2
 *   llm-compressor   weight_packed  divided by  weight_global_scale
 */

import { asMicroscaled } from '../microscaled.ts';
import { compressionOf, quantizationOf } from './compressed-tensors.ts';
import { type Normalizer, renamed, type Tensor } from './rewrite.ts';

export const nvfp4: Normalizer = (tensors, config) => {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const isCompressed = compressionOf(config) !== undefined;
  const replaced = new Map<Tensor | undefined, Tensor[]>();
  for (const scales of tensors.filter(({ name }) => name.endsWith('.weight_scale'))) {
    const name = scales.name.replace(/_scale$/, '');
    const [codes, tensorScale] = isCompressed
      ? [byName.get(`${name}_packed`), { divisor: byName.get(`${name}_global_scale`) }]
      : [byName.get(name), { multiplier: byName.get(`${name}_scale_2`) }];
    const number = tensorScale.divisor ?? tensorScale.multiplier;
    // A stack of experts may be transposed, which the shapes do not always show.
    if (codes?.shape.length !== 2 || number === undefined) continue;
    const weight = asMicroscaled('NVFP4', codes, { scales, ...tensorScale });
    if (weight === undefined) continue;
    replaced
      .set(codes, [renamed(weight, name)])
      .set(scales, [])
      .set(number, []);
  }
  return tensors.flatMap((tensor) => replaced.get(tensor) ?? tensor);
};

/** ModelOpt's FP8, alone or beside NVFP4, has one factor for each matrix. config.json need not mention it. */
export const modelOptFp8: Normalizer = (tensors, config) => {
  const method = String(quantizationOf(config)['quant_method'] ?? 'modelopt');
  const hasNvfp4 = tensors.some(({ saved }) => saved?.scales?.multiplier !== undefined);
  if (!method.startsWith('modelopt') && !hasNvfp4) return tensors;
  const factors = new Set(
    tensors.filter(({ dtype }) => dtype === 'F8_E4M3').map(({ name }) => `${name}_scale`),
  );
  return tensors.map((tensor) =>
    factors.has(tensor.name) && tensor.shape.every((size) => size === 1)
      ? renamed(tensor, `${tensor.name}_inv`)
      : tensor,
  );
};
