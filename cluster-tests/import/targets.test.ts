/**
 * Goal: an import into a newer Ollama gives the template's prompts or fails, and WSL finds Windows' programs.
 * Method: the targets in this process, with mocks of Ollama, cmd.exe and wslpath.
 */

import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, describe, expect, test, vi } from 'vitest';
import { openLmStudio } from '../../cli/import/lm-studio.ts';
import { openOllama } from '../../cli/import/ollama.ts';
import type { Target } from '../../cli/import/target.ts';
import { inferChatFormat } from '../../daemon/core/chat/chat-format.ts';
import { type Format, MockOllama, renderGemma4 } from './mock-ollama.ts';

const folder = mkdtempSync(join(tmpdir(), 'quantd-targets-'));
const mock = new MockOllama();
const host = await mock.listen();
afterEach(() => vi.unstubAllEnvs());
afterAll(() => {
  mock.close();
  rmSync(folder, { recursive: true });
});

function write(name: string, content: string | Buffer = ''): string {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content, { mode: 0o755 });
  return path;
}

const HELLO = [{ role: 'user', content: 'Hello' }] as const;
const plain: Format = (messages) =>
  `${messages.map(({ role, content }) => `<${role}>${content}<end>`).join('')}<assistant>`;
const prefixed =
  (start: string): Format =>
  (messages) =>
    start + plain(messages);
const numbered: Format = (messages) => messages.length + plain(messages);

async function add(
  target: Target,
  template = plain,
  {
    architecture = 'llama',
    weights = 'first',
    hasDate = false,
    hasNewerFormat = false,
    types = ['Q8_0'],
  } = {},
) {
  const tokens = { bos: '', ends: ['<end>'], specials: [] };
  const chat = {
    ...inferChatFormat((messages) => template(messages), tokens),
    hasDate,
    hasNewerFormat,
  };
  const paths = [write('m.gguf', weights)];
  const notes: string[] = [];
  const view = { note: (text: string) => notes.push(text), progress: vi.fn(), step: vi.fn() };
  const imported = await target.add(
    { model: { paths, architecture, types, use: 'chat', mtpLayers: 0, addsEos: false, chat } },
    { view, merge: vi.fn(), signal: new AbortController().signal },
  );
  return { ...imported, notes: notes.join('\n') };
}

