/**
 * Copies files from the source and from the user into a release.
 *
 *   source, texts, matrix ──▶ ReleaseInputs ──▶ copies in the folder, and their lines in the lockfile
 */

import type { CalibrationFile, EventOf, Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LockedCalibration, PureLock } from '../../../proto/formats/lockfile.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { isDenseFile } from '../../core/checkpoint/checkpoint.ts';
import { INPUT_FILE, PROMPTS_FILE } from '../../core/checkpoint/sentence-settings.ts';
import { UNIGRAM_MODEL } from '../../core/checkpoint/sentencepiece-model.ts';
import { compatFilesOf } from '../../core/checkpoint/tokenizer-folder.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import { CONTRACT } from '../../core/ids/unit-id.ts';
import { withoutNames } from '../../core/importance/hide-names.ts';
import { DEFAULT_DATASET, datasetsOf, matrixName } from '../../core/importance/text-names.ts';
import { WORD_PIECES } from '../../core/models/vocabulary/legacy-tokenizer.ts';
import { TEKKEN, usesTekken } from '../../core/models/vocabulary/tekken.ts';
import { calibrationOptions } from '../../core/release/lock.ts';
import { makeFaults } from '../../core/release/make-faults.ts';
import { PLAIN_NAME } from '../../core/release/rebuild.ts';
import type { FolderFiles, MergedParts, Source } from '../../ports/index.ts';
import { type DescribedSource, modelRead } from '../inputs/describe-source.ts';
import { digestFiles, wantedFiles } from '../inputs/fingerprint.ts';
import { readSmall } from '../inputs/read-file.ts';
import { readGivenFile } from '../inputs/read-given-file.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { Session } from '../runs/session.ts';
import type { DigestedFolder } from './digested-folder.ts';
import { saveCopy } from './guarded-folder.ts';
import { type PrivateTextPorts, rememberText } from './private-texts.ts';

export interface InputPorts
  extends Pick<RunPorts, 'openFile' | 'splitPath' | 'textDirectory'>,
    PrivateTextPorts {
  readonly openFolder: (directory: string) => FolderFiles;
}

// Licences are a few pages long; the Hub does not show a longer card.
const TEXT_BYTES_MAX = 4 * 1024 * 1024;
// The matrices of the largest models and chat exports are a few hundred megabytes.
export const GIVEN_BYTES_MAX: number = 2 * 1024 * 1024 * 1024 - 1;
const LICENSE_FILES = ['LICENSE', 'LICENSE.txt', 'LICENSE.md', 'COPYING'];
export const MANIFEST_FILE = 'calibration/MANIFEST.json';
// Files that determine bytes of an output, or appear in the card.
const SMALL_FILES =
  /^((config|generation_config|(pre)?processor_config|special_tokens_map|added_tokens|vocab|modules|tokenizer.*|.*\.index)\.json|\d+_\w+\/config\.json|merges\.txt|chat_template\.(jinja|json)|additional_chat_templates\/[^/]+\.jinja|(tokenizer|tiktoken)\.model|README\.md)$/;

const EMBEDDER_FILES = [PROMPTS_FILE, INPUT_FILE, UNIGRAM_MODEL, WORD_PIECES];

/** Some files count only where they are read, so that earlier releases of checkpoints that have them reproduce. */
function smallFilesOf(
  entries: readonly { readonly file: string }[],
  embedderFiles: readonly string[],
): string[] {
  const files = entries.map(({ file }) => file);
  return [
    ...files.filter((file) => SMALL_FILES.test(file)),
    ...compatFilesOf(files),
    ...(usesTekken(files) ? [TEKKEN] : []),
    ...(embedderFiles.length > 0
      ? files.filter((file) => embedderFiles.includes(file) || isDenseFile(file))
      : []),
  ];
}

/**
 * Called before the measurement if each text is in the release under its own name.
 * @throws FaultError fileName
 */
export function checkNames(
  { calibration, imatrix }: ReleaseRequest,
  { splitPath }: Pick<InputPorts, 'splitPath'>,
): void {
  const given = [...(calibration?.files ?? []), ...(imatrix === undefined ? [] : [imatrix])];
  const names = new Set<string>();
  for (const file of given) {
    const name = splitPath(file.path).file;
    const why = names.has(name) ? `two files are named ${name}` : undefined;
    if (why !== undefined || !PLAIN_NAME.test(name)) {
      throw new FaultError(makeFaults.fileName, { file: file.given, why });
    }
    names.add(name);
  }
}

