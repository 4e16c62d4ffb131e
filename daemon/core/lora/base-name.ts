/** Finds the places where the base model of an adapter may be. */

import { HUB_PREFIX, parseHubName } from '../../../proto/hub-name.ts';
import type { AdapterConfig } from './adapter-config.ts';

const FOUR_BITS = /(?:-unsloth)?-bnb-4bit$/i;
/** A path into the cache of Hugging Face's tools, on whichever machine. */
const SNAPSHOT = /\/models--([^/]+?)--([^/]+)\/snapshots\/([0-9a-f]{40})\/?$/;

/** The start of an absolute path: a network share, a drive, or the root. */
const ROOT = /^(?:\/\/[^/]+\/[^/]+|[a-z]:)?\//i;

export interface BaseCandidates {
  /** Sources, the most likely first. */
  readonly sources: readonly string[];
  readonly notices: readonly string[];
}

/**
 * @param folder the absolute path of the adapter; undefined on a hub, from where no local path is followed
 */
export function listBaseCandidates(config: AdapterConfig, folder?: string): BaseCandidates {
  const stated = withSlashes(config.base);
  const [, owner, model, commit] = SNAPSHOT.exec(stated) ?? [];
  const [named, revision] = commit ? [`${owner}/${model}`, commit] : [stated, config.revision];
  const original = named.replace(FOUR_BITS, '');
  const isQuantized = original !== named;
  const onHub = `${HUB_PREFIX}${original}${revision && !isQuantized ? `@${revision}` : ''}`;
  const isName = parseHubName(onHub) !== undefined && parseHubName(onHub)?.file === undefined;
  const notice = `the adapter was trained on the 4-bit ${named}: using the 16-bit original, so answers may differ slightly`;
  const paths = folder === undefined || isQuantized ? [] : listPaths(stated, folder);
  return { sources: [...paths, ...(isName ? [onHub] : [])], notices: isQuantized ? [notice] : [] };
}

/** A relative path starts where the trainer ran, which is usually one or two folders above its output. */
function listPaths(stated: string, folder: string): string[] {
  if (stated === '' || stated.includes('\0')) return [];
  const [root] = ROOT.exec(stated) ?? [];
  // Windows sends the user's credentials to any server that a path names.
  const isOwnShare = folder.startsWith('//') && ROOT.exec(folder)?.[0] === root;
  if (stated.startsWith('//') && !isOwnShare) return [];
  if (root !== undefined) return [stated];
  return ['..', '../..'].map((up) => withoutDots(`${folder}/${up}/${stated}`));
}

/** Every folder that a relative path may mean: PEFT starts in the working directory, often a parent of its output. */
export function listBaseFolders(
  config: AdapterConfig,
  folder: string | undefined,
  workingDirectory: string | undefined,
): string[] {
  const base = withSlashes(config.base);
  const isRelative = base !== '' && !ROOT.test(base) && !base.includes('\0');
  if (folder === undefined || !isRelative || FOUR_BITS.test(base)) return [];
  const parents = folder.split('/').map((_, depth) => `${folder}${'/..'.repeat(depth + 1)}`);
  const starts = workingDirectory === undefined ? parents : [workingDirectory, ...parents];
  return [...new Set(starts.map((start) => withoutDots(`${start.replace(/\/$/, '')}/${base}`)))];
}

/** A trainer on Windows writes backslashes. */
function withSlashes(path: string): string {
  return path.replaceAll('\\', '/');
}

function withoutDots(path: string): string {
  const [root = ''] = ROOT.exec(path) ?? [];
  const parts: string[] = [];
  for (const part of path.slice(root.length).split('/')) {
    if (part === '..') parts.pop();
    else if (part !== '' && part !== '.') parts.push(part);
  }
  return root + parts.join('/');
}
