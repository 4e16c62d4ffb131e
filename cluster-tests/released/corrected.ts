/** Commands whose results were corrected after a release. scripts/record-data.mjs runs them, and data.test.ts repeats them. */

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Correction } from '../../proto/corrections.ts';
import { writeUngatedFactors } from '../adapters/seeded.ts';

interface CorrectedCommand {
  readonly correction: Correction;
  readonly args: readonly string[];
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
    'appends-eos': 'adapters/llama-lora',
  };
  for (const [name, fixture] of Object.entries(copies)) {
    cpSync(join(fixtures, fixture), join(directory, name), { recursive: true });
  }
  const template = join(directory, 'dated', 'chat_template.jinja');
  writeFileSync(template, `{{ strftime_now("%Y-%m-%d") }}${readFileSync(template, 'utf8')}`);
  writeTokenizerWithEos(join(directory, 'llama'), join(directory, 'appends-eos'));
  writeUngatedFactors(join(directory, 'up-only'), ['up_proj']);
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
