/**
 * Decides whether SOURCE is a path or a hub repository, and how to reach the hub.
 *
 *   arguments, environment ──▶ sourceOf, hubOf ──▶ fields of a request
 */

import { existsSync, readFileSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname } from 'node:path';
import { type Command, InvalidArgumentError, Option, type OptionValues } from 'commander';
import { handledFaults } from '../../proto/handled-faults.ts';
import {
  HUB_PREFIX,
  nameOfAddress,
  parseHubName,
  parseHubSource,
  splitTag,
  unwrapPaste,
} from '../../proto/hub-name.ts';
import { step } from '../../proto/remedy.ts';
import {
  accessOfEnvironment,
  allowsLogin,
  restrictLogin,
} from '../../proto/requests/hub-access.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import { readLogin, selectProfile } from '../../proto/system/hub-login.ts';
import { ReportedFault } from '../client/client.ts';
import { join, resolve } from '../system/paths.ts';
import { system } from '../system/system.ts';
import { givenFile, textOf } from './option-values.ts';
import type { None, OptionsOf } from './shared-options.ts';
import { mountedPath } from './windows-path.ts';

/** `hubTokenFile` has the content of the file. */
export type HubOptions = OptionsOf<typeof withHubOptions<[], None>>;
export type SourceOptions = OptionsOf<typeof withSourceOptions<[], None>>;

export function withHubOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command
    .addOption(
      new Option('--hub-url <url>', 'hub or mirror (default: https://huggingface.co)').env(
        'HF_ENDPOINT',
      ),
    )
    .addOption(hubTokenOption());
}

export const hubTokenOption = () =>
  new Option(
    '--hub-token-file <file>',
    'file containing the hub token (default: HF_TOKEN, or for huggingface.co the token from hf auth login)',
  ).argParser(readToken);

export function withBaseOption<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return command.option(
    '--base <source>',
    'base model of a LoRA adapter (default: the one in its adapter_config.json)',
  );
}

export function withSourceOptions<A extends unknown[], O extends OptionValues>(
  command: Command<A, O>,
) {
  return withBaseOption(withHubOptions(command)).option(
    '--keep-source',
    'keep downloaded files until quantd clean --all',
  );
}

/**
 * The source of a request: a path that exists comes first, `hf:` forces a repository. The address of a
 * repository stands for its name.
 */
export function sourceOf(given: string, hubUrl = process.env['HF_ENDPOINT']): string {
  const pasted = existsSync(given) ? given : unwrapPaste(given);
  const address = existsSync(pasted) ? undefined : nameOfAddress(pasted, hubUrl);
  const text = address ?? pasted;
  const path = resolve(text);
  const mounted = mountedPath(text);
  if (mounted !== undefined && !existsSync(path)) {
    const what = 'this is a Windows path, which does not work in WSL';
    const hint = `in WSL it is ${mounted}`;
    throw new ReportedFault({
      ...handledFaults.sourceMissing,
      file: text,
      what,
      hint,
      remedies: [step(hint)],
    });
  }
  if (text.startsWith(HUB_PREFIX) || existsSync(path)) {
    return text.startsWith(HUB_PREFIX) ? text : path;
  }
  refuseOtherSite(text);
  const name = parseHubSource(splitTag(text).name);
  // A mistyped name in a folder that exists is a missing path.
  const isMistyped =
    address === undefined && name?.folder !== undefined && existsSync(text.replace(/\/.*/, ''));
  return name === undefined || isMistyped ? path : `${HUB_PREFIX}${text}`;
}

function refuseOtherSite(text: string): void {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) return;
  const { origin, hostname, pathname } = new URL(text);
  if (/(^|\.)ollama\.(com|ai)$/.test(hostname)) throw ollamaFault(`${origin}${pathname}`);
  throw new ReportedFault({
    ...handledFaults.sourceMissing,
    file: `${origin}${pathname}`,
    why: 'it is an address, but not on the hub that quantd uses',
    hint: `if that site is a mirror of the hub, set HF_ENDPOINT=${origin}`,
    remedies: [step(ORIGINAL_NAME)],
  });
}

export function withMoreSources<O extends OptionValues>(command: Command<[string], O>) {
  return command
    .argument('[more...]', 'more models, each queued as a run with the same options')
    .option('--keep-going', 'queue the other models if one of them is refused');
}

function isModel(text: string): boolean {
  const found = statSync(text, { throwIfNoEntry: false });
  return found
    ? found.isDirectory() || text.endsWith('.gguf')
    : sourceOf(text).startsWith(HUB_PREFIX);
}

interface ListOptions {
  readonly name?: string;
  readonly out: string;
  readonly imatrix?: string;
  readonly mtp?: string;
  readonly keepGoing?: true;
}

/** The sources of a command that takes several, with one run for each. */
export function sourcesOf(
  first: string,
  more: readonly string[] | undefined,
  { name, out, imatrix, mtp, keepGoing }: ListOptions,
  command: Pick<Command, 'error'>,
): string[] {
  if (more === undefined || more.length === 0) return [first];
  // Such as a second type or text, after a space instead of a comma.
  const stray = keepGoing ? undefined : more.find((text) => !isModel(text));
  if (stray !== undefined) command.error(`error: too many arguments: '${stray}' is not a model`);
  if ((name ?? imatrix ?? mtp) !== undefined || out.endsWith('.gguf')) {
    command.error(
      'error: --name, --imatrix, --mtp and --out FILE.gguf cannot be used with several models',
    );
  }
  return [...new Set([first, ...more])];
}

