/**
 * Goal: names and texts of strangers stay text on the terminal, whatever command shows them, and what is too
 * large or too deep is refused at once, by its limit.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { quantizeRequest } from '../../proto/requests/requests.ts';
import { HOSTILE } from '../support/hostile-text.ts';
import { whyFails } from '../support/privileges.ts';
import { connectQuantd, makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const SOURCE = 'fixtures/tiny-gemma4-k';
// Without the characters that no path and no argument can have.
const hostile = HOSTILE.join(' ').replaceAll('\0', '');
const inPaths = "a\u001b[31m\u009b1A\u202e\n`b` $(id) 'c'";

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...parts: string[]): string => join(scratch.path, ...parts);
const model = (): string => at(inPaths, 'model.gguf');

beforeAll(async () => {
  scratch = await makeScratch('strangers-text');
  mkdirSync(at(inPaths));
  const tensors = [
    { name: 'blk.0.attn_q.weight', shape: [256, 4], type: 'F32' },
    { name: 'output.weight', shape: [256, 4], type: 'F32' },
  ] as const;
  const value = { type: 'string', value: hostile } as const;
  const keys = ['general.architecture', 'general.name', 'general.description'];
  const layout = layoutGguf({ metadata: keys.map((key) => ({ key, value })), tensors });
  const bytes = new Uint8Array(layout.fileBytes);
  bytes.set(layout.header);
  writeFileSync(model(), bytes);
});
afterAll(() => scratch.remove());

test('every command escapes control characters in GGUF metadata and paths', async () => {
  const data = at('data');
  const make = ['--type', 'Q8_0', '--out', at(inPaths, 'out')];
  const commands: Readonly<Record<string, readonly string[]>> = {
    inspect: ['inspect', model()],
    plan: ['plan', model(), '--type', 'Q8_0'],
    quantize: ['quantize', model(), ...make],
    release: ['release', model(), ...make],
    'a missing file': ['quantize', at(inPaths, 'none'), ...make],
    'an unknown option': ['quantize', model(), ...make, `--${inPaths}`],
    runs: ['runs'],
    logs: ['logs'],
    status: ['status'],
    clean: ['clean', '--dry-run'],
  };
  for (const [name, argv] of Object.entries(commands)) {
    const { stdout, stderr } = await runQuantd(argv, { data });
    const output = (stdout + stderr).replaceAll('\n', '');
    expect(output, name).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
    if (!/status|clean/.test(name)) expect(output, name).toContain('\\u{1b}');
  }
});

test('a machine name cannot inject terminal escape sequences', async () => {
  const data = at('named');
  const daemon = await connectQuantd(data, [`--name=${inPaths}`]);
  try {
    const { stdout } = await mustRunQuantd(['status'], { data });
    expect(stdout).toContain('a\\u{1b}[31m\\u{9b}1A\\u{202e}\\n`b`');
    expect(stdout.replaceAll('\n', '')).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
  } finally {
    await daemon.close();
  }
});

const noTerminal = whyFails('tmux', '-V');
if (noTerminal !== undefined) console.log(`a terminal: left out, ${noTerminal}`);

test.skipIf(noTerminal !== undefined)(
  'a terminal shows exactly the lines that were written',
  async () => {
    const argv = ['plan', model(), '--type', 'Q8_0'];
    const { stdout } = await mustRunQuantd(argv, { data: at('data') });
    writeFileSync(at('shown'), stdout);
    const tmux = (...args: string[]): string =>
      spawnSync('tmux', ['-S', at('tmux'), ...args], { encoding: 'utf8' }).stdout;
    // As wide as the longest line, so that none wraps.
    const width = Math.max(...stdout.split('\n').map((line) => 2 * line.length));
    tmux('new-session', '-d', '-x', `${width}`, '-y', '100', `cat '${at('shown')}'; sleep 60`);
    try {
      await expect
        .poll(() => tmux('capture-pane', '-p').trimEnd(), { timeout: 20_000 })
        .toBe(stdout.trimEnd());
    } finally {
      tmux('kill-server');
    }
  },
);

test('--tensor-type-file accepts 1500 entries, and refuses more than 4096', async () => {
  const run = async (lines: number): Promise<string> => {
    const file = at(`types-${lines}`);
    writeFileSync(
      file,
      Array.from({ length: lines }, (_, at) => `blk.${at}.ffn_up=q6_k\n`).join(''),
    );
    const argv = ['plan', SOURCE, '--type', 'Q4_K_M', '--tensor-type-file', file];
    const { stdout, stderr } = await runQuantd(argv, { data: at('data') });
    return stdout + stderr;
  };
  expect(await run(1500)).toContain('dry run: nothing was written');
  expect(await run(5000)).toMatch(/QD-7004.*key tensorTypes\n {2}cause: at most 4096 entries/s);
});

test('deeply nested or oversized metadata and cards get a clear message', async () => {
  const deep = `${'['.repeat(20_000)}${']'.repeat(20_000)}`;
  writeFileSync(at('deep.json'), `{"general.author": ${deep}}`);
  const convert = ['convert', SOURCE, '--type', 'F16', '--out', at('deep.gguf')];
  const refused = await runQuantd([...convert, '--metadata', at('deep.json')], {
    data: at('data'),
  });
  expect(refused.stderr).toMatch(/QD-2309.*key general\.author/s);
  // A stranger's lockfile has the same field.
  const request = {
    kind: 'quantize',
    source: SOURCE,
    out: '/o',
    metadata: { a: JSON.parse(deep) },
  };
  expect(quantizeRequest.safeParse(request).success).toBe(false);
  writeFileSync(at('long.json'), JSON.stringify({ 'general.author': 'x'.repeat(3_000_000) }));
  const long = await runQuantd([...convert, '--metadata', at('long.json')], { data: at('data') });
  expect(long.stderr).toMatch(/QD-7004.*at most 2097152 bytes/s);
  cpSync(SOURCE, at('carded'), { recursive: true });
  writeFileSync(at('carded', 'README.md'), `---\nx: ${deep}\n---\n`);
  const make = ['quantize', at('carded'), '--type', 'Q8_0', '--out', at('carded-out')];
  const { stdout } = await mustRunQuantd(make, { data: at('data') });
  expect(stdout).toMatch(/README\.md.*more than 64 levels/);
});

test('a password in a hub URL is never printed or stored', async () => {
  const data = at('secret');
  for (const address of ['http://me:pass-word@127.0.0.1:9', 'ftp://me:pass-word@127.0.0.1:9']) {
    const argv = ['quantize', 'an-org/a-model', '--type', 'Q8_0', '--out', at('x')];
    const { stderr, stdout } = await runQuantd([...argv, '--hub-url', address], { data });
    expect(stderr).toContain('QD-2517');
    expect(stdout + stderr).not.toContain('pass-word');
  }
  const files = readdirSync(data, { recursive: true, withFileTypes: true }).filter((file) =>
    file.isFile(),
  );
  const texts = files.map((file) => readFileSync(join(file.parentPath, file.name), 'utf8'));
  expect(texts.length).toBeGreaterThan(1);
  expect(texts.join()).not.toContain('pass-word');
});

test('a chat template may have capitals in its name', async () => {
  cpSync(SOURCE, at('tools'), { recursive: true });
  mkdirSync(at('tools', 'additional_chat_templates'));
  writeFileSync(at('tools', 'additional_chat_templates', 'toolUse.jinja'), 'T');
  const out = at('tools.gguf');
  await mustRunQuantd(['convert', at('tools'), '--type', 'F16', '--out', out], {
    data: at('data'),
  });
  const { stdout } = await mustRunQuantd(['inspect', out], { data: at('data') });
  expect(stdout).toMatch(/tokenizer\.chat_template\.toolUse +string +T\n/);
});
