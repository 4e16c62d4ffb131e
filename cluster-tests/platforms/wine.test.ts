/**
 * Goal: the package for Windows makes the bytes of Linux, alone and in a cluster with it.
 * Method: Wine, with one instruction set. strict.test.ts covers the rules that Wine does not enforce.
 *
 * @module-tag long
 */

import { cpSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import { launcher } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';
import { isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';
import type { Machine } from './machine.ts';
import { BEST, BEST_FILE, linuxDigests, prepareMachine, scenarios } from './scenarios.ts';
import { installUnderWine, provideWindowsNode, type Wine } from './wine.ts';

// The first run compiles zig's runtime and the kernels.
const SLOW_MS = 40 * 60_000;
const node = provideWindowsNode();

describe.skipIf(node === undefined)('under Wine', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let wine: Wine | undefined;
  let windows: Machine;
  let linux: Machine;
  beforeAll(async () => {
    scratch = await makeScratch('wine');
    wine = await installUnderWine(node ?? '', join(scratch.path, 'wine'));
    windows = prepareMachine(join(wine.drive, 'My Modèles'), wine.quantd);
    linux = prepareMachine(join(scratch.path, 'linux'), {
      command: [process.execPath, launcher],
      separator: '/',
    });
  }, SLOW_MS);
  afterAll(async () => {
    wine?.stop();
    await scratch.remove();
  });
  const machinesFrom = (first: string) =>
    first === 'Windows' ? ([windows, linux] as const) : ([linux, windows] as const);

  test.each(Object.entries(scenarios))('%s', async (name, scenario) => {
    expect(windows.digest(await scenario(windows))).toBe(linuxDigests[name]);
  });

  test.each(sampleEvery(['Windows', 'Linux'], 2))(
    'a release made on %s is reproduced on the other OS',
    async (system) => {
      const [maker, checker] = machinesFrom(system);
      await maker.run(`release ./inputs/qwen3 ${BEST} --share-calibration --out ./sent`);
      const lock = readFileSync(join(maker.folder, 'sent/m-GGUF/quantd.lock.json'), 'utf8');
      expect(lock).not.toMatch(/inputs|C:/);
      cpSync(join(maker.folder, 'sent/m-GGUF'), join(checker.folder, 'received'), {
        recursive: true,
      });
      await checker.run('verify ./received --source ./inputs/qwen3');
      const output = await checker.run(
        'reproduce ./received/quantd.lock.json --source ./inputs/qwen3 --data ./checker --json',
      );
      expect(output).toContain('"isSame":true');
    },
  );

  test.each(sampleEvery(['Windows', 'Linux'], 2, 1))(
    'a coordinator on %s uses a worker on the other OS',
    async (system) => {
      const [coordinator, worker] = machinesFrom(system);
      const up = coordinator.start('up --threads 0 --listen 127.0.0.1:0 --data ./coordinator');
      onTestFinished(up.kill);
      const joined = worker.start(
        `join ${await up.waitFor(/qd1[\w-]{40,}/)} --name spare --threads 1 --data ./worker`,
      );
      onTestFinished(joined.kill);
      await up.waitFor(/spare .* is connected/);

      const output = await coordinator.run(
        `quantize ./inputs/qwen3 ${BEST} --out ./cluster --data ./coordinator --json`,
      );
      expect(output).toMatch(/"type":"done".*"name":"spare"/);
      expect(coordinator.digest(`cluster/${BEST_FILE}`)).toBe(linuxDigests['resumed']);
      await worker.run('leave --data ./worker');
      expect(await joined.exitCode).toBe(0);
    },
  );

  test('the other commands work', async () => {
    const commands = {
      'imatrix ./inputs/qwen3 --calibration ./inputs/text.txt --chunks 2 --ctx 64 --out ./misc/i.gguf':
        /misc\/i\.gguf/,
      'quantize ./inputs/qwen3 --type Q4_0 --imatrix ./misc/i.gguf --out ./misc/m.gguf --notify echo.%QUANTD_STATE%>notified':
        /misc\/m\.gguf/,
      'score ./inputs/qwen3 ./misc/m.gguf --chunks 2 --ctx 64 --json': /"kld"/,
      'inspect ./misc/m.gguf': /qwen3/,
      'plan ./inputs/qwen3 --type Q4_K_M': /Q4_K_M/,
      'choose ./inputs/qwen3 --fits 1GB': /quantd quantize/,
      status: /avx2/,
      logs: /quantize is done/,
      'dashboard --no-open': /http:\/\/127\.0\.0\.1/,
      doctor: /self-test passed/,
      'clean --all --json': /"freed"/,
    };
    for (const [command, expected] of Object.entries(commands)) {
      expect(await windows.run(command, { HF_HUB_OFFLINE: '1' })).toMatch(expected);
    }
    expect(readFileSync(join(windows.folder, 'notified'), 'utf8')).toContain('done');
  });

  test('imports into LM Studio', async () => {
    const home = join(windows.folder, '../users', userInfo().username, '.lmstudio');
    mkdirSync(home);
    await windows.run('quantize ./inputs/qwen3 --name m --type Q8_0 --out ./studio --lm-studio');
    expect(existsSync(join(home, 'models/quantd/m/m-Q8_0.gguf'))).toBe(true);
  });

  soakTest(
    'a PC with one thread is not taken to be faster than it is',
    async ({ skip }) => {
      skip(await isWithoutRealModel('a real model under Wine'));
      const avx2 = { QUANTD_ISA: 'avx2' };
      const plan = async (machine: Machine, options: string): Promise<RunEstimate> => {
        const command = `plan ${REAL_MODEL} --type Q4_K_M --calibration default --json ${options}`;
        const [estimate = ''] =
          /.*"type":"estimate".*/.exec(await machine.run(command, avx2)) ?? [];
        return JSON.parse(estimate);
      };
      const calibrationSeconds = async (machine: Machine): Promise<number> => {
        const { stages } = await plan(machine, '--solo --threads 1');
        return stages.find(({ stage }) => stage === 'measure')?.seconds ?? 0;
      };
      const ratio = (await calibrationSeconds(windows)) / (await calibrationSeconds(linux));

      const up = linux.start('up --threads 2 --listen 127.0.0.1:0 --data ./fast', avx2);
      onTestFinished(up.kill);
      const invite = await up.waitFor(/qd1[\w-]{40,}/);
      onTestFinished(windows.start(`join ${invite} --name pc --threads 1 --data ./slow`).kill);
      await up.waitFor(/pc .* is connected/);
      const { peers } = await plan(linux, '--data ./fast');
      const [own = 0, pc = 0] = peers.map(({ layers }) => (layers ? layers.to - layers.from : 0));
      console.log(
        `Windows plans ${ratio.toFixed(2)} times Linux's time, and gets ${pc} of ${own + pc} layers`,
      );
      expect(ratio).toSatisfy((each: number) => each > 0.5 && each < 2);
      expect(pc).toSatisfy((layers: number) => layers > 0 && layers < own);
    },
    SLOW_MS,
  );

  soakTest(
    "the README's --best file of a real model is identical to the one made on Linux",
    async ({ skip }) => {
      skip(await isWithoutRealModel('a real model under Wine'));
      const command = `quantize ${REAL_MODEL} --type Q4_K_M --best --out models`;
      for (const machine of [windows, linux]) await machine.run(command);
      const file = 'models/SmolLM2-135M-Instruct-Q4_K_M_MIXR.gguf';
      expect(windows.digest(file)).toBe(linux.digest(file));
    },
    SLOW_MS,
  );
});