/** An importance matrix: a path, or a file of a repository. */
export function matrixFile(given: string): { readonly path: string; readonly given: string } {
  const [folder = ''] = system.toPortablePath(given).split('/');
  // A mistyped name in a folder that exists is a missing file, not a name to look up on a hub.
  const isPath = folder === '' || existsSync(folder) || mountedPath(given) !== undefined;
  if (isPath) return givenFile(given);
  const path = sourceOf(given);
  // A bare org/name has no file: it is a path such as out/imatrix.gguf.
  const isBare = path === `${HUB_PREFIX}${given}` && parseHubName(path)?.file === undefined;
  return isBare ? givenFile(given) : { path, given };
}

/** The source and the hub of a request. @param files may be on the hub when the source is not */
export function sourceFields(
  text: string,
  options: SourceOptions,
  files: readonly { readonly path: string }[] = [],
): {
  source: string;
  base?: string;
  workingDirectory?: string;
  hub: HubAccess | undefined;
  keepSource: boolean | undefined;
} {
  refuseOllamaName(unwrapPaste(text));
  const source = sourceOf(text, options.hubUrl);
  const paths = [source, ...files.map(({ path }) => path)];
  // The base model of an adapter may be on the hub.
  const folder = /\.(?:safetensors|bin)$/.test(source) ? dirname(source) : source;
  const isAdapter = existsSync(join(folder, 'adapter_config.json'));
  const usesHub = isAdapter || paths.some((path) => path.startsWith(HUB_PREFIX));
  const hub = usesHub ? hubOf(options) : undefined;
  const base =
    isAdapter && options.base === undefined ? { workingDirectory: resolve() } : baseField(options);
  return { source, ...base, hub, keepSource: options.keepSource };
}

function refuseOllamaName(text: string): void {
  // A single letter before the colon is a drive.
  const isOllamaName = /^[\w.-]{2,}:[\w.-]+$/.test(text) && !text.startsWith(HUB_PREFIX);
  if (!isOllamaName || text.endsWith('.gguf') || existsSync(text)) return;
  throw ollamaFault(text);
}

const ORIGINAL_NAME = 'give the name of the original model on Hugging Face, such as Qwen/Qwen3-8B';

function ollamaFault(text: string): ReportedFault {
  return new ReportedFault({
    ...handledFaults.sourceMissing,
    file: text,
    why: "it looks like a model's name in Ollama",
    hint: ORIGINAL_NAME,
    remedies: [step(ORIGINAL_NAME)],
  });
}

export function baseField({ base, hubUrl }: Pick<SourceOptions, 'base' | 'hubUrl'>): {
  base?: string;
} {
  return base === undefined ? {} : { base: sourceOf(base, hubUrl) };
}

/** As with Hugging Face's own tools, HF_HUB_DISABLE_IMPLICIT_TOKEN does not apply to uploads. */
export function hubOf(
  { hubUrl, hubTokenFile }: HubOptions,
  purpose: 'download' | 'upload' = 'download',
): HubAccess {
  const { HF_HUB_CACHE, HUGGINGFACE_HUB_CACHE } = process.env;
  const token = hubTokenFile ?? tokenOfEnvironment();
  const usesLogin = token === undefined && (purpose === 'upload' || allowsLogin(process.env));
  return restrictLogin({
    ...accessOfEnvironment(process.env, resolve),
    ...(hubUrl === undefined || hubUrl === '' ? {} : { url: hubUrl }),
    ...(token === undefined ? {} : { token }),
    ...(usesLogin ? storedLogin() : {}),
    cache: resolve(expanded(HF_HUB_CACHE || HUGGINGFACE_HUB_CACHE) ?? join(hubHome(), 'hub')),
  });
}

/** A path from the environment; in configuration files no shell has expanded `~` and `$HOME`. */
function expanded(path: string | undefined): string | undefined {
  return path?.replace(/^~(?=[/\\]|$)|\$HOME\b|\$\{HOME\}/g, () => homedir()) || undefined;
}

/** The folder in which Hugging Face's own tools keep files of the user. */
function hubHome(): string {
  const { HF_HOME, XDG_CACHE_HOME } = process.env;
  return (
    expanded(HF_HOME) ?? join(expanded(XDG_CACHE_HOME) ?? join(homedir(), '.cache'), 'huggingface')
  );
}

function tokenOfEnvironment(): string | undefined {
  const { HF_TOKEN, HUGGING_FACE_HUB_TOKEN } = process.env;
  return HF_TOKEN?.trim() || HUGGING_FACE_HUB_TOKEN?.trim() || undefined;
}

/** The token of `hf auth login`, and where it is. An unknown profile gets none, and never another account's. */
function storedLogin(): Pick<HubAccess, 'token' | 'login'> {
  const { HF_TOKEN_PATH, HF_PROFILE } = process.env;
  const active = resolve(expanded(HF_TOKEN_PATH) ?? join(hubHome(), 'token'));
  const profile = HF_PROFILE?.trim();
  const login = profile ? selectProfile(active, profile) : active;
  const token = readLogin(login, readFileSync);
  return token === undefined ? {} : { token, login };
}

// A token is one short line; a longer file is something else.
const TOKEN_FILE_LENGTH_MAX = 512;

/** The token itself, since the daemon may not be able to read the file. */
function readToken(path: string): string {
  const text = textOf(path).trim();
  if (text.length > 0 && text.length <= TOKEN_FILE_LENGTH_MAX) return text;
  throw new InvalidArgumentError('It must contain a token and nothing else.');
}

/** The source of an MTP head. It may be on the hub when the model is not. */
export function headFields(options: HubOptions & { mtp?: string }): {
  mtp?: string;
  hub?: HubAccess;
} {
  if (options.mtp === undefined) return {};
  const { source, hub } = sourceFields(options.mtp, options);
  return { mtp: source, ...(hub && { hub }) };
}
