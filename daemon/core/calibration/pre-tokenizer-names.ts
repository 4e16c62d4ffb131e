/** Lists the values of `tokenizer.ggml.pre` with which llama.cpp loads a file. */

import { byteRules } from './text-rules.ts';

/** llama.cpp v0.9.0 has these too, but quantd cannot calibrate with them. A test asks it about each. */
const UNIMPLEMENTED = `
  a.x-4.0 afmoe bailingmoe bailingmoe2 bloom chameleon chatglm-bpe codeshell cohere2moe command-r
  deepseek-coder deepseek-llm default domyn-small exaone exaone-moe exaone4 f2llmv2 falcon falcon-h1
  gemma4 gigachat glm5 gpt3-finnish granite-docling granite-embed-multi-311m granite-embed-multi-97m
  grok-2 hunyuan hunyuan-dense hy_v4 jais jais-2 jina-de jina-es jina-v1-en jina-v2-code jina-v2-de
  jina-v2-es jina-v5-nano joyai-llm k2-horizon kanana2 kormo laguna llada-moe mellum
  mellum2 minerva-7b mmbert modern-bert mpt nemotron-3.5-embed olmo phi-2 poro-chat
  roberta-bpe sarvam-moe seed-coder solar-open soprano stablelm2 superbpe talkie tekken-num3 tiny_aya
  trillion ufakzeka viking whitespace youtu`;

export const preTokenizerNames: readonly string[] = [
  ...new Set([...byteRules.keys(), ...UNIMPLEMENTED.trim().split(/\s+/)]),
].sort();
