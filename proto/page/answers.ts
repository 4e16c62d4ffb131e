/** What the dashboard's server answers, beside the overview and the JSON of commands. */

import type { Computer } from '../reports/computer.ts';

export interface PageSetup {
  readonly computer: Computer;
  /** Where outputs go unless the user chooses another folder. */
  readonly folder: string;
  /** Whether the user has entered a hub token. */
  readonly hasToken: boolean;
  /** The port for other machines. It is `fixed` if `quantd up`, `join` or a service has decided about it. */
  readonly lan: 'closed' | 'open' | 'fixed';
}

/** The first line of the answer to `choose`: the model as the commands get it, with absolute paths. */
export interface ResolvedModel {
  readonly type: 'resolved';
  readonly source: string;
  readonly base?: string | undefined;
}

/** The first line of the answer to `plan`. */
export interface ResolvedFolder {
  readonly type: 'folder';
  readonly path: string;
}

export interface FolderEntry {
  readonly name: string;
  readonly path: string;
  /** `model` is a folder with a checkpoint or an adapter. */
  readonly kind: 'folder' | 'model' | 'gguf';
}

export interface FolderListing extends FolderEntry {
  /** Absent at the top of a drive. */
  readonly parent?: string | undefined;
  readonly entries: readonly FolderEntry[];
  /** The number of entries that are not listed, because there are too many. */
  readonly omitted: number;
  /** The home folder and the drives. */
  readonly places: readonly FolderEntry[];
}

/** The file that a finished `quantize` or `release` has made. `GET /v1/results` lists them, the newest first. */
export interface RunResult {
  readonly run: number;
  readonly model: string;
  /** Of its first part. */
  readonly path: string;
  readonly bytes: number;
  /** ISO 8601. */
  readonly ended: string;
  /** Absent if the file was not scored. */
  readonly score?: { readonly kld: number; readonly verdict: string } | undefined;
  /** The share of the plain type's error that it does not have; absent if they were not compared. */
  readonly gain?: { readonly plain: string; readonly share: number } | undefined;
  /** Absent if the file has been moved or deleted. */
  readonly usage?: ResultUsage | undefined;
}

export interface ResultUsage {
  /** The llama.cpp command. */
  readonly command: string;
  /** A name for it in Ollama; absent if Ollama cannot serve it. */
  readonly ollamaName?: string | undefined;
}
