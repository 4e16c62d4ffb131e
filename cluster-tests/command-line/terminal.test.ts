/**
 * Goal: a run leaves only its result in a terminal, and --verbose leaves everything.
 * Method: tmux with 80 columns, a tiny model, and a mock of Ollama.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { MockOllama } from '../import/mock-ollama.ts';
import { launcher, root } from '../support/built.ts';
import { whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';

const why = whyFails('tmux', '-V');
if (why !== undefined) console.log(`runs in a terminal: left out, ${why}`);

const scratch = await makeScratch('terminal');
const at = (name: string): string => join(scratch.path, name);
const mock = new MockOllama();
mock.reset({ isGemma4: true });
const env = {
  ...{ HOME: scratch.path, SHELL: '/bin/sh', PATH: `${scratch.path}:${process.env['PATH']}` },
  ...{ LANG: 'C.UTF-8', QUANTD_DATA: at('data'), OLLAMA_HOST: await mock.listen() },
};
symlinkSync(launcher, at('quantd'));
symlinkSync(join(root, 'fixtures/published/gemma4-moe-vision'), at('gemma'));
symlinkSync(join(root, 'fixtures/published/qwen3-moe'), at('qwen'));

afterAll(async () => {
  mock.close();
  await (await findDaemon(at('data')))?.client.end();
  await scratch.remove();
});

let terminals = 0;

/** The lines that the command leaves. Those that the terminal had to break are joined, and so exceed its width. */
async function runInTerminal(command: string): Promise<string[]> {
  const socket = at(`tmux-${terminals++}`);
  const tmux = (...args: string[]): string =>
    spawnSync('tmux', ['-S', socket, ...args], { cwd: scratch.path, env, encoding: 'utf8' }).stdout;
  const read = (): string[] => tmux('capture-pane', '-p', '-J').trimEnd().split(/ *\n/);
  tmux('new-session', '-d', '-x', '80', '-y', '100', `${command}; echo exit $?; sleep 600`);
  tmux('pipe-pane', `cat > '${at('drawn')}'`);
  try {
    await expect.poll(() => read().at(-1), { timeout: 200_000, interval: 500 }).toMatch(/^exit/);
    const lines = read();
    expect(lines.pop(), lines.join('\n')).toBe('exit 0');
    return lines;
  } finally {
    tmux('kill-server');
  }
}

const BEST =
  'quantd quantize gemma --type Q4_K_M --best --chunks 2 --ctx 64 --score-chunks 2 --out models --ollama mine';

test.skipIf(why !== undefined)(
  '--best --ollama shows its file early, and leaves at most ten lines',
  async () => {
    const lines = await runInTerminal(BEST);
    expect(readFileSync(at('drawn'), 'utf8')).toMatch(
      /ready +models\/.*already try it.*run +llama-cli .*scoring/s,
    );
    expect(lines.length, lines.join('\n')).toBeLessThanOrEqual(10);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
    expect(lines.join('\n')).toMatch(
      /^file +models\/\S+_MIXR\.gguf · [\d.]+ .iB\nfile +models\/mmproj-.*\ngain +\d+ % \w+ error than plain Q4_K_M/m,
    );
    expect(lines.at(-1)).toBe('run      ollama run mine');
  },
);

test.skipIf(why !== undefined)(
  'the suggested tune command ends by printing its file and gain',
  async () => {
    const brief = '--ctx 64 --score-chunks 2';
    const best = await runInTerminal(
      `quantd quantize qwen --type Q2_K --best --chunks 2 ${brief} --out small`,
    );
    const [, command] = /^improve +(quantd tune (?:.*\\\n)*.*)$/m.exec(best.join('\n')) ?? [];
    const lines = await runInTerminal(`${command} --steps 12 ${brief}`);
    expect(lines.join('\n')).toMatch(
      /^file +small\/\S+-tuned\.gguf .*\ngain .* scoring text\n +[\d.]+ ± .*\nscore .* before, .* after\nimport /m,
    );
  },
);

test.skipIf(why !== undefined)(
  '--verbose shows the same output on a terminal as in a pipe',
  async () => {
    const plain = 'quantd quantize gemma --type Q8_0 --out plain --overwrite';
    const firstWords = (lines: readonly string[]): string[] =>
      lines.flatMap((line) => /^[a-z]+(?= {2})/.exec(line) ?? []);
    const verbose = firstWords(await runInTerminal(`${plain} --verbose`));
    expect(verbose).toContain('model');
    expect(firstWords(await runInTerminal(`${plain} | cat`))).toEqual(verbose);
  },
);
