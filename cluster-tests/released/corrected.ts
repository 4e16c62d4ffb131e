/** Commands whose results were corrected after a release. scripts/record-data.mjs runs them, and data.test.ts repeats them. */

import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Correction } from '../../proto/corrections.ts';
import { writeUngatedFactors } from '../adapters/seeded.ts';

interface CorrectedCommand {
  readonly correction: Correction;
  readonly args: readonly string[];
  /** The error code, if a new run of the command is refused. */
  readonly refusal?: string;
}

const CALIBRATION = '--calibration default --ctx 64 --chunks 4';

function quantize(correction: Correction, args: string): CorrectedCommand {
  return { correction, args: ['quantize', ...args.split(' ')] };
}

/** The commands, keyed by the last version without their correction. */
export const CORRECTED_COMMANDS: Readonly<Record<string, readonly CorrectedCommand[]>> = {
  '0.4.0': [
    quantize('phi3-name', 'Phi-3.5-mini-instruct --type Q2_K'),
    quantize('template-date', `dated --type Q2_K ${CALIBRATION}`),
    quantize('unused-memory', `latent --fits 124.12MB ${CALIBRATION}`),
  ],
  '0.5.0': [
    quantize('prompt-eos', 'appends-eos --base llama --type Q2_K'),
    quantize('training-data', 'llama --size Q2_K --calibration context.jsonl --ctx 64 --chunks 8'),
  ],
  '0.6.0': [
    quantize('adapter-targets', 'up-only --base nemotron --type Q2_K'),
    quantize('pruned-keys', 'hybrid --type Q2_K --prune-layers 2'),
  ],
  '0.7.0': [
    quantize('embedder-tokens', 'lowercased --type Q4_0'),
    quantize('embedder-settings', 'bidirectional --type Q2_K'),
    { ...quantize('pruned-pattern', 'nope --type Q2_K --prune-layers 1'), refusal: 'QD-3305' },
  ],
};

/** The mix that is also recorded as killed while it calibrates: a corrected one, if that version has any. */
export function interruptedCommand(version: string): readonly string[] {
  const mix = CORRECTED_COMMANDS[version]?.find(
    ({ args }) => args.includes('--size') || args.includes('--fits'),
  );
  return mix?.args ?? `quantize llama --size Q2_K ${CALIBRATION}`.split(' ');
}

/** Writes the checkpoints and texts that the commands name into `directory`. */
export function writeCorrectedSources(fixtures: string, directory: string): void {
  const copies = {
    'Phi-3.5-mini-instruct': 'published/phi3',
    dated: 'published/smollm',
    latent: 'published/deepseek3',
    llama: 'published/llama3',
    nemotron: 'published/nemotron3',
    hybrid: 'published/lfm2',
    lowercased: 'published/bert',
    bidirectional: 'published/qwen3',
    nope: 'published/smollm3',
    'appends-eos': 'adapters/llama-lora',
  };
  for (const [name, fixture] of Object.entries(copies)) {
    cpSync(join(fixtures, fixture), join(directory, name), { recursive: true });
  }
  const template = join(directory, 'dated', 'chat_template.jinja');
  writeFileSync(template, `{{ strftime_now("%Y-%m-%d") }}${readFileSync(template, 'utf8')}`);
  writeTokenizerWithEos(join(directory, 'llama'), join(directory, 'appends-eos'));
  writeUngatedFactors(join(directory, 'up-only'), ['up_proj']);
  writeEmbedderSettings(join(directory, 'lowercased'), join(directory, 'bidirectional'));
  const rows = Array.from({ length: 24 }, (_, count) => ({
    instruction: 'How many files does the folder have?',
    context: `The listing of the folder has ${count} lines.`,
    response: `It has ${count} files.`,
  }));
  const lines = rows.map((row) => `${JSON.stringify(row)}\n`);
  writeFileSync(join(directory, 'context.jsonl'), lines.join(''));
}

/** Saves the base's tokenizer as transformers does after `add_eos_token=True`. */
function writeTokenizerWithEos(base: string, adapter: string): void {
  for (const file of ['tokenizer_config.json', 'chat_template.jinja'])
    cpSync(join(base, file), join(adapter, file));
  const tokenizer = JSON.parse(readFileSync(join(base, 'tokenizer.json'), 'utf8'));
  const processor = tokenizer.post_processor.processors[1];
  const id = '<|eot_id|>';
  processor.single.push({ SpecialToken: { id, type_id: 0 } });
  processor.special_tokens[id] = { id, ids: [393], tokens: [id] };
  writeFileSync(join(adapter, 'tokenizer.json'), JSON.stringify(tokenizer));
}

/** A cased BERT whose texts sentence-transformers lowercases, and a Qwen3 embedder without a causal mask. */
function writeEmbedderSettings(bert: string, qwen: string): void {
  const read = (...path: string[]) => JSON.parse(readFileSync(join(...path), 'utf8'));
  const write = (folder: string, file: string, value: unknown): void =>
    writeFileSync(join(folder, file), JSON.stringify(value));
  const update = (folder: string, file: string, fields: object): void =>
    write(folder, file, { ...read(folder, file), ...fields });

  const { normalizer } = read(bert, 'tokenizer.json');
  update(bert, 'tokenizer.json', { normalizer: { ...normalizer, lowercase: false } });
  update(bert, 'tokenizer_config.json', { do_lower_case: false });
  write(bert, 'sentence_bert_config.json', { do_lower_case: true });

  rmSync(join(qwen, 'chat_template.jinja'));
  mkdirSync(join(qwen, '1_Pooling'));
  update(qwen, 'config.json', { is_causal: false });
  write(qwen, 'modules.json', read(bert, 'modules.json').slice(0, 2));
  write(qwen, '1_Pooling/config.json', { pooling_mode: 'mean' });
}
