/**
 * Goal: a source streams through a third of its size in every real layout, and a wrong byte never reaches a named file.
 * Method: twelve generated layers on the loopback hub, a tmpfs that is too small for them, and ordinary runs to compare with.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { RESERVE_BYTES } from '../../daemon/core/estimate/fit.ts';
import { PEFT, writeAdapter } from '../adapters/seeded.ts';
import { root } from '../support/built.ts';
import { generateCheckpoint } from '../support/checkpoints/generate.ts';
import { LAYOUTS, type LayoutName, totalBytes } from '../support/checkpoints/layouts.ts';
import type { VirtualTensor } from '../support/checkpoints/virtual.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { allocatedBytes, usedBytes } from '../support/disk-use.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleUntil } from '../support/sample-until.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';
import { streamedPast } from './streamed.ts';

const MIB = 1 << 20;
const NAME = 'test-org/model';
const CALIBRATION = ['--chunks', '2', '--ctx', '16'];
const BEST = ['--type', 'Q4_K_M', '--best', ...CALIBRATION];
const STRICT = {
  NODE_OPTIONS: `--require "${join(root, 'cluster-tests/platforms/windows-rules.cjs')}"`,
};

// F32 has the fewest weights to compute for its size.
const model = generateCheckpoint({
  name: 'model',
  seed: 5,
  dtype: 'F32',
  shards: 1,
  vocabulary: 512,
  hidden: 256,
  layers: 'SSSSSF'.repeat(2),
  heads: 2,
  kvHeads: 1,
  globalKvHeads: 1,
  headDim: 32,
  globalHeadDim: 64,
  keysAreValues: true,
  dense: 32,
  experts: { count: 4, used: 2, width: 256, form: 'stacked' },
});

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let folders = 0;
const at = (name: string): string => join(scratch.path, name);
const newFolder = (): string => at(String(folders++));

interface Command {
  /** Space for journals, logs, and a layer's sums and activations. */
  readonly temporaryBytes: number;
  args(out: string): string[];
  /** Replaces `args` in the streamed run. */
  streamedArgs?(out: string, ordinaryOut: string): string[];
}

const best: Command = {
  temporaryBytes: 22 * MIB,
  args: (out) => ['quantize', NAME, ...BEST, '--out', out],
};
const plain: Command = {
  temporaryBytes: MIB,
  args: (out) => ['quantize', NAME, '--type', 'Q4_0', '--out', out],
};
const COMMANDS: Readonly<Record<string, Command>> = {
  '--best': best,
  'an uncalibrated type': plain,
  convert: {
    temporaryBytes: MIB,
    args: (out) => ['convert', NAME, '--type', 'BF16', '--out', join(out, 'model.gguf')],
  },
  'an adapter': {
    temporaryBytes: MIB,
    args: (out) => ['quantize', at('adapter'), '--base', NAME, '--type', 'Q8_0', '--out', out],
  },
  reproduce: {
    temporaryBytes: 2 * MIB,
    args: (out) => [
      'release',
      NAME,
      '--type',
      'Q4_0',
      '--calibration',
      'default',
      ...CALIBRATION,
      '--out',
      out,
    ],
    streamedArgs: (out, release) => [
      'reproduce',
      join(release, 'model-GGUF'),
      '--keep',
      '--out',
      out,
    ],
  },
};

beforeAll(async () => {
  scratch = await makeScratch('layouts');
  hub = await startHub();
  const target = 'model.language_model.layers.{0,2,10}.mlp.up_proj';
  writeAdapter(
    at('adapter'),
    { ...PEFT, target_modules: ['up_proj'], layers_to_transform: [0, 2, 10] },
    { [`${target}.lora_A.weight`]: [2, 256], [`${target}.lora_B.weight`]: [32, 2] },
  );
});
afterEach(endDaemons);
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

