/**
 * Qwen3.5, 3.6 and 3.8, dense and with experts; the text part.
 *
 * Most layers have linear attention (linear-attention.ts); in the others RoPE applies to part of each head, and
 * a gate follows. Read next: qwen35-config.ts, qwen35-tensors.ts.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { countMtp, inputProblem, withoutMtp } from '../../checkpoint/mtp.ts';
import type { ModelFamily } from '../family.ts';
import type { Matched } from '../tensor-table.ts';
import { customDecoder } from './decoder-family.ts';
import { plainForward } from './decoder-forward.ts';
import {
  type Qwen35Config,
  qwen35ConfigOf,
  qwen35Parameters,
  readQwen35,
} from './qwen35-config.ts';
import { matchQwen35 } from './qwen35-tensors.ts';

function familyOf(architecture: string, stem: string, hasExperts: boolean): ModelFamily {
  const textOnly = `${stem}ForCausalLM`;
  return customDecoder({
    architecture,
    classes: [`${stem}ForConditionalGeneration`, textOnly],
    read: (checkpoint) => read(checkpoint, hasExperts),
    match,
    parameters: (c) => qwen35Parameters(architecture, c),
    forward: (c, tensors) =>
      plainForward({ ...c, layers: c.textLayers }, tensors, {
        hasGatedHeads: true,
        linear: c.linear,
      }),
    configOf: (facts) => qwen35ConfigOf(facts, textOnly),
  });
}

/** Without the MTP layer if the tensors do not match with it. A fault elsewhere is raised again in `match`. */
function read(checkpoint: Checkpoint, hasExperts: boolean): Qwen35Config {
  const config = readQwen35(checkpoint, hasExperts);
  try {
    if (config.layers > config.textLayers) matchQwen35(config, checkpoint);
    return config;
  } catch (error) {
    return { ...readQwen35(withoutMtp(checkpoint), hasExperts), mtpProblem: inputProblem(error) };
  }
}

function match(config: Qwen35Config, checkpoint: Checkpoint): Matched {
  if (config.mtpProblem === undefined) return matchQwen35(config, checkpoint);
  const { tensors, leftOut } = matchQwen35(config, withoutMtp(checkpoint));
  const reason = `the MTP layer cannot be used, and the model runs without it (${config.mtpProblem})`;
  return { tensors, leftOut: [...leftOut, { count: countMtp(checkpoint), reason }] };
}

export const qwen35: ModelFamily = familyOf('qwen35', 'Qwen3_5', false);
export const qwen35Moe: ModelFamily = familyOf('qwen35moe', 'Qwen3_5Moe', true);
