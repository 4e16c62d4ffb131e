/**
 * Sets and removes metadata keys of a GGUF; its tensors stay as they are.
 *
 *   GgufFile + options ──▶ planMetadataEdit ──▶ CopiedFile + what changes
 *
 * A key that is set moves to the end. Keys that describe the tensors are protected against mistakes: a file
 * whose keys contradict its tensors still opens, but the model produces garbage.
 */

import type { KeyChange } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { type CopiedFile, carriedMetadata, planCopy } from './copy-plan.ts';
import { mergeMetadata } from './layout.ts';
import type { ArrayValue, KeyValue, MetadataValue } from './metadata.ts';
import { keepPhi3Mark } from './phi3-mark.ts';
import { type GgufPart, parseGguf } from './reader.ts';
import { rewriteFaults } from './rewrite-faults.ts';
import { parseSetting } from './settings.ts';
import { byKey } from './split.ts';
import { firstOf } from './stored-elements.ts';

export interface ReleaseOptions {
  /** `KEY=TYPE:VALUE`. */
  readonly set: readonly string[];
  readonly remove: readonly string[];
  readonly name: string | undefined;
  readonly chatTemplate: string | undefined;
  readonly force: boolean;
}

export interface MetadataEdit {
  readonly copied: CopiedFile;
  /** Empty if the file has all of this already. */
  readonly changes: readonly KeyChange[];
  /** The keys that get another value. */
  readonly newKeys: readonly KeyValue[];
  /** All keys of the result. */
  readonly keys: readonly KeyValue[];
}

// Keys about the layout of the file: only a program that writes files sets them.
const layoutKeys = /^(general\.alignment|split\..*)$/s;

// llama.cpp uses these to allocate and address tensors.
const guardedKeys: readonly RegExp[] = [
  /^general\.(architecture|type|quantization_version)$/,
  /^.+\.(block|expert|expert_used)_count$/s,
  /^.+\.(embedding|feed_forward|expert_feed_forward)_length$/s,
  /^.+\.(vocab_size|rope\.dimension_count)$/s,
  /^.+\.attention\.(head_count|head_count_kv|key_length|value_length)$/s,
  /^tokenizer\.ggml\.(tokens|scores|token_type|merges)$/,
];

/**
 * Lays out the GGUF with the changes.
 * @param file the output's name
 * @throws FaultError QD-3407 to QD-3415, and QD-31xx if the result would be unreadable
 */
export function planMetadataEdit(
  source: GgufPart,
  options: ReleaseOptions,
  file: string,
): MetadataEdit {
  const { gguf } = source;
  if (gguf.split !== undefined && gguf.split.part > 0) {
    throw new FaultError(rewriteFaults.laterPart, { file: source.file });
  }
  const before = byKey(gguf.metadata);
  const settings = keepPhi3Mark(gguf.metadata, settingsOf(options, before));
  checkTwice([...settings.map(({ key }) => key), ...options.remove]);
  for (const { key, value } of settings) checkSetting(key, value, before.get(key), options.force);
  for (const key of options.remove) checkRemoval(key, before, options.force);
  const news = settings.filter(({ key, value }) => !isSame(before.get(key), value));
  const removed = [
    ...options.remove,
    ...(options.chatTemplate === undefined ? [] : listNamedTemplates(before, settings, options)),
  ];
  const kept = carriedMetadata(gguf).filter(({ key }) => !removed.includes(key));
  const keys = mergeMetadata(kept, news);
  const tensors = gguf.tensors.map((tensor) => ({ file: source.file, tensor }));
  const copied = planCopy(file, keys, tensors);
  const { header, fileBytes } = copied.layout;
  // The result must be readable, even with --force.
  parseGguf(file, fileBytes, header);
  const changes = [
    ...news.map(({ key, value }) => changeOf(key, before.get(key), value)),
    ...removed.map((key) => changeOf(key, before.get(key), undefined)),
  ];
  return { copied, changes, newKeys: news, keys };
}

/** These go with the template that is replaced, since llama.cpp would prefer the one for tools. */
function listNamedTemplates(
  before: ReadonlyMap<string, MetadataValue>,
  settings: readonly KeyValue[],
  { remove }: ReleaseOptions,
): string[] {
  const handled = [...remove, ...settings.map(({ key }) => key)];
  return [...before.keys()].filter((key) => isNamedTemplateKey(key) && !handled.includes(key));
}

