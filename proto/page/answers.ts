/** What the dashboard's server answers, beside the overview and the JSON of commands. */

import type { Computer } from '../reports/computer.ts';
import type { ListedRun } from '../reports/overview.ts';
import type { ImportRecord } from './import-records.ts';
import type { PageMemory } from './requests.ts';

export interface PageSetup {
  readonly computer: Computer;
  /** The sizes that the user has entered in place of the detected ones. */
  readonly memory: PageMemory;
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
  /** The path that was asked for, if it does not exist. The listing is then of the nearest folder above it. */
  readonly missing?: string | undefined;
  /** Absent at the top of a drive. */
  readonly parent?: string | undefined;
  readonly entries: readonly FolderEntry[];
  /** The number of entries that are not listed, because there are too many. */
  readonly omitted: number;
  /** The home folder and the drives. */
  readonly places: readonly FolderEntry[];
}

/** How a file on the disk compares with the one that its run has written. */
export type FileState = 'intact' | 'checking' | 'changed' | 'missing';

/** A model that a `quantize` or `release` has made. `GET /v1/results` lists them, the newest first. */
export interface RunResult {
  readonly run: number;
  readonly model: string;
  /** The name and the path of its first part. */
  readonly file: string;
  readonly path: string;
  /** Of all parts. */
  readonly bytes: number;
  readonly parts: number;
  /** The worst state of its files, the mmproj included. */
  readonly state: FileState;
  /** The second file of a vision or audio model. */
  readonly mmproj?: ResultMmproj | undefined;
  /** ISO 8601. */
  readonly ended: string;
  /** Absent if the file was not scored. */
  readonly score?: { readonly kld: number; readonly verdict: string } | undefined;
  /** Whether its run was cancelled or has failed after the file was finished. */
  readonly isCutShort: boolean;
  /** The share of the plain type's error that it does not have; absent if they were not compared. */
  readonly gain?: { readonly plain: string; readonly share: number } | undefined;
  /** Present only while the file is intact. */
  readonly usage?: ResultUsage | undefined;
}

export interface ResultMmproj {
  readonly file: string;
  readonly path: string;
  readonly bytes: number;
  readonly state: FileState;
  /** The state of the model's own files. */
  readonly modelState: FileState;
}

export interface PageFailure extends ListedRun {
  readonly isDismissed: boolean;
}

export interface PageResult extends RunResult {
  readonly lastImport?: ResultImport | undefined;
}

export interface ResultImport extends Omit<ImportRecord, 'variables'> {
  readonly progress?: { readonly bytesDone: number; readonly bytesTotal: number } | undefined;
}

export interface ResultUsage {
  /** The llama.cpp command. */
  readonly command: string;
  /** The same with the expert cache; present for a mixture of experts that does not fit on the card. */
  readonly cacheCommand?: string | undefined;
  /** A name for it in Ollama; absent if Ollama cannot serve it. */
  readonly ollamaName?: string | undefined;
}
