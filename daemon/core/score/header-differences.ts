/**
 * Finds where the header of a file makes llama.cpp treat a text differently from its source.
 *
 *   keys of both ──▶ prompts, end tokens, token ids and RoPE angles ──▶ HeaderDifference[]
 *
 * A score cannot show these, since both models get the source's tokens and a short context. Converters spell the same
 * settings in many ways, so only their effects are compared.
 */

import type { HeaderDifference } from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import { templateOf, type Vocabulary } from '../calibration/vocabulary.ts';
import { readChatTokens } from '../chat/chat-tokens.ts';
import { KNOWN_END_TOKENS } from '../chat/end-tokens.ts';
import { byKey } from '../gguf/split.ts';
import type { Model } from '../models/family.ts';
import { frequenciesOf } from '../models/forward/rope-angles.ts';
import type { RopeTable } from '../models/forward.ts';
import { quoted } from '../models/quoted.ts';
import { CHAT_PROBES, type ChatProbe, TEXT_PROBES } from './header-probes.ts';

/** @throws FaultError if the template cannot be parsed, or refuses the conversation */
export type RenderProbe = (
  template: string,
  namedTexts: Vocabulary['namedTexts'],
  probe: ChatProbe,
) => string;

/** What a header does to the probes. An error stands for a template or tokenizer that does not run. */
export interface HeaderEffects {
  /** One for each of CHAT_PROBES, without BOS; undefined if there is no template. */
  readonly prompts: readonly (string | FaultError)[] | undefined;
  readonly bos: string;
  readonly addsEos: boolean;
  readonly stops: readonly string[];
  /** The ids of TEXT_PROBES and `specials`, with special tokens parsed. */
  readonly ids: ReadonlyMap<string, string> | FaultError;
  /** The pre-tokenizer's name, if quantd lacks it. `ids` then come from the nearest known rule. */
  readonly unknownRule?: string | undefined;
  /** The special tokens that the source's chat format uses. */
  readonly specials: readonly string[];
  readonly tables: readonly RopeTable[];
}

// Keys are rounded to binary32, and some converters compute the factors in that precision.
const ROPE_TOLERANCE = 1e-4;
const EXCERPT_LENGTH = 32;

/** @param source the effects of the source, whose special tokens are probed; undefined for the source itself */
export function probeHeader(
  model: Model,
  tables: readonly RopeTable[],
  render: RenderProbe,
  source?: HeaderEffects,
): Omit<HeaderEffects, 'ids'> {
  const keys = byKey([...model.general, ...model.parameters, ...model.vocabulary]);
  const { bos, ends, specials } = readChatTokens(keys);
  const known = specials.filter((text) => KNOWN_END_TOKENS.includes(text));
  const stops = [...ends, ...known].filter((text) => text !== '');
  const prompts = renderPrompts(model, bos, render);
  // Converters name the reserved tokens differently, so only the chat format's tokens count.
  const used = [...stops, ...(prompts ?? []).filter((prompt) => typeof prompt === 'string')].join();
  const probed = source?.specials ?? specials.filter((text) => used.includes(text));
  return {
    prompts,
    bos,
    addsEos: keys.get('tokenizer.ggml.add_eos_token')?.value === true,
    stops,
    specials: probed,
    tables,
  };
}

function renderPrompts(model: Model, bos: string, render: RenderProbe): HeaderEffects['prompts'] {
  const { chatTemplate, namedTexts } = templateOf(model);
  if (chatTemplate === undefined) return undefined;
  return CHAT_PROBES.map((probe) => {
    try {
      // llama.cpp does not add a second BOS to a prompt.
      const prompt = render(chatTemplate, namedTexts, probe);
      return prompt.startsWith(bos) ? prompt.slice(bos.length) : prompt;
    } catch (error) {
      return keepFault(error);
    }
  });
}

export function keepFault(error: unknown): FaultError {
  if (error instanceof FaultError) return error;
  throw error;
}

export function compareHeaders(file: HeaderEffects, source: HeaderEffects): HeaderDifference[] {
  const found = [
    ['template', compareTemplates(file, source)],
    ['tokens', compareStops(file, source)],
    ['tokens', compareAddedTokens(file, source)],
    ['tokens', compareSpecials(file, source)],
    ['tokenizer', compareTokenizers(file, source)],
    ['rope', compareRope(file.tables, source.tables)],
  ] as const;
  return found.flatMap(([part, text]) => (text === undefined ? [] : { part, text }));
}