/** The digests of the finished GGUFs in a folder and its subfolders, by file name. */
function namedFiles(out: string): Record<string, string> {
  if (!existsSync(out)) return {};
  const below = readdirSync(out, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap(({ name }) => Object.entries(namedFiles(join(out, name))));
  return Object.fromEntries([...digestsOf(out), ...below]);
}

const ordinaryOuts = new Map<string, string>();

/** Serves the layout, and returns the output folder of a run that had space for the whole source. */
async function runOrdinarily({ args }: Command, layout: LayoutName): Promise<string> {
  hub.serve(await virtualRepository(NAME, model, LAYOUTS[layout]));
  const key = [layout, ...args('')].join(' ');
  const out = ordinaryOuts.get(key) ?? newFolder();
  if (!ordinaryOuts.has(key)) await mustRunQuantd([...args(out), '--hub-url', hub.url]);
  ordinaryOuts.set(key, out);
  expect(namedFiles(out)).not.toEqual({});
  return out;
}

async function expectStreamed(
  command: Command,
  layout: LayoutName,
  environment: Readonly<Record<string, string>> = {},
): Promise<void> {
  const ordinary = await runOrdinarily(command, layout);
  const third = Math.ceil(totalBytes(model.tensors) / 3);
  const space = allocatedBytes(ordinary) + command.temporaryBytes + third;
  await withSmallDisk(newFolder(), String(space + RESERVE_BYTES), async ({ path }) => {
    const out = join(path, 'out');
    const args = command.streamedArgs?.(out, ordinary) ?? command.args(out);
    const { done } = startRun(
      [...args, '--hub-url', hub.url, '--json', '--solo'],
      join(path, 'data'),
      environment,
    );
    let peak = 0;
    await sampleUntil(done, 10, () => {
      peak = Math.max(peak, usedBytes(path));
    });
    await done;
    expect(namedFiles(out)).toEqual(namedFiles(ordinary));
    // The whole source would fit into the reserve, which is only for journals and the like.
    expect(peak, 'peak disk use').toBeLessThanOrEqual(space + MIB / 4);
  });
}

describe.skipIf(requireOrSkip('small disks', whyNoRoot()))(
  'with space for a third of the source',
  () => {
    const layouts = Object.keys(LAYOUTS) as LayoutName[];
    const cases = Object.entries(COMMANDS).flatMap(([name, command], index) =>
      sampleEvery(layouts, layouts.length, index).map((layout) => [name, layout, command] as const),
    );

    test.each(cases)('%s streams from %s to the same bytes', (_, layout, command) =>
      expectStreamed(command, layout),
    );

    soakTest(
      'a killed search resumes although its segments take space that the outputs need',
      async () => {
        const ordinary = await runOrdinarily(best, 'one-file');
        const diskBytes = 3 * RESERVE_BYTES;
        await withSmallDisk(newFolder(), String(diskBytes), async ({ path }) => {
          const [out, data] = [join(path, 'out'), join(path, 'data')];
          const args = [...best.args(out), '--stream', '--hub-url', hub.url, '--json'];
          const daemon = await startDaemon(['up'], { data });
          await startRun(args, data).until(streamedPast(0.4));
          await daemon.kill();
          const freeBytes = RESERVE_BYTES + allocatedBytes(ordinary) - 2 * MIB;
          writeFileSync(
            join(path, 'filler'),
            new Uint8Array(diskBytes - usedBytes(path) - freeBytes),
          );
          await startRun([...args, '--solo'], data).done;
          expect(namedFiles(out)).toEqual(namedFiles(ordinary));
        });
      },
    );

    test('streaming follows the file rules of Windows', () =>
      expectStreamed(plain, 'two-shards', STRICT));
  },
);

/** Serves one file in which a weight of layer 2, which is used before the hash reaches it, can be wrong. */
async function serveWrongByte(isWrong: (download: number) => boolean) {
  const fault = { isActive: false, downloads: 0 };
  const corrupt = (tensor: VirtualTensor): VirtualTensor => ({
    ...tensor,
    read: (offset, bytes) => {
      const data = tensor.read(offset, bytes);
      // The high byte of a weight, which becomes an outlier of about 1.
      const index = tensor.bytes / 2 + 200_003 - offset;
      if (!fault.isActive || index < 0 || index >= bytes || !isWrong(++fault.downloads))
        return data;
      return data.with(index, 0x3f);
    },
  });
  const tensors = model.tensors.map((tensor) =>
    tensor.name.endsWith('layers.2.experts.gate_up_proj') ? corrupt(tensor) : tensor,
  );
  hub.serve(await virtualRepository(NAME, { ...model, tensors }, LAYOUTS['one-file']));
  fault.isActive = true;
}

const calibrated: Command = {
  temporaryBytes: 0,
  args: (out) => [
    'quantize',
    NAME,
    '--type',
    'Q4_0',
    '--calibration',
    'default',
    ...CALIBRATION,
    '--out',
    out,
  ],
};

/** With --stream and plenty of space, each sweep downloads the weight once. */
async function failOnWrongByte(command: Command) {
  const expected = namedFiles(await runOrdinarily(command, 'one-file'));
  await serveWrongByte((download) => download === 1);
  const { data } = await startDaemon(['up'], { data: newFolder() });
  const out = newFolder();
  const quantize = (...more: string[]) =>
    startRun([...command.args(out), ...more, '--hub-url', hub.url, '--json'], data).done;
  await expect(quantize('--stream')).rejects.toThrow('QD-2514');
  expect(namedFiles(out)).toEqual({});
  return async (...more: string[]): Promise<void> => {
    await quantize(...more);
    expect(namedFiles(out)).toEqual(expected);
  };
}

test('the sums and drafts of a wrong download are not resumed', async () => {
  const expectRepaired = await failOnWrongByte(calibrated);
  await expectRepaired('--stream');
});

test('a run that does not stream discards the blocks of a wrong download', async () => {
  const expectRepaired = await failOnWrongByte(plain);
  await expectRepaired('--keep-source');
});
