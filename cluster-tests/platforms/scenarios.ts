/**
 * Commands that must give the same bytes on every system. digests.json has the results of Linux.
 *
 * They run under the file rules of Windows (strict.test.ts), under Wine (wine.test.ts), and wherever
 * scripts/test-package.mjs is started.
 */

import assert from 'node:assert/strict';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../support/built.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { type Installation, Machine } from './machine.ts';

/** @returns the path of the file that it has made */
type Scenario = (machine: Machine) => Promise<string>;

export const BEST =
  '--name m --type Q4_K_M --best --calibration ./inputs/text.txt --chunks 2 --ctx 64 --score-chunks 1';
export const BEST_FILE = 'm-Q4_K_M_MIXR.gguf';
const RELEASE = `release ./inputs/qwen3 ${BEST} --share-calibration --out ./out`;
export const CHANGED_RELEASE = `${RELEASE} --override-kv general.description=str:changed`;

const fixture = (name: string): string => join(root, 'fixtures', name);

/** Copies the inputs of all scenarios into `folder`. */
export function prepareMachine(folder: string, installation: Installation): Machine {
  const inputs = {
    qwen3: fixture('published/qwen3'),
    llama3: fixture('published/llama3'),
    'training/adapter': fixture('adapters/llama-lora'),
    'text.txt': fixture('evaluation.txt'),
    'kill.cjs': join(root, 'cluster-tests/platforms/kill-after-commit.cjs'),
  };
  for (const [name, from] of Object.entries(inputs))
    cpSync(from, join(folder, 'inputs', name), { recursive: true });
  return new Machine(folder, installation);
}

/** Its base is a relative path with backslashes, and its own chat template lies one folder up. */
const adapter: Scenario = async (machine) => {
  const at = (name: string): string => join(machine.folder, 'inputs', name);
  const configFile = at('training/adapter/adapter_config.json');
  const config = JSON.parse(readFileSync(configFile, 'utf8'));
  writeFileSync(
    configFile,
    JSON.stringify({ ...config, base_model_name_or_path: '.\\inputs\\llama3' }),
  );
  for (const file of ['tokenizer.json', 'tokenizer_config.json'])
    cpSync(at(`llama3/${file}`), at(`training/${file}`));
  writeFileSync(at('training/chat_template.jinja'), '{# trained #}{{ messages[0].content }}');
  await machine.run(
    'quantize ./inputs/training/adapter --name m --type Q4_0 --allow QD-2912 --out ./out/adapter',
  );
  const file = 'out/adapter/m-Q4_0.gguf';
  assert.ok(readFileSync(join(machine.folder, file)).includes('{# trained #}'));
  return file;
};

const streamed: Scenario = async (machine) => {
  const name = 'test-org/streamed';
  const hub = await startHub(reshardedRepository(fixture('published/qwen3'), { name, shards: 4 }));
  try {
    await machine.run(
      `quantize ${name} --hub-url ${hub.url} --stream ${BEST} --out ./out/streamed`,
    );
  } finally {
    await hub.close();
  }
  return `out/streamed/${BEST_FILE}`;
};

/** The model is only in the cache of Hugging Face's tools, from where quantd links it. */
const cached: Scenario = async (machine) => {
  const commit = 'a'.repeat(40);
  const snapshot = join(machine.folder, 'hub-cache/models--test-org--cached/snapshots', commit);
  cpSync(fixture('published/qwen3'), snapshot, { recursive: true });
  await machine.run(`quantize test-org/cached@${commit} --type Q8_0 --out ./out/cached.gguf`, {
    HF_HUB_OFFLINE: '1',
  });
  return 'out/cached.gguf';
};

const tuned: Scenario = async (machine) => {
  await machine.run('quantize ./inputs/qwen3 --type Q2_K --out ./out/plain.gguf');
  await machine.run(
    'tune ./inputs/qwen3 ./out/plain.gguf --steps 8 --ctx 64 --score-chunks 2 --out ./out/tuned.gguf',
  );
  return 'out/tuned.gguf';
};

const resumed: Scenario = async (machine) => {
  const command = `quantize ./inputs/qwen3 ${BEST} --out ./out/resumed --solo --data ./killed`;
  const killed = machine.start(command, { NODE_OPTIONS: '--require ./inputs/kill.cjs' });
  assert.notEqual(await killed.exitCode, 0);
  assert.match(killed.output(), /QD-7105/);
  assert.match(readdirSync(join(machine.folder, 'out/resumed')).join(), /\.part/);
  await machine.run(command);
  return `out/resumed/${BEST_FILE}`;
};

const released: Scenario = async (machine) => {
  await machine.run(RELEASE);
  // A new header replaces the finished file.
  await machine.run(CHANGED_RELEASE);
  await machine.run('verify ./out/m-GGUF');
  return `out/m-GGUF/${BEST_FILE}`;
};

/** Splits, merges and edits in place, below a path that is longer than the classic limit of Windows. */
const edited: Scenario = async (machine) => {
  const folder = `./out/${'modèle-模型-'.repeat(12)}/${'long'.repeat(30)}`;
  await machine.run(`convert ./inputs/llama3 --type F16 --out ${folder}/m.gguf`);
  await machine.run(`split ${folder}/m.gguf --split-max-tensors 12 --out ./out/parts/`);
  const first = readdirSync(join(machine.folder, 'out/parts')).find((name) =>
    name.startsWith('m-00001'),
  );
  await machine.run(`merge ./out/parts/${first} --out ./out/merged.gguf`);
  await machine.run('retouch ./out/merged.gguf --set general.name=str:edited --in-place');
  return 'out/merged.gguf';
};

export const scenarios = { adapter, streamed, cached, tuned, resumed, released, edited } as const;

export const linuxDigests: Readonly<Record<string, string>> = JSON.parse(
  readFileSync(join(root, 'cluster-tests/platforms/digests.json'), 'utf8'),
);