function compareTemplates(file: HeaderEffects, source: HeaderEffects): string | undefined {
  if (source.prompts === undefined) return undefined;
  if (file.prompts === undefined) return 'it has no chat template';
  for (const [index, { name }] of CHAT_PROBES.entries()) {
    const [own = '', wanted] = [file.prompts[index], source.prompts[index]];
    if (typeof wanted !== 'string') continue;
    if (own instanceof FaultError) return `its chat template fails on ${name}: ${reasonOf(own)}`;
    const [text, wantedText] = [file.bos + own, source.bos + wanted];
    if (own === wanted || text === wantedText) continue;
    let at = 0;
    while (own[at] === wanted[at]) at++;
    const excerpt = (prompt: string): string => quoted(prompt.slice(at, at + EXCERPT_LENGTH));
    return `for ${name}, its chat template writes ${excerpt(own)} instead of ${excerpt(wanted)}`;
  }
  return undefined;
}

function compareStops(file: HeaderEffects, source: HeaderEffects): string | undefined {
  const missing = source.stops.find((text) => !file.stops.includes(text));
  const extra = file.stops.find((text) => !source.stops.includes(text));
  if (missing === undefined) return extra && `it also ends an answer at ${quoted(extra)}`;
  const instead = extra === undefined ? '' : `, but at ${quoted(extra)}`;
  return `it does not end an answer at ${quoted(missing)}${instead}`;
}

function compareAddedTokens(file: HeaderEffects, source: HeaderEffects): string | undefined {
  if (file.addsEos && !source.addsEos) return 'it appends EOS to every prompt';
  if (file.bos === source.bos) return undefined;
  const nameOf = (bos: string): string => (bos === '' ? 'no token' : quoted(bos));
  return `it puts ${nameOf(file.bos)} before a text, and the source ${nameOf(source.bos)}`;
}

function compareSpecials(file: HeaderEffects, source: HeaderEffects): string | undefined {
  const other = findOtherIds(file, source, source.specials);
  return other && `it does not read ${quoted(other)} as the same token`;
}

function compareTokenizers(file: HeaderEffects, source: HeaderEffects): string | undefined {
  if (file.ids instanceof FaultError) {
    const { key = 'its tokenizer' } = file.ids.detail;
    return `${key} is missing or unknown, and the source's is not`;
  }
  if (file.unknownRule !== source.unknownRule) {
    return file.unknownRule === undefined
      ? `it does not have the source's pre-tokenizer, ${quoted(source.unknownRule ?? '')}`
      : `it has the pre-tokenizer ${quoted(file.unknownRule)}, and the source has another`;
  }
  const other = findOtherIds(file, source, TEXT_PROBES);
  return other && `it splits ${quoted(other)} into other tokens`;
}

function findOtherIds(
  { ids: own }: HeaderEffects,
  { ids: wanted }: HeaderEffects,
  texts: readonly string[],
): string | undefined {
  if (own instanceof FaultError || wanted instanceof FaultError) return undefined;
  return texts.find((text) => own.get(text) !== wanted.get(text));
}

/** A pruned file may use only some of the source's tables. */
function compareRope(own: readonly RopeTable[], wanted: readonly RopeTable[]): string | undefined {
  const at = own.findIndex((table) => !wanted.some((each) => isSameRope(table, each)));
  const [table, other = wanted[0]] = [own[at], wanted[at]];
  if (table === undefined) return undefined;
  return other === undefined || isClose(table.base, other.base)
    ? 'its RoPE is scaled differently'
    : `its RoPE base is ${table.base} instead of ${other.base}`;
}

function isSameRope(one: RopeTable, other: RopeTable): boolean {
  const listNumbers = (table: RopeTable): number[] => {
    const { magnitude = 1, growth } = table;
    return [magnitude, growth?.rate ?? 0, growth?.positions ?? 0, ...frequenciesOf(table)];
  };
  const [own, wanted] = [listNumbers(one), listNumbers(other)];
  return own.length === wanted.length && own.every((value, at) => isClose(value, wanted[at] ?? 0));
}

function isClose(one: number, other: number): boolean {
  return Math.abs(one - other) <= ROPE_TOLERANCE * Math.abs(other);
}

function reasonOf({ detail, kind }: FaultError): string {
  return detail.why ?? kind.what;
}