export class ReleaseInputs {
  readonly #request: ReleaseRequest;
  readonly #isNamed: boolean;
  readonly #ports: InputPorts;
  readonly #report: Report;
  readonly #signal: AbortSignal;
  #embedderFiles: readonly string[] = [];
  #license: Uint8Array | undefined;
  readonly #digests = new Map<Source, ReadonlyMap<string, string>>();

  /** @param isNamed whether the release contains the texts, and the names of texts and matrix */
  constructor(
    request: ReleaseRequest,
    isNamed: boolean,
    ports: InputPorts,
    { report, drain }: { readonly report: Report; readonly drain: AbortSignal },
  ) {
    this.#request = request;
    this.#isNamed = isNamed;
    this.#ports = ports;
    this.#report = report;
    this.#signal = drain;
  }

  /** Reads what the end of the run needs of a source, which may be out of reach by then. */
  async readFirst(source: Source): Promise<void> {
    if (source.named !== undefined) return;
    for (const part of source.merged ? [source.merged.adapter, source.merged.base] : [source]) {
      const entries = await part.list();
      // The model is not known yet, so this includes an embedder's files.
      const small = smallFilesOf(entries, EMBEDDER_FILES);
      const digests = new Map<string, string>();
      for (const { file } of entries) {
        if (!LICENSE_FILES.includes(file) && !small.includes(file)) continue;
        digests.set(file, await part.digest(file, this.#signal));
      }
      this.#digests.set(part, digests);
      for (const file of LICENSE_FILES) {
        this.#license ??= await readSmall(part, file, TEXT_BYTES_MAX, this.#signal);
      }
    }
  }

  noteModel({ checkpoint }: DescribedSource): void {
    this.#embedderFiles = checkpoint?.embedderFiles ?? [];
  }

  /** Copies the licence; returns the name of the copy. */
  async putLicense(folder: DigestedFolder): Promise<string | undefined> {
    if (this.#license === undefined) return undefined;
    await folder.put('LICENSE', this.#license);
    return 'LICENSE';
  }

  /**
   * Copies the texts unless they are private, and writes how they were chunked.
   * @throws FaultError changed if a text has changed since the measurement
   */
  async putTexts(
    request: ReleaseRequest['calibration'],
    reported: EventOf<'calibration'> | undefined,
    folder: DigestedFolder,
  ): Promise<LockedCalibration | undefined> {
    if (request === undefined || reported === undefined) return undefined;
    const paths = request.default
      ? [`${this.#ports.textDirectory}/${DEFAULT_DATASET}`]
      : request.files.map(({ path }) => path);
    const isPrivate = !this.#isNamed && !request.default;
    const names = datasetsOf(reported.files, !isPrivate);
    const chat = reported.files.every((text) => text.chat);
    const formOf = (text: CalibrationFile) => (text.chat === chat ? {} : { chat: text.chat });
    const privateTexts = reported.files.map((text, index) => {
      const { sha256, bytes, tokens, chunks } = text;
      return { name: names[index] ?? '', bytes, sha256, tokens, chunks, ...formOf(text) };
    });
    for (const [index, { sha256 }] of isPrivate ? reported.files.entries() : []) {
      await rememberText(sha256, paths[index] ?? '', this.#ports);
    }
    const texts: LockedCalibration['texts'] = [];
    for (const [index, text] of isPrivate ? [] : reported.files.entries()) {
      const { name, sha256, bytes, tokens, chunks } = text;
      const file = `calibration/${name}`;
      const found = await this.#givenFile(paths[index] ?? '');
      const digest = await folder.put(file, found);
      if (digest !== sha256) {
        throw new FaultError(makeFaults.changed, { file: name });
      }
      texts.push({ name, file, bytes, sha256, tokens, chunks, ...formOf(text) });
    }

    const manifest: LockedCalibration = {
      contract: CONTRACT,
      chunks: reported.chunks,
      chunkTokens: reported.chunkTokens,
      tokens: reported.sha256,
      texts,
      ...(isPrivate ? { privateTexts } : {}),
      options: { ...calibrationOptions(request), chat },
    };
    await folder.put(MANIFEST_FILE, `${JSON.stringify(manifest, undefined, 1)}\n`);
    return manifest;
  }

  /** A measured matrix is in the folder already; a given one is copied. */
  async putMatrix(
    made: EventOf<'imatrix'> | undefined,
    model: string,
    folder: DigestedFolder,
  ): Promise<PureLock['imatrix']> {
    if (made !== undefined) {
      const { file } = this.#ports.splitPath(made.path);
      const { bytes, sha256, entries, chunks, form } = made;
      return { file, name: file, bytes, sha256, entries, chunks, form };
    }
    const given = await this.readGivenMatrix(model);
    if (given === undefined) return undefined;
    const { file, content, sha256 } = given;
    await folder.raw.write(file, content);
    return { file, name: file, bytes: content.length, sha256 };
  }

  /** The given imatrix, as the release would have it. */
  async readGivenMatrix(
    model: string,
  ): Promise<{ file: string; content: Uint8Array; sha256: string } | undefined> {
    const { imatrix } = this.#request;
    if (imatrix === undefined) return undefined;
    const given = this.#ports.splitPath(imatrix.path).file;
    const found = await this.#givenFile(imatrix.path);
    const file = this.#isNamed ? given : matrixName(model, given);
    const content = this.#isNamed ? found : withoutNames(file, found);
    return { file, content, sha256: (await this.#ports.kernels.sha256(content)).toHex() };
  }

  /** The copies that this release puts beside its outputs. */
  get copies(): string[] {
    return this.#license === undefined ? [] : ['LICENSE'];
  }

  /** Moves the texts and the imatrix that only the earlier release had next to the folder: they may be the only copies. */
  async setAside(previous: PureLock | undefined, lock: PureLock, outDir: string): Promise<void> {
    const folder = this.#ports.openFolder(outDir);
    const kept = new Set(textFilesOf(lock));
    for (const file of textFilesOf(previous ?? {})) {
      const bytes = kept.has(file) ? undefined : await folder.read(file);
      if (bytes === undefined) continue;
      const copy = await saveCopy(outDir, file, bytes, this.#ports);
      await folder.remove(file);
      this.#report({
        type: 'notice',
        text: `${file} does not belong to the release: moved it to ${copy}`,
      });
    }
  }

  #givenFile(path: string): Promise<Uint8Array> {
    const faults = { fileMissing: makeFaults.changed, fileTooLarge: makeFaults.fileTooLarge };
    const given = { path, given: path, bytesMax: GIVEN_BYTES_MAX, faults };
    return readGivenFile(given, this.#ports.openFile);
  }

  /** The files of the source and of its base as a lockfile would list them, and the digests of the weights. */
  async listNow(
    { source, progress }: Pick<Session, 'source' | 'progress'>,
    described: DescribedSource,
  ) {
    const [licenseFile] = this.copies;
    const wanted = wantedFiles(modelRead(described), described.files);
    const weights = await digestFiles(source, wanted, progress, this.#signal);
    return {
      weights,
      source: await this.sourceFiles(source, weights, licenseFile),
      base: source.merged ? await this.baseFiles(source.merged, licenseFile) : [],
    };
  }

  /** Every file of the source that determines a byte of the release; of an adapter, without its base. */
  sourceFiles(
    source: Source,
    weights: ReadonlyMap<string, string>,
    licenseFile: string | undefined,
  ): Promise<SourceFiles> {
    const { merged } = source;
    if (merged === undefined) return this.#listFiles(source, weights, licenseFile);
    const own = [ADAPTER_FILE, merged.weightsFile].map((file) => [file, undefined] as const);
    return this.#listFiles(merged.adapter, new Map(own), licenseFile);
  }

  baseFiles(
    { base, baseTensors }: MergedParts,
    licenseFile: string | undefined,
  ): Promise<SourceFiles> {
    const weights = new Map(baseTensors.files.map(({ file }) => [file, undefined]));
    return this.#listFiles(base, weights, licenseFile);
  }

  /** @param weights the files that count besides the small ones, with their digests where they are known */
  async #listFiles(
    source: Source,
    weights: ReadonlyMap<string, string | undefined>,
    licenseFile: string | undefined,
  ): Promise<SourceFiles> {
    const entries = await source.list();
    const small = smallFilesOf(entries, this.#embedderFiles);
    const isWanted = (file: string): boolean =>
      weights.has(file) ||
      (source.named === undefined &&
        (small.includes(file) || (licenseFile !== undefined && LICENSE_FILES.includes(file))));
    const wanted = entries.filter(({ file }) => isWanted(file));
    const files: SourceFiles = [];
    for (const { file, bytes } of wanted) {
      const known = weights.get(file) ?? this.#digests.get(source)?.get(file);
      files.push({ file, bytes, sha256: known ?? (await source.digest(file, this.#signal)) });
    }
    return files;
  }
}

type SourceFiles = PureLock['source']['files'];

function textFilesOf({ calibration, imatrix }: Partial<PureLock>): string[] {
  return [...(calibration?.texts ?? []), ...(imatrix ? [imatrix] : [])].map(({ file }) => file);
}
