/**
 * Goal: the plan accepts a refined Q4_K_M of models that are far larger than the disks, and needs little memory itself.
 * Method: the headers of Qwen3-235B, and of the same architecture with a trillion weights, on the loopback hub; sparse
 * file systems of 250 GB. The soak sets QUANTD_SOAK, and plans the larger model too.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import { root } from '../support/built.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import {
  generatedRepository,
  memoryRepository,
  type Repository,
} from '../support/hub/repository.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { ImageDisks } from '../support/small-disk.ts';

const GB = 1e9;
// This is the default of transformers 5.
const SHARD_BYTES = 50 * GB;
const qwen235 = { hidden: 4096, layers: 94, kvHeads: 4, experts: 128, width: 1536, words: 151_936 };
const trillion = {
  hidden: 7168,
  layers: 61,
  kvHeads: 8,
  experts: 384,
  width: 2048,
  words: 163_840,
};
const [HEADS, HEAD] = [64, 128];

type Listed = readonly [name: string, ...shape: number[]];

function tensorsOf({ hidden, layers, kvHeads, experts, width, words }: typeof qwen235): Listed[] {
  const ofLayer: Listed[] = [
    ['input_layernorm', hidden],
    ['post_attention_layernorm', hidden],
    ['self_attn.q_norm', HEAD],
    ['self_attn.k_norm', HEAD],
    ['self_attn.q_proj', HEADS * HEAD, hidden],
    ['self_attn.k_proj', kvHeads * HEAD, hidden],
    ['self_attn.v_proj', kvHeads * HEAD, hidden],
    ['self_attn.o_proj', hidden, HEADS * HEAD],
    ['mlp.gate', experts, hidden],
  ];
  for (let expert = 0; expert < experts; expert++) {
    const of = `mlp.experts.${expert}`;
    ofLayer.push(
      [`${of}.gate_proj`, width, hidden],
      [`${of}.up_proj`, width, hidden],
      [`${of}.down_proj`, hidden, width],
    );
  }
  const inLayers = Array.from({ length: layers }, (_, layer) =>
    ofLayer.map(([name, ...shape]): Listed => [`model.layers.${layer}.${name}`, ...shape]),
  );
  return [
    ['model.embed_tokens', words, hidden],
    ...inLayers.flat(),
    ['model.norm', hidden],
    ['lm_head', words, hidden],
  ];
}

const bytesOf = ([, ...shape]: Listed): number =>
  shape.reduce((product, size) => product * size, 2);

/** Shards are filled layer by layer. Within each, the tensors are sorted by name. */
function listShards(model: typeof qwen235): Listed[][] {
  const shards: Listed[][] = [];
  let freeBytes = 0;
  for (const tensor of tensorsOf(model)) {
    if (bytesOf(tensor) > freeBytes) {
      shards.push([]);
      freeBytes = SHARD_BYTES;
    }
    shards.at(-1)?.push(tensor);
    freeBytes -= bytesOf(tensor);
  }
  return shards.map((shard) => shard.sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Its weights are zeros, which are never stored. */
function repositoryOf(name: string, model: typeof qwen235): Repository {
  const shards = listShards(model).map((tensors) => {
    const header: Record<string, object> = {};
    let bytes = 0;
    for (const listed of tensors) {
      const [tensor, ...shape] = listed;
      const end = bytes + bytesOf(listed);
      header[`${tensor}.weight`] = { dtype: 'BF16', shape, data_offsets: [bytes, end] };
      bytes = end;
    }
    return { header, bytes };
  });
  const digits = (number: number): string => String(number).padStart(5, '0');
  const files = shards.map(({ header, bytes }, at) => {
    const text = Buffer.from(`${' '.repeat(8)}${JSON.stringify(header)}`);
    text.writeBigUInt64LE(BigInt(text.length - 8));
    const read = (offset: number, length: number): Uint8Array => {
      const part = new Uint8Array(length);
      part.set(text.subarray(offset, offset + length));
      return part;
    };
    const path = `model-${digits(at + 1)}-of-${digits(shards.length)}.safetensors`;
    return { path, bytes: text.length + bytes, read, tensors: Object.keys(header) };
  });
  const read = (file: string): string =>
    readFileSync(join(root, 'fixtures/published/qwen3-moe', file), 'utf8');
  const config = {
    ...JSON.parse(read('config.json')),
    ...{ hidden_size: model.hidden, num_hidden_layers: model.layers, vocab_size: model.words },
    ...{ num_attention_heads: HEADS, num_key_value_heads: model.kvHeads, head_dim: HEAD },
    ...{
      num_local_experts: model.experts,
      num_experts_per_tok: 8,
      moe_intermediate_size: model.width,
    },
  };
  const places = files.flatMap(({ path, tensors }) => tensors.map((tensor) => [tensor, path]));
  const small = memoryRepository({
    'config.json': JSON.stringify(config),
    'model.safetensors.index.json': JSON.stringify({ weight_map: Object.fromEntries(places) }),
    ...Object.fromEntries(
      ['tokenizer.json', 'tokenizer_config.json', 'chat_template.jinja'].map((file) => [
        file,
        read(file),
      ]),
    ),
  });
  const large = generatedRepository(files, { name });
  return { ...large, files: [...small.files, ...large.files] };
}

describe.skipIf(requireOrSkip('large disks', whyNoRoot() ?? whyFails('which', 'mkfs.ext4')))(
  'plans for 250 GB disks',
  () => {
    const disks = new ImageDisks();
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    beforeAll(async () => {
      scratch = await makeScratch('large-plans');
    });
    afterEach(async () => {
      await endDaemons();
      disks.removeAll();
    });
    afterAll(() => scratch.remove());

    const machine = (name: string, ...args: string[]): Promise<Daemon> =>
      startDaemon([...args, '--name', name], {
        data: `${disks.mount(join(scratch.path, name), 250 * GB)}/data`,
      });

    async function plan(
      { data, pid }: Daemon,
      model: typeof qwen235,
      ...more: string[]
    ): Promise<RunEstimate> {
      const hub = await startHub(repositoryOf('test-org/large', model));
      const args = [
        'release',
        'test-org/large',
        '--hub-url',
        hub.url,
        '--out',
        `${data}/../out`,
        '--type',
        'Q4_K_M_R',
      ];
      const run = startRun([...args, '--dry-run', '--json', ...more], data);
      const { seconds } = await run.done.finally(() => hub.close());
      const estimate = run.events.find((event) => event.type === 'estimate');
      if (estimate === undefined) throw new Error('the plan has no estimate');
      const peak =
        1024 * Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
      const { sourceBytes, outputBytes, stream, peers } = estimate;
      const needs = peers.map(({ diskBytes, ramBytes }) => ({ diskBytes, ramBytes }));
      console.log(JSON.stringify({ sourceBytes, outputBytes, stream, needs, seconds, peak }));
      expect(estimate).toMatchObject({ faults: [], stream: { downloads: 1 } });
      expect(peak).toBeLessThan(GB);
      return estimate;
    }

    test('Qwen3-235B fits on one machine', async () => {
      const { sourceBytes, outputBytes, peers } = await plan(await machine('alone', 'up'), qwen235);
      expect(sourceBytes).toBeGreaterThan(470 * GB);
      expect(peers[0]?.diskBytes).toBeGreaterThan(outputBytes + (2 * sourceBytes) / qwen235.layers);
    });

    test('a trillion-parameter model fits on four machines', async ({ skip }) => {
      skip(process.env['QUANTD_SOAK'] === undefined, 'it takes a minute: npm run soak');
      const nas = await machine('nas', 'up', '--listen', '127.0.0.1:0');
      for (const name of ['a', 'b', 'c']) await machine(name, 'join', nas.token, '--disk', '240GB');
      await untilCluster(nas, (view) => connectedNames(view).length === 3, 'whole');
      const { sourceBytes, outputBytes, peers } = await plan(nas, trillion, '--leave');
      expect(sourceBytes).toBeGreaterThan(2000 * GB);
      expect(peers.reduce((sum, { diskBytes }) => sum + diskBytes, 0)).toBeGreaterThan(outputBytes);
    });
  },
);
