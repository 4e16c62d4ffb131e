/**
 * Goal: `--size` and `--fits` make a file of that size, better than the ordinary type, which its recipe makes again.
 * Method: whole processes on small trained models. llama.cpp makes the same tensors of the recipe's types.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'smol-toml';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { parseBlockType } from '../../daemon/core/recipe/ftypes.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { recipeFile } from '../../proto/formats/recipe-file.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { scoresOf } from '../score/llama-score.ts';
import { root } from '../support/built.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';

const SOURCE = 'fixtures/tiny-gemma4';
const SMALL = 'fixtures/published/qwen3-moe';
const TEXT = ['--calibration', 'default', '--chunks', '16', '--ctx', '64', '--name', 'm'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let mix: EventOf<'mix'>;
const at = (name: string): string => join(scratch.path, name);
const made = (name: string, out = 'out'): string => at(`${out}/m-${name}.gguf`);
const mixOf = (events: readonly { type?: unknown }[]): EventOf<'mix'> =>
  events.find(({ type }) => type === 'mix') as EventOf<'mix'>;
const tensorsOf = async (path: string): Promise<Map<string, Buffer>> =>
  new Map((await readGguf(path)).tensors.map(({ name, bytes }) => [name, bytes]));

async function run(...args: string[]): Promise<Record<string, unknown>[]> {
  return parseEvents(await mustRunQuantd([...args, '--json'], { data: at('data') }));
}

/** The names of the tensors whose bytes differ. */
async function differing(one: string, other: string): Promise<string[]> {
  const others = await tensorsOf(other);
  return [...(await tensorsOf(one))].flatMap(([name, bytes]) =>
    others.get(name)?.equals(bytes) ? [] : name,
  );
}