describe('Ollama 0.30 to 0.33', () => {
  const open = (name = 'm', overwrite = false): Promise<Target> => {
    vi.stubEnv('OLLAMA_HOST', host);
    return openOllama(name, overwrite);
  };

  test('keeps a Jinja template that it follows, and says when it turns thinking on', async () => {
    mock.reset({
      jinja: (messages, think) => plain(messages) + (think ? '<think>' : ''),
      hasToolsOrThinking: true,
    });
    expect(await add(await open())).toMatchObject({
      chatFormat: 'jinja',
      notes: expect.stringContaining('--think=false'),
    });
    const { template, parser, parameters } = mock.models.get('m') ?? {};
    expect({ template, parser, parameters }).toEqual({ parameters: { stop: ['<end>'] } });
  });

  test('gets a translated template if its own guess drops the default system prompt', async () => {
    const jinja = prefixed('Be kind.');
    mock.reset({ jinja, guess: plain });
    expect((await add(await open(), jinja)).chatFormat).toBe('template');
    expect(mock.render('m', HELLO)).toBe(jinja(HELLO));
    expect([[...mock.models.keys()], mock.rewrites]).toEqual([['m'], 1]);
  });

  test("a Gemma 4 model's name does not change its chat format", async () => {
    mock.reset({ isGemma4: true });
    const small: Format = (messages) => renderGemma4(messages, false);
    await add(await open('from-31b'), small, { architecture: 'gemma4' });
    expect(mock.render('from-31b', HELLO, false)).toBe(small(HELLO));
  });

  test.each([
    ['a wrong guess without a translation', { jinja: numbered, guess: plain }, numbered, 'llama'],
    ['bare messages', { hasToolsOrThinking: true }, plain, 'llama'],
    ['a changed template of Gemma 4', { isGemma4: true }, plain, 'gemma4'],
  ])('refuses %s, and keeps no model', async (_, behavior, template, architecture) => {
    mock.reset(behavior);
    await expect(add(await open(), template, { architecture })).rejects.toThrow('QD-1406');
    expect(mock.models.size).toBe(0);
  });

  test.each([
    ['Nemotron 3 or Cascade 3, by its own choice,', prefixed('3.5'), plain, false, undefined],
    ['Nemotron 3.5', prefixed('3.5'), prefixed('3.5'), false, 'nemotron-3.5-nano'],
    ['Nemotron 3.5, if both formats fit,', plain, plain, true, 'nemotron-3.5-nano'],
  ])('gives %s its own format', async (_, newer, template, hasNewerFormat, renderer) => {
    mock.reset({ forced: { 'nemotron-3-nano': plain, 'nemotron-3.5-nano': newer } });
    await add(await open(), template, { architecture: 'nemotron_h_moe', hasNewerFormat });
    const made = mock.models.get('m');
    expect([made?.renderer, made?.parser]).toEqual([renderer, renderer]);
  });

  test.each([
    ['qwen4exp', true, 'qwen4', 'qwen4'],
    ['qwen4exp', false, 'qwen3.8', 'qwen3.5'],
    ['muse-glimmer', true, 'glimmer-1.5', 'glimmer'],
  ])(
    'falls back to a built-in format for %s (newer: %s)',
    async (architecture, hasNewerFormat, renderer, parser) => {
      const fitting = { 'qwen3.8': plain, qwen4: plain, glimmer: plain, 'glimmer-1.5': plain };
      mock.reset({ forced: { unfit: numbered, ...fitting } });
      await add(await open(), plain, { architecture, hasNewerFormat });
      expect(mock.models.get('m')).toMatchObject({ renderer, parser });
    },
  );

  test('names a type that it cannot read', async () => {
    mock.reset({ createError: 'tensor size overflow' });
    await expect(add(await open(), plain, { types: ['F32', 'Q2_0'] })).rejects.toMatchObject({
      detail: { remedies: [{ text: expect.stringContaining('the type Q2_0') }] },
    });
  });

  test('ignores a date that differs only by time zone', async () => {
    mock.reset({ jinja: prefixed('Friday, 1 Jan 2027'), hasToolsOrThinking: true });
    const imported = await add(await open(), prefixed('Thursday, 31 Dec 2026'), { hasDate: true });
    expect(imported.chatFormat).toBe('jinja');
  });

  test('recognizes a rewritten file, and reports other weights or prompts', async () => {
    mock.reset({ jinja: plain });
    expect((await add(await open())).notes).toContain('unused upload');
    expect((await add(await open())).changed).toBe(false);
    await expect(add(await open(), plain, { weights: 'second' })).rejects.toThrow(
      'already has a different model called',
    );
    mock.behavior = { guess: numbered };
    const repeated = await add(await open());
    expect(repeated.notes).toContain("does not follow the file's chat template");
    expect(repeated.chatFormat).toBeUndefined();
    expect((await add(await open('m', true))).chatFormat).toBe('template');
  });

  test.each([
    ['unknown model architecture', 'QD-1405'],
    ['no space left on device', 'QD-1407'],
  ])('reports "%s" in create as %s', async (createError, code) => {
    mock.reset({ createError });
    await expect(add(await open())).rejects.toThrow(code);
  });
});

test("LM Studio's legacy home folder takes precedence if both exist", async () => {
  for (const home of ['.lmstudio', '.cache/lm-studio']) write(`both/${home}/settings.json`);
  vi.stubEnv('HOME', join(folder, 'both'));
  expect((await add(openLmStudio(false))).folder).toContain('both/.cache/lm-studio/models');
});

describe('WSL', () => {
  test("follows LM Studio's pointer and settings in the Windows profile", async () => {
    const profile = write('profile', Buffer.from('C:\\Profiles\\Zoë B\r\n', 'utf16le'));
    write('bin/cmd.exe', `#!/bin/sh\ncat '${profile}'`);
    write('bin/wslpath', `#!/bin/sh\nprintf '%s' '${folder}/'"$2" | tr -d : | tr '\\\\' /`);
    write('C/Profiles/Zoë B/.lmstudio-home-pointer', 'C:\\studio');
    write('C/studio/settings.json', JSON.stringify({ downloadsFolder: 'D:\\models' }));
    write('D/models/other');
    vi.stubEnv('PATH', `${folder}/bin:${process.env['PATH']}`);
    vi.stubEnv('HOME', folder);
    vi.stubEnv('WSL_DISTRO_NAME', 'Ubuntu');
    await add(openLmStudio(false));
    expect(existsSync(join(folder, 'D/models/quantd/m/m.gguf'))).toBe(true);
  });

  test('says how to reach an Ollama in Windows', async () => {
    const stopped = new MockOllama();
    vi.stubEnv('OLLAMA_HOST', await stopped.listen());
    vi.stubEnv('WSL_DISTRO_NAME', 'Ubuntu');
    stopped.close();
    await expect(openOllama('m', false)).rejects.toMatchObject({
      detail: { hint: expect.stringContaining('mirrored') },
    });
  });
});
