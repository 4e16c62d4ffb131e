/**
 * Goal: no file whose logits are NaN in llama.cpp is made by default, or recommended or scored without a warning.
 * Method: fixtures with one very large FFN, and the logits of libllama.
 *
 * @module-tag long
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { openPublished } from '../published/edited.ts';
import { listGguf } from '../published/listing.ts';
import { scoresOf } from '../score/llama-score.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { reshardedRepository } from '../support/hub/resharded.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';

const SHORT = ['--chunks=2', '--ctx=64'];
const ALLOW = '--allow=QD-2911';
const TOKENS = Array.from({ length: 16 }, (_, at) => 40 + 7 * at);
const BF16_MANTISSA_BITS = 7;

describe.skipIf(whyNoOracle() !== undefined)('activations that overflow F16', () => {
  const oracle = openOracle({ threads: 1 });
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  const at = (...parts: string[]): string => join(scratch.path, ...parts);
  beforeAll(async () => {
    scratch = await makeScratch('overflow');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  /** Multiplies the first layer's up projections, and the gates of its experts, by 2^exponent. */
  async function enlarged(name: string, exponent: number): Promise<string> {
    const model = await openPublished(name);
    for (const [key, tensor] of model.tensors) {
      if (!/layers\.0\.mlp\.(.*up_proj|experts.*gate_proj)/.test(key)) continue;
      const words = new Uint16Array(new Uint8Array(tensor.bytes).buffer);
      const { buffer } = words.map((word) => word + (exponent << BF16_MANTISSA_BITS));
      model.tensors.set(key, { ...tensor, bytes: new Uint8Array(buffer) });
    }
    return await model.write(at('sources'));
  }

  async function run(...args: string[]): Promise<RunEvent[]> {
    return parseEvents(await mustRunQuantd([...args, '--json'])) as unknown as RunEvent[];
  }

  const noticesOf = (events: readonly RunEvent[]): string =>
    events.flatMap((event) => (event.type === 'notice' ? [event.text] : [])).join('\n');

  /** Some output matrices turn NaN into logits that are all 0. */
  async function hasValidLogits(file: string): Promise<boolean> {
    const [logits = []] = await oracle.allLogits(file, [TOKENS]);
    return logits.every((row) => row.every(Number.isFinite) && row.some((logit) => logit !== 0));
  }

  test.each(
    sampleEvery(
      [
        ['gemma3', 14, 'blk.0.ffn_down.weight'],
        ['qwen3-moe', 11, 'blk.0.ffn_down_exps.weight'],
      ],
      2,
      1,
    ),
  )(
    '%s: the --best file avoids the overflow, and score reports the files that do not',
    async (name, exponent, tensor) => {
      const source = await enlarged(name, exponent);
      const quantize = ['quantize', source, '--name=m', '--out', at(name)];
      const best = await run(...quantize, '--type=Q4_K_M', '--best', '--score-chunks=1', ...SHORT);
      expect(best.map(({ type }) => type)).toContain('recommendation');
      await run(...quantize, '--type=F16,Q4_1,Q8_0', ALLOW);
      const files = ['F16', 'Q4_1', 'Q8_0', 'Q4_K_M_MIXR'].map((type) =>
        at(name, `m-${type}.gguf`),
      );
      expect(await Promise.all(files.map(hasValidLogits))).toEqual([false, false, true, true]);
      // The second time, the scores are stored.
      for (const _ of [1, 2]) {
        const events = await run('score', source, ...files, ...SHORT);
        const found = [{ tensor, device: 'cpu', peak: expect.any(Number) }];
        const overflows = scoresOf(events).map((score) => score.overflows);
        expect(overflows).toEqual([found, found, undefined, undefined]);
        expect(noticesOf(events)).toMatch(
          /QD-2911 .*NaN \(.*m-Q4_1.gguf\): on any device, in .*ffn_down/,
        );
      }
    },
  );

  const PLAIN = ['F16', 'Q4_1', 'Q5_K_M', 'Q4_0'];

  test.each([
    ['a probe', []],
    ['an imatrix', ['--calibration=default', ...SHORT]],
  ])(
    'with %s, plain types get a safe type where they need it, and can be repeated',
    async (out, options) => {
      const source = await enlarged('gemma3', 14);
      const quantize = [
        'quantize',
        source,
        '--name=m',
        `--type=${PLAIN}`,
        '--mmproj=none',
        ...options,
      ];
      expect(noticesOf(await run(...quantize, '--out', at(out)))).toMatch(
        /Q4_1 has a larger type.*blk.0.ffn_down/,
      );
      await run(...quantize, '--out', at(out, 'usual'), ALLOW);
      const changed = [];
      for (const type of PLAIN) {
        expect(await hasValidLogits(at(out, `m-${type}.gguf`)), type).toBe(true);
        const [safe, usual] = [
          await listGguf(at(out, `m-${type}.gguf`)),
          await listGguf(at(out, 'usual', `m-${type}.gguf`)),
        ];
        const others = safe.tensors.filter(
          (tensor, index) => !isDeepStrictEqual(tensor, usual.tensors[index]),
        );
        changed.push(others.map((tensor) => `${tensor.name} ${tensor.type}`).join());
      }
      const down = 'blk.0.ffn_down.weight';
      expect(changed).toEqual([`${down} BF16`, `${down} Q5_0`, `${down} Q8_0`, '']);
      expect((await run(...quantize, '--out', at(out))).at(-1)).toMatchObject({ unitsMade: 0 });
    },
  );

  test('a conversion to F16 computes no NaN', async () => {
    await run('convert', await enlarged('gemma3', 14), '--type=F16', '--out', at('converted.gguf'));
    expect(await hasValidLogits(at('converted.gguf'))).toBe(true);
  });

  test('only a type that can overflow causes a probe', async () => {
    const source = await enlarged('gemma3', 14);
    const isProbed = async (type: string): Promise<boolean> => {
      const events = await run('plan', source, `--type=${type}`);
      const estimate = events.find((event) => event.type === 'estimate');
      return estimate?.stages.some(({ stage }) => stage === 'measure') === true;
    };
    expect([await isProbed('Q4_K_M,Q8_0,BF16'), await isProbed('Q5_1')]).toEqual([false, true]);
  });

  test('a streamed run replaces the draft that has the usual types', async () => {
    const hub = await startHub();
    onTestFinished(() => hub.close());
    const source = await enlarged('gemma3', 14);
    hub.serve(reshardedRepository(source, { name: 'org/m', shards: 4 }));
    const quantize = [
      'quantize',
      'org/m',
      '--hub-url',
      hub.url,
      '--type=Q5_K_M,Q4_0',
      '--mmproj=none',
    ];
    await run(...quantize, '--stream', '--out', at('streamed'));
    await run(...quantize, '--out', at('stored'));
    expect(digestsOf(at('streamed'))).toEqual(digestsOf(at('stored')));
    expect(await hasValidLogits(at('streamed', 'm-Q5_K_M.gguf'))).toBe(true);
  });

  test('a probed release has no defect, and is verified and reproduced', async () => {
    const source = await enlarged('gemma3', 14);
    await run('release', source, '--name=m', '--type=F16', '--no-score', '--out', at('probed'));
    expect(readFileSync(at('probed', 'm-GGUF', 'README.md'), 'utf8')).not.toContain('QD-2911');
    await run('verify', at('probed', 'm-GGUF'), '--source', source);
    await run('reproduce', at('probed', 'm-GGUF'), '--source', source);
  });

  test.each(
    sampleEvery(
      [
        ['a score', ['--score-chunks=1', '--calibration=none']],
        ['a matrix', ['--no-score', '--calibration=default', ...SHORT]],
      ],
      2,
    ),
  )(
    'a release with only %s and an allowed overflow warns in its card, and is reproduced',
    async (out, options) => {
      const source = await enlarged('gemma3', 14);
      const release = ['release', source, '--name=m', '--type=Q4_1,Q4_0', '--out', at(out), ALLOW];
      expect(noticesOf(await run(...release, ...options))).toMatch(/QD-2911 .*Q4_1/);
      const read = (file: string): string => readFileSync(at(out, 'm-GGUF', file), 'utf8');
      const { outputs } = lockFile.parse(JSON.parse(read('quantd.lock.json'))).lock;
      expect(outputs.filter(({ overflows }) => overflows).map(({ ftype }) => ftype)).toEqual([
        'Q4_1',
      ]);
      expect(read('README.md')).toMatch(/\[Q4_1\].*\*\*avoid\*\*/);
      expect(read('README.md')).toContain('These commands use Q4_0');
      await run('reproduce', at(out, 'm-GGUF'), '--source', source);
    },
  );
});