/** A reranker's question is no chat template, and the model cannot rank without it. */
export function isNamedTemplateKey(key: string): boolean {
  return /^tokenizer\.chat_template(?:s$|\.(?!rerank$))/.test(key);
}

function settingsOf(
  { set, remove, name, chatTemplate }: ReleaseOptions,
  before: ReadonlyMap<string, MetadataValue>,
): KeyValue[] {
  const settings: KeyValue[] = set.map((text) => parseSetting(text, (key) => before.get(key)));
  const named = { 'general.name': name, 'tokenizer.chat_template': chatTemplate };
  for (const [key, text] of Object.entries(named)) {
    if (text !== undefined) settings.push({ key, value: { type: 'string', value: text } });
  }
  if (settings.length + remove.length === 0) throw new FaultError(rewriteFaults.nothingAsked);
  return settings;
}

function checkTwice(keys: readonly string[]): void {
  const twice = keys.find((key, index) => keys.indexOf(key) !== index);
  if (twice !== undefined) throw new FaultError(rewriteFaults.duplicateKey, { key: twice });
}

function checkSetting(
  key: string,
  value: MetadataValue,
  before: MetadataValue | undefined,
  force: boolean,
): void {
  checkKey(key, force);
  if (before === undefined || force || typeText(before) === typeText(value)) return;
  const why = `it is ${typeText(before)}, and ${typeText(value)} is given`;
  throw new FaultError(rewriteFaults.typeChanges, { key, why });
}

function checkRemoval(
  key: string,
  before: ReadonlyMap<string, MetadataValue>,
  force: boolean,
): void {
  checkKey(key, force);
  if (!before.has(key)) throw new FaultError(rewriteFaults.noSuchKey, { key });
}

function checkKey(key: string, force: boolean): void {
  if (layoutKeys.test(key)) throw new FaultError(rewriteFaults.layoutKey, { key });
  if (!force && guardedKeys.some((pattern) => pattern.test(key))) {
    throw new FaultError(rewriteFaults.guardedKey, { key });
  }
}

function typeText(value: MetadataValue): string {
  return value.type === 'array' ? `array of ${value.of}` : value.type;
}

function isSame(a: MetadataValue | undefined, b: MetadataValue): boolean {
  if (a === undefined || typeText(a) !== typeText(b)) return false;
  const one: unknown[] = a.type === 'array' ? [...a.value] : [a.value];
  const other: unknown[] = b.type === 'array' ? [...b.value] : [b.value];
  const isNarrow = typeText(a).endsWith('f32');
  const stored = (value: unknown): unknown =>
    isNarrow && typeof value === 'number' ? Math.fround(value) : value;
  return (
    one.length === other.length &&
    one.every((value, index) => Object.is(stored(value), stored(other[index])))
  );
}

// The most characters of a value that a line of the terminal shows.
const SHOWN_MAX = 60;

function changeOf(
  key: string,
  from: MetadataValue | undefined,
  to: MetadataValue | undefined,
): KeyChange {
  return {
    key,
    ...(from === undefined ? {} : { from: valueText(from) }),
    ...(to === undefined ? {} : { to: valueText(to) }),
  };
}

// A tokenizer has a million.
const ELEMENTS_SHOWN_MAX = 4;

function arrayText({ of, value }: ArrayValue): string {
  const first = firstOf<string | number | bigint | boolean>(value, ELEMENTS_SHOWN_MAX);
  const shown = first.map((element) => String(element).slice(0, 20));
  const more = value.length > shown.length ? ', …' : '';
  return `${value.length} × ${of} [${shown.join(', ')}${more}]`;
}

function valueText(value: MetadataValue): string {
  if (value.type === 'array') return arrayText(value);
  if (value.type !== 'string') return `${value.type} ${String(value.value)}`;
  const isLong = value.value.length > SHOWN_MAX;
  const shown = JSON.stringify(value.value.slice(0, SHOWN_MAX));
  return isLong ? `${shown}… (${value.value.length} characters)` : shown;
}
