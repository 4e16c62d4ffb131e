/** Goal: the Tab key completes commands, options, values and files. Method: real shells in a real terminal. */

import { spawnSync } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { TYPES } from '../../cli/commands/completions.ts';
import { expertMixes, ftypes } from '../../daemon/core/recipe/ftypes.ts';
import { launcher } from '../support/built.ts';
import { whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';

test('completions offer exactly the supported types', () => {
  expect(TYPES).toEqual([...ftypes, ...expertMixes].map(({ name }) => name));
});

const shells = [
  ['bash', '--norc', 'eval "$(quantd completions bash)"'],
  ['zsh', '-f', 'autoload compinit; compinit -uD; eval "$(quantd completions zsh)"'],
  ['fish', '--no-config', 'quantd completions fish | source'],
] as const;

for (const [shell, bare, load] of shells) {
  const why = whyFails('tmux', '-V') ?? whyFails(shell, '--version');
  if (why !== undefined) console.log(`completions of ${shell}: left out, ${why}`);
  test.skipIf(why !== undefined)(shell, { tags: 'long' }, async () => {
    const { path, remove } = await makeScratch('completions');
    onTestFinished(remove);
    symlinkSync(launcher, join(path, 'quantd'));
    writeFileSync(join(path, 'my model.gguf'), '');
    const env = { HOME: path, SHELL: '/bin/sh', PATH: `${path}:${process.env['PATH']}` };
    const tmux = (...args: string[]): string =>
      spawnSync('tmux', ['-S', join(path, 'tmux'), ...args], { cwd: path, env, encoding: 'utf8' })
        .stdout;
    const shows = async (text: string): Promise<void> =>
      await expect.poll(() => tmux('capture-pane', '-p'), { timeout: 30_000 }).toContain(text);
    tmux('new-session', '-d', '-x', '200', shell, bare);
    onTestFinished(() => void tmux('kill-server'));
    tmux('send-keys', `${load}; echo load''ed`, 'Enter');
    await shows('loaded');
    tmux('send-keys', '-l', 'quantd quanti\tmy\t--overw\t--type=Q8_0,IQ4_X\t');
    await shows('quantd quantize my\\ model.gguf --overwrite --type=Q8_0,IQ4_XS');
  });
}
