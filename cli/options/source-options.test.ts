/** What a SOURCE of the command line is taken for. */

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Command } from 'commander';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import {
  hubOf,
  matrixFile,
  type SourceOptions,
  sourceFields,
  sourceOf,
  withSourceOptions,
} from './source-options.ts';

const before = process.cwd();
let directory: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-source-'));
  process.chdir(directory);
});
afterEach(() => {
  process.chdir(before);
  rmSync(directory, { recursive: true });
});

test('suggests the WSL equivalent of a Windows path', () => {
  expect(() => sourceOf('C:\\models\\tiny')).toThrow(
    expect.objectContaining({
      fault: expect.objectContaining({ hint: 'in WSL it is /mnt/c/models/tiny' }),
    }),
  );
});

test('a source is an existing path unless prefixed with hf:, and is otherwise judged by its form', () => {
  mkdirSync('org/here', { recursive: true });
  expect(sourceOf('org/here')).toBe(join(process.cwd(), 'org/here'));
  expect(sourceOf('hf:org/here')).toBe('hf:org/here');
  expect(sourceOf('org/there@v1')).toBe('hf:org/there@v1');
  for (const path of ['there', './org/there', '/org/there', 'org/a/b', '../org/there']) {
    expect(sourceOf(path)).toMatch(/^\//);
  }
});

test.each([
  ['https://huggingface.co/org/name', 'hf:org/name'],
  ['https://huggingface.co/org/name/?library=transformers', 'hf:org/name'],
  ['https://huggingface.co/org/name/tree/refs%2Fpr%2F7', 'hf:org/name@refs/pr/7'],
  ['https://huggingface.co/org/name/blob/main/README.md', 'hf:org/name@main'],
  ['https://huggingface.co/org/name/blob/v2/last/config.json', 'hf:org/name/last@v2'],
  ['https://huggingface.co/org/name/discussions', 'hf:org/name'],
  ['https://huggingface.co/org/name/discussions/12', 'hf:org/name'],
  ['https://huggingface.co/org/name/commits/main', 'hf:org/name@main'],
  ['Https://HuggingFace.co/org/name', 'hf:org/name'],
  ['https://huggingface.co/org/name/blob/main/model.safetensors', 'hf:org/name@main'],
  ['hf.co/org/name/resolve/v1/a/model-00001-of-00002.safetensors', 'hf:org/name/a@v1'],
  ['https://huggingface.co/org/name.', 'hf:org/name'],
  ['org/name:Q8_0,', 'hf:org/name:Q8_0'],
  ['org / name', 'hf:org/name'],
  ['org\n/\nname', 'hf:org/name'],
  ['org/name/', 'hf:org/name'],
  ['org/name.git', 'hf:org/name'],
  ["'org/name'", 'hf:org/name'],
  ['git clone https://huggingface.co/org/name', 'hf:org/name'],
  ['GIT_LFS_SKIP_SMUDGE=1 git clone git@hf.co:org/name.git', 'hf:org/name'],
  ['hf download org/name --local-dir .', 'hf:org/name'],
  ['ollama run hf.co/org/name:Q8_0', 'hf:org/name:Q8_0'],
  ['llama-server -hf org/name:Q8_0', 'hf:org/name:Q8_0'],
  ['https://huggingface.co/org/name/blob/main/q8/m.gguf', 'hf:org/name/q8/m.gguf@main'],
  ['https://huggingface.co/org/name/resolve/v1/m.gguf?download=true', 'hf:org/name/m.gguf@v1'],
  ['https://huggingface.co/org/name/tree/main/run/step-5', 'hf:org/name/run/step-5@main'],
  ['org/name/v1.5', 'hf:org/name/v1.5'],
  ['hf.co/org/name', 'hf:org/name'],
  ['huggingface.co/org/name:Q4_K_M', 'hf:org/name:Q4_K_M'],
  ['org/name:UD-Q4_K_XL@v1', 'hf:org/name:UD-Q4_K_XL@v1'],
  ['hf://org/name', 'hf:org/name'],
  ['hf://org/name@refs/pr/7', 'hf:org/name@refs/pr/7'],
  ['hf://models/org/name@refs/pr/7/q8/m.gguf', 'hf:org/name/q8/m.gguf@refs/pr/7'],
])('converts the URL %s to an hf: source', (address, source) => {
  expect(sourceOf(address)).toBe(source);
});

test("a page of the configured mirror is a repository, and another site's is explained", () => {
  const page = 'https://mirror.example/hub/org/name/tree/v1';
  expect(sourceOf(page, 'https://mirror.example/hub/')).toBe('hf:org/name@v1');
  expect(() => sourceOf(page, 'https://mirror.example/hu')).toThrow('no such file');
});

test('an imatrix path refers to the hub only if it looks like a hub file and matches no local folder', () => {
  mkdirSync('runs');
  expect(matrixFile('org/name/imatrix.dat').path).toBe('hf:org/name/imatrix.dat');
  for (const path of ['m.gguf', 'out/m.gguf', 'runs/old/m.gguf', '/org/name/m.gguf']) {
    expect(matrixFile(path).path).toMatch(/^\//);
  }
});

async function parsed(words: readonly string[]): Promise<SourceOptions> {
  const command = withSourceOptions(new Command())
    .exitOverride()
    .configureOutput({
      writeErr: () => undefined,
    });
  await command.parseAsync([...words], { from: 'user' });
  return command.opts();
}

test('reads the token from a file, and passes it on only for hub sources', async () => {
  writeFileSync('token', 'hf_file\n');
  const options = await parsed(['--hub-url', 'https://mirror', '--hub-token-file', 'token']);
  for (const name of [
    'REQUESTS_CA_BUNDLE',
    'CURL_CA_BUNDLE',
    'NODE_EXTRA_CA_CERTS',
    'SSL_CERT_DIR',
  ]) {
    vi.stubEnv(name, '');
  }
  vi.stubEnv('SSL_CERT_FILE', 'company.pem');
  const certificates = [join(directory, 'company.pem')];
  expect(sourceFields('org/name', options)).toEqual({
    source: 'hf:org/name',
    hub: { url: 'https://mirror', token: 'hf_file', certificates, cache: expect.any(String) },
    keepSource: undefined,
  });
  expect(sourceFields('.', options).hub).toBe(undefined);
  await expect(parsed(['--hub-token-file', 'none'])).rejects.toThrow(/cannot be read: ENOENT/);
  writeFileSync('large', 'x'.repeat(1000));
  await expect(parsed(['--hub-token-file', 'large'])).rejects.toThrow(/a token and nothing else/);
});

describe('hub defaults match the Hugging Face tools', () => {
  const names = [
    ...['HF_TOKEN', 'HUGGING_FACE_HUB_TOKEN', 'HF_TOKEN_PATH', 'HF_HOME', 'HF_HUB_CACHE'],
    ...['HF_HUB_OFFLINE', 'HTTPS_PROXY', 'https_proxy', 'HTTP_PROXY', 'http_proxy'],
    ...['NO_PROXY', 'no_proxy', 'HF_HUB_DISABLE_IMPLICIT_TOKEN', 'HF_PROFILE'],
  ];
  beforeEach(() => {
    for (const name of names) vi.stubEnv(name, undefined);
    vi.stubEnv('HF_HOME', directory);
  });
  afterEach(() => {
    vi.unstubAllEnvs();
  });

  test('uses the token saved by hf auth login', () => {
    expect(hubOf({}).token).toBe(undefined);
    writeFileSync('token', 'hf_login\n');
    expect(hubOf({})).toMatchObject({ token: 'hf_login', login: join(directory, 'token') });
    vi.stubEnv('HUGGING_FACE_HUB_TOKEN', 'hf_old');
    expect(hubOf({}).token).toBe('hf_old');
    expect(hubOf({}).login).toBe(undefined);
  });

  test('HF_PROFILE selects a stored login, and never falls back to another account', () => {
    writeFileSync('token', 'hf_home');
    writeFileSync(
      'stored_tokens',
      '[home]\nhf_token = hf_home\n\n[my/work]\r\nhf_token = hf_work\r\n',
    );
    vi.stubEnv('HF_PROFILE', 'my/work');
    const { token, login } = hubOf({});
    expect(token).toBe('hf_work');
    expect(hubOf({ hubUrl: 'https://mirror.example' }).token).toBe(undefined);
    // The daemon and the page's commands get the login in this variable.
    vi.stubEnv('HF_TOKEN_PATH', login);
    expect(hubOf({})).toMatchObject({ token, login });
    vi.stubEnv('HF_PROFILE', 'work');
    expect(hubOf({}, 'upload').token).toBe(undefined);
  });

  test.each([
    ['https://huggingface.co/', 'hf_login'],
    ['https://HuggingFace.co:443', 'hf_login'],
    ['http://huggingface.co', undefined],
    ['https://huggingface.co.example', undefined],
    ['https://mirror.example/huggingface.co', undefined],
  ])('with a login, the token for %s is %s', (hubUrl, token) => {
    writeFileSync('token', 'hf_login');
    expect([hubOf({ hubUrl }).token, hubOf({ hubUrl }, 'upload').token]).toEqual([token, token]);
    vi.stubEnv('HF_TOKEN', 'hf_named');
    expect(hubOf({ hubUrl }).token).toBe('hf_named');
  });

  test('HF_HUB_DISABLE_IMPLICIT_TOKEN leaves the login to uploads', () => {
    writeFileSync('token', 'hf_login');
    vi.stubEnv('HF_HUB_DISABLE_IMPLICIT_TOKEN', '1');
    expect(JSON.stringify(hubOf({}))).not.toMatch(/token|login/);
    expect(hubOf({}, 'upload').token).toBe('hf_login');
    expect(hubOf({ hubTokenFile: 'hf_named' }).token).toBe('hf_named');
  });

  test('expands ~ and $HOME in HF_HOME and HF_HUB_CACHE', () => {
    vi.stubEnv('HOME', directory);
    writeFileSync('token', 'hf_login');
    for (const home of ['~', '$HOME']) {
      vi.stubEnv('HF_HOME', home);
      expect(hubOf({}).token).toBe('hf_login');
      vi.stubEnv('HF_HUB_CACHE', `${home}/models`);
      expect(hubOf({}).cache).toBe(join(directory, 'models'));
    }
  });

  test('reads the cache, proxy and offline settings from the environment', () => {
    expect(hubOf({})).toMatchObject({ cache: join(directory, 'hub') });
    vi.stubEnv('HF_HUB_CACHE', '/models');
    vi.stubEnv('HF_HUB_OFFLINE', '1');
    vi.stubEnv('HTTPS_PROXY', 'http://proxy:3128');
    vi.stubEnv('NO_PROXY', 'intranet');
    const proxy = { https: 'http://proxy:3128', except: 'intranet' };
    expect(hubOf({})).toMatchObject({ cache: '/models', offline: true, proxy });
    vi.stubEnv('HTTPS_PROXY', '');
    expect(hubOf({}).proxy).toBe(undefined);
  });
});