beforeAll(async () => {
  scratch = await makeScratch('mix');
  const outputs = ['--type', 'Q3_K_M', '--size', 'Q3_K_M', '--out', at('out')];
  mix = mixOf(await run('quantize', SOURCE, ...TEXT, ...outputs));
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('a mix meets its target size, and leaves no other files behind', () => {
  const { size } = statSync(made('Q3_K_M_MIX'));
  expect(mix).toMatchObject({ bytes: size, bytesAsked: statSync(made('Q3_K_M')).size });
  expect(size).toBeLessThanOrEqual(mix.bytesAsked);
  expect(size).toBeGreaterThanOrEqual(0.995 * mix.bytesAsked);
  expect(readdirSync(at('out')).sort()).toEqual([
    '.quantd',
    'm-Q3_K_M.gguf',
    'm-Q3_K_M_MIX.gguf',
    'm-Q3_K_M_MIX.toml',
    'm-imatrix.gguf',
  ]);
});

test('a mix diverges less than the plain type on held-out text', async () => {
  const files = [made('Q3_K_M'), made('Q3_K_M_MIX')];
  const [plain, mixed] = scoresOf(await run('score', SOURCE, ...files, '--ctx', '128'));
  expect(mixed?.all.kld.value).toBeLessThan(0.8 * Number(plain?.all.kld.value));
});

test("a mix's recipe rebuilds it, and a plain type in the same run is unaffected", async () => {
  const args = ['--recipe', String(mix.recipe), '--type', 'Q3_K_M', '--name', 'm'];
  await run('quantize', SOURCE, ...args, '--out', at('again'));
  expect(readFileSync(made('Q3_K_M_MIX', 'again')).equals(readFileSync(made('Q3_K_M_MIX')))).toBe(
    true,
  );
  expect(await differing(made('Q3_K_M', 'again'), made('Q3_K_M'))).toEqual([]);
});

test.skipIf(whyNoOracle() !== undefined)(
  "llama.cpp produces the same tensors from the mix's recipe and the tied imatrix entry",
  async () => {
    const [output] = recipeFile.parse(parse(readFileSync(String(mix.recipe), 'utf8'))).output;
    const lines = output?.tensors ?? [];
    expect(
      lines.filter(({ why }) => !/adds [\d.e-]+ to the KL divergence/.test(why ?? '')),
    ).toEqual([]);
    const tensorTypes = lines.map(({ pattern, type }) => ({
      pattern,
      type: blockTypes[parseBlockType(type)].id,
    }));
    const matrix = await tensorsOf(at('out/m-imatrix.gguf'));
    const numbers = (name: string): Float32Array =>
      new Float32Array(new Uint8Array(matrix.get(name) ?? []).buffer);
    const names = [...matrix.keys()].flatMap((key) => /^(.*)\.in_sum2$/.exec(key)?.[1] ?? []);
    expect(names).toContain('output.weight');
    const importance = names.map((name) => {
      const [sums, counts] = [numbers(`${name}.in_sum2`), numbers(`${name}.counts`)];
      const countAt = (index: number): number =>
        Number(counts[Math.floor((index * counts.length) / sums.length)]);
      const weights = sums.map((sum, index) => (countAt(index) > 0 ? sum / countAt(index) : 1));
      return { name: name === 'output.weight' ? 'token_embd.weight' : name, weights };
    });
    await run('convert', SOURCE, '--type', 'BF16', '--name', 'm', '--out', at('m.gguf'));
    const oracle = openOracle();
    onTestFinished(() => oracle.close());
    await oracle.quantize({
      input: at('m.gguf'),
      output: at('theirs.gguf'),
      ftype: 'Q3_K_M',
      tensorTypes,
      importance,
    });
    expect(await differing(at('theirs.gguf'), made('Q3_K_M_MIX'))).toEqual([]);
  },
);

test('repeating the command does not recalibrate, or overwrite an edited recipe', async () => {
  const edited = `# mine\n${readFileSync(String(mix.recipe), 'utf8')}`;
  writeFileSync(String(mix.recipe), edited);
  const events = await run('quantize', SOURCE, ...TEXT, '--size', 'Q3_K_M', '--out', at('out'));
  expect(mixOf(events)).toMatchObject({ estimatedKld: mix.estimatedKld, probes: mix.probes });
  expect(JSON.stringify(events)).not.toContain('matrix has no effect');
  expect(
    events.filter(({ stage, bytesPerSecond }) => stage === 'search' && bytesPerSecond !== 0),
  ).toEqual([]);
  expect(readFileSync(String(mix.recipe), 'utf8')).toBe(edited);
});

test.each([
  [['--size', '1kB'], /QD-5601.*IQ2_XXS is/s],
  [['--size', '4,5GB'], /QD-5601.*asked for 4 bytes.*with a unit/s],
  [['--size', 'Q4_K_M', '--pure'], /QD-5411.*a mix ignores --pure/s],
  [['--fits', '64MB'], /QD-5601.*more memory than the 64/s],
  [['--size', '15GiB'], /QD-5602.*Q8_0 is/s],
  [['--size', 'Q4_K_M,q4_k'], /QD-5604/],
  [['--size', 'Q4_K_M', '--prune-layers', '1'], /QD-5603/],
  [['--size', '3 apples'], /15GiB/],
  [['--size', '1MB', '--fits-ctx', '2k'], /needs --fits/],
])('%j is refused before anything is measured', async (args, message) => {
  const { stdout, stderr } = await runQuantd([
    'quantize',
    SMALL,
    ...args,
    '--out',
    at('no'),
    '--solo',
  ]);
  expect(stderr).toMatch(message);
  expect(stdout).not.toMatch(/^measure/m);
});

describe('the mix search', () => {
  // A probe multiplies in I8, and ignores its most divergent tokens.
  test('the probe of the embeddings predicts the divergence of quantizing them to Q4_0', async () => {
    const text = ['--ctx', '32', '--chunks', '16'];
    const args = ['quantize', SMALL, '--name', 'm', '--overwrite'];
    const searched = ['--size', 'Q5_K_M', '--calibration', 'LICENSE', ...text];
    const { probes } = mixOf(await run(...args, ...searched, '--out', at('probed')));
    const patterns = ['--tensor-type', '^token_embd=q4_0', '--tensor-type', '.=bf16'];
    await run(...args, '--type', 'Q4_0', ...patterns, '--out', at('probe.gguf'));
    const [score] = scoresOf(
      await run('score', SMALL, at('probe.gguf'), '--text', 'LICENSE', ...text),
    );
    const { kld = 0 } = probes.find(({ label }) => label === 'token_embd') ?? {};
    const ratio = kld / Number(score?.all.kld.value);
    expect(ratio).toBeGreaterThan(0.4);
    expect(ratio).toBeLessThan(1.2);
  });

  test('a given imatrix takes the place of the short pass and the calibration', async () => {
    const args = ['--size', 'Q3_K_M', '--imatrix', at('out/m-imatrix.gguf'), '--name', 'm'];
    const events = await run('quantize', SOURCE, ...args, '--out', at('given'));
    expect(events.map(({ stage }) => stage)).not.toContain('measure');
    const files = [made('Q3_K_M'), made('Q3_K_M_MIX', 'given')];
    const [plain, mixed] = scoresOf(await run('score', SOURCE, ...files, '--ctx', '128'));
    expect(mixed?.all.kld.value).toBeLessThan(0.8 * Number(plain?.all.kld.value));
  });

  test('a --fits plan needs the memory that choose estimates', async () => {
    const [choice] = parseEvents(
      await mustRunQuantd(['choose', SOURCE, '--fits-ctx', '2k', '--json']),
    ) as unknown as ChoiceReport[];
    const { bytes = 0, memoryBytes = 0 } =
      choice?.types.find(({ ftype }) => ftype === 'Q5_K_M') ?? {};
    const fits = ['--fits', `${(memoryBytes / 2 ** 20).toFixed(3)}MB`, '--fits-ctx', '2k'];
    const events = (await run('plan', SOURCE, ...fits)) as unknown as RunEvent[];
    const [output] = events.find((event) => event.type === 'plan')?.outputs ?? [];
    expect(output?.file).toMatch(/-Q5_K_M_MIX\.gguf$/);
    expect(Number(output?.bytes) / bytes).toBeCloseTo(1, 2);
    const stages = events.find((event) => event.type === 'estimate')?.stages;
    expect(stages).toContainEqual({ stage: 'search', seconds: expect.any(Number) });
  });

  test.each(
    sampleEvery(
      [
        'published/qwen35',
        'published/qwen35-moe',
        'published/gpt-oss',
        'published/qwen3-fp8',
        'tiny-gemma4-e',
      ],
      5,
      4,
    ),
  )('meets the target size for %s, plain and refined', async (name) => {
    const args = [...TEXT, '--size', 'Q5_K_M', '--refine', '--out', at(name)];
    const found = mixOf(await run('quantize', `fixtures/${name}`, ...args));
    expect(found.bytes).toBeLessThanOrEqual(found.bytesAsked);
    expect(found.bytes).toBeGreaterThanOrEqual(0.995 * found.bytesAsked);
    expect(found.probes.filter(({ kld }) => !(kld > 0))).toEqual([]);
    const refined = made('Q5_K_M_MIXR', name);
    // Its header has three more keys.
    expect(statSync(refined).size).toBeLessThanOrEqual(found.bytesAsked + 128);
    expect(await differing(refined, made('Q5_K_M_MIX', name))).not.toEqual([]);
  });

  soakTest(
    'finds the same mix on a cluster as on one machine, and its release reproduces',
    async () => {
      const hub = await startHub(
        await directoryRepository(join(root, SMALL), { name: 'org/model' }),
      );
      onTestFinished(() => hub.close());
      const nas = await startCoordinator(scratch.path);
      await startWorkers(scratch.path, nas, [{ name: 'a' }, { name: 'b', threads: 2 }]);
      const release = async (...args: string[]): Promise<readonly RunEvent[]> => {
        const all = ['release', 'org/model', ...TEXT, ...args, '--out', at('pool'), '--json'];
        const running = startRun(all, nas.data, { HF_ENDPOINT: hub.url });
        await running.done;
        return running.events;
      };
      const pooled = mixOf(await release('--size', 'Q5_K_M'));
      const alone = mixOf(
        await run('quantize', SMALL, ...TEXT, '--size', 'Q5_K_M', '--out', at('alone')),
      );
      expect([pooled.probes, pooled.estimatedKld]).toEqual([alone.probes, alone.estimatedKld]);
      await release('--type', 'Q5_K_M');
      const folder = at('pool/m-GGUF');
      expect(
        await differing(made('Q5_K_M_MIX', 'pool/m-GGUF'), made('Q5_K_M_MIX', 'alone')),
      ).toEqual([]);
      expect(readFileSync(`${folder}/README.md`, 'utf8')).toContain('m-Q5_K_M_MIX.gguf');
      await mustRunQuantd(['verify', folder, '--source', SMALL]);
      const again = await mustRunQuantd([
        'reproduce',
        `${folder}/quantd.lock.json`,
        '--source',
        SMALL,
        '--solo',
        '--json',
      ]);
      expect(mixOf(parseEvents(again))).toBeUndefined();
    },
  );
});
