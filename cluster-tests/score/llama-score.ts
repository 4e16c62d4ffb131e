/**
 * Llama score: the figures of files from all logits of llama.cpp, by their definitions.
 *
 *   GGUFs ──▶ widened to F32 by llama.cpp ──▶ logits of each chunk ──▶ figures, in binary64
 */

import { createHash } from 'node:crypto';
import { basename, join } from 'node:path';
import { openSourceFile } from '../../daemon/adapters/disk/source/source-directory.ts';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { readTable } from '../../daemon/adapters/text/tables.ts';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { isOfExperts } from '../../daemon/core/models/categories.ts';
import { openCalibration } from '../../daemon/roles/inputs/open-calibration.ts';
import type { EventOf } from '../../proto/events/events.ts';
import type { Figures } from '../../proto/events/score.ts';
import { calibrationRequest } from '../../proto/requests/requests.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { openModel } from './open-model.ts';

type Values = Record<Exclude<keyof Figures, 'tokens'>, number>;
type Token = Pick<Values, 'kld' | 'sameTop' | 'lnPplRatio'> & { readonly kind: string };

interface Difference {
  readonly what: string;
  readonly ours: number;
  readonly theirs: number;
  readonly error: number;
  readonly hasExperts: boolean;
}

export interface ScoredText {
  readonly chunks: number;
  readonly ctx: number;
  /** The first position that counts; by default the middle. */
  readonly first?: number;
  readonly name?: 'evaluation' | 'human' | 'quantd-default-2';
}

export const scoresOf = (events: readonly { readonly type?: unknown }[]): EventOf<'score'>[] =>
  events.filter((event): event is EventOf<'score'> => event.type === 'score');

/**
 * Every figure of the scores beside that of llama.cpp.
 * @param source a GGUF
 * @param files llama.cpp rounds activations only for files that are not widened
 */
export async function besideLlama(
  source: string,
  scores: readonly EventOf<'score'>[],
  text: ScoredText,
  files: 'widened' | 'as they are' = 'widened',
): Promise<Difference[]> {
  const { calibration, kinds } = await chunksOf(source, text);
  const { first = text.ctx / 2 } = text;
  const oracle = openOracle({ threads: 1 });
  const tokens = scores.map((): Token[] => []);
  try {
    for (const input of [source, ...scores.map(({ file }) => file)]) {
      await oracle.quantize({ input, output: `${input}.f32`, ftype: 'F32', allowRequantize: true });
    }
    for (const [chunk, ids] of calibration.chunks.entries()) {
      const logits = async (file: string): Promise<Float64Array[]> => {
        const [all = []] = await oracle.allLogits(file, [[...ids]]);
        return all.slice(first, -1).map(logSoftmax);
      };
      const wanted = await logits(`${source}.f32`);
      const kind = kinds[chunk] ?? '';
      for (const [index, { file }] of scores.entries()) {
        const found = await logits(files === 'widened' ? `${file}.f32` : file);
        tokens[index]?.push(
          ...wanted.map((p, at) => ({
            kind,
            ...compare(p, found[at], ids[first + at + 1]),
          })),
        );
      }
    }
  } finally {
    await oracle.close();
  }
  const hasExperts = (await readGguf(source)).tensors.some(({ name }) => isOfExperts(name));
  return scores.flatMap(({ file, all, kinds: each }, index) =>
    [{ ...all, kind: 'all' }, ...each].flatMap((figures) => {
      const own = tokens[index]?.filter(({ kind }) => [kind, 'all'].includes(figures.kind)) ?? [];
      return Object.entries(valuesOf(own)).map(([name, theirs]) => {
        const { value: ours, error } = figures[name as keyof Values];
        return {
          what: `${basename(file)} ${figures.kind} ${name}`,
          ours,
          theirs,
          error,
          hasExperts,
        };
      });
    }),
  );
}

/**
 * Whether it is more than a tenth of the standard error. A model with experts may differ by half of it, since
 * 16-bit rounding decides some ties of its router the other way.
 */
export const isFar = ({ ours, theirs, error, hasExperts }: Difference): boolean =>
  !(Math.abs(ours - theirs) <= error / (hasExperts ? 2 : 10));

export async function chunksOf(
  gguf: string,
  { chunks, ctx, name = 'evaluation' }: ScoredText,
): ReturnType<typeof openCalibration> {
  const files = [{ path: join(root, `daemon/texts/${name}.jsonl`), given: name, blended: true }];
  const request = calibrationRequest.parse({ chunks, ctx, files });
  return await openCalibration(request, (await openModel(gguf)).model, {
    openFile: openSourceFile,
    splitPath: (path) => ({ file: basename(path) }),
    kernels: { sha256File: async () => new Uint8Array(32) },
    sha256: (bytes) => createHash('sha256').update(bytes).digest(),
    openTokenizer: openTextTokenizer,
    openTemplate: openChatTemplate,
    readTable,
    textDirectory: '',
  });
}

function logSoftmax(logits: Float32Array): Float64Array {
  let sum = 0;
  for (const logit of logits) sum += Math.exp(logit);
  const total = Math.log(sum);
  return new Float64Array(logits).map((logit) => logit - total);
}

function compare(
  p: Float64Array,
  q: Float64Array = new Float64Array(),
  target = 0,
): Omit<Token, 'kind'> {
  const top = (all: Float64Array): number => all.indexOf(all.reduce((a, b) => Math.max(a, b)));
  return {
    kld: p.reduce((sum, each, at) => sum + Math.exp(each) * (each - Number(q[at])), 0),
    sameTop: Number(top(p) === top(q)),
    lnPplRatio: Number(p[target]) - Number(q[target]),
  };
}

function valuesOf(tokens: readonly Token[]): Values {
  const mean = (name: Exclude<keyof Token, 'kind'>): number =>
    tokens.reduce((sum, token) => sum + token[name], 0) / tokens.length;
  const sorted = tokens.map(({ kld }) => kld).sort((a, b) => a - b);
  const quantile = (share: number): number => {
    const at = share * (sorted.length - 1);
    return (
      Number(sorted[Math.floor(at)]) * (1 - (at % 1)) + Number(sorted[Math.ceil(at)]) * (at % 1)
    );
  };
  return {
    kld: mean('kld'),
    kldMedian: quantile(0.5),
    kld99: quantile(0.99),
    sameTop: mean('sameTop'),
    lnPplRatio: mean('lnPplRatio'),
  };
}
