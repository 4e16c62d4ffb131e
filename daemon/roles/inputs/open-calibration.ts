/**
 * Reads the calibration texts and splits them into chunks of token ids.
 *
 *   files ──▶ text ──▶ (samples ──▶ chat template) ──▶ ids ──▶ chunks (core/calibration/chunks.ts)
 *
 * Conversations are read block by block, and nothing is read past the last chunk that is used.
 */

import { joinNumbers } from '../../../proto/encoding/bytes.ts';
import type { CalibrationFile, Report } from '../../../proto/events/events.ts';
import { detail, type Notice, noticeEvent } from '../../../proto/events/notices.ts';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal } from '../../../proto/remedy.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import {
  type Calibration,
  CHUNKS_MIN,
  cutCalibration,
  type FileTokens,
} from '../../core/calibration/chunks.ts';
import { ControlTokens } from '../../core/calibration/control-tokens.ts';
import { excerptChunks } from '../../core/calibration/excerpts.ts';
import { calibrationFaults as faults } from '../../core/calibration/faults.ts';
import { RowFilter } from '../../core/calibration/row-filter.ts';
import { paragraphsOf, type Sample, sampleFormatOf } from '../../core/calibration/samples.ts';
import {
  ARROW_HINT,
  CALIBRATION_BYTES_MAX,
  calibrationText,
  checkHead,
} from '../../core/calibration/text.ts';
import {
  unknownRuleNotices,
  type Vocabulary,
  vocabularyOf,
} from '../../core/calibration/vocabulary.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { DEFAULT_DATASET } from '../../core/importance/text-names.ts';
import type { Model } from '../../core/models/family.ts';
import type { ChatTemplate, Kernels, TextTokenizer, TextVocabulary } from '../../ports/index.ts';
import { mixChunks } from './blended-text.ts';
import { ChatFormatter } from './chat-formatter.ts';
import { readBytes } from './read-file.ts';
import { type OpenFile, openGiven, readGivenFile } from './read-given-file.ts';
import {
  type DataSet,
  explainPlainText,
  type FirstSample,
  firstSample,
  jsonSamples,
  type ReadTable,
  samplesIn,
} from './read-samples.ts';

export interface CalibrationPorts {
  readonly openFile: OpenFile;
  readonly splitPath: (path: string) => { file: string };
  readonly kernels: Pick<Kernels, 'sha256File'>;
  readonly sha256: Sha256;
  readonly openTokenizer: (
    vocabulary: TextVocabulary,
    options: { readonly parseSpecial: boolean },
  ) => TextTokenizer;
  readonly openTemplate: (
    template: string,
    options: { readonly namedTexts: Readonly<Record<string, string>>; readonly hasClock?: boolean },
  ) => ChatTemplate;
  readonly readTable: ReadTable;
  /** Absolute path of the folder of the texts that come with quantd. */
  readonly textDirectory: string;
}

export interface OpenedCalibration {
  readonly calibration: Calibration;
  /** All texts, in the order of the request. */
  readonly files: readonly CalibrationFile[];
  /** Of each chunk: its kind in a blended text, else the name of its text. */
  readonly kinds: readonly string[];
  /** Notices about anything handled differently than the user may expect. */
  readonly notices: readonly Notice[];
}

type CalibratedModel = Pick<Model, 'general' | 'parameters' | 'vocabulary'>;

/**
 * @throws FaultError QD-84xx, naming the file
 */
export async function openCalibration(
  request: CalibrationRequest,
  model: CalibratedModel,
  ports: CalibrationPorts,
  signal?: AbortSignal,
): Promise<OpenedCalibration> {
  const vocabulary = vocabularyOf(model);
  const reading = new Reading(request, vocabulary, ports, signal);
  const read: ReadFile[] = [];
  const { ctx, minExpertTokens, chunks = Number.POSITIVE_INFINITY } = request;
  // A reserve holds all remaining chunks.
  let chunksLeft = minExpertTokens === undefined ? request.fromChunk + chunks : undefined;
  // One at a time, since a text and its ids may take a few hundred megabytes meanwhile.
  for (const file of textsOf(request, ports)) {
    const { tokens = ctx * Math.max(CHUNKS_MIN, chunksLeft ?? Number.POSITIVE_INFINITY) } = file;
    const found = await (file.blended ? reading.mix(file, tokens) : reading.read(file, tokens));
    read.push(found);
    if (chunksLeft !== undefined) chunksLeft -= Math.floor(found.ids.length / ctx);
  }
  const cutting = {
    chunkTokens: ctx,
    fromChunk: request.fromChunk,
    keepReserve: minExpertTokens !== undefined,
    chunksMax: request.chunks,
  };
  const { calibration, chunksOfFiles } = cutCalibration(
    read,
    vocabulary.bos,
    cutting,
    ports.sha256,
  );
  const files = read.map(({ name, sha256, bytes, chat, ids }, index) => ({
    name,
    sha256,
    bytes,
    chat,
    tokens: ids.length,
    chunks: chunksOfFiles[index] ?? 0,
  }));
  const notices = [
    ...unknownRuleNotices(vocabulary),
    ...new Set(read.flatMap((file) => file.notices)),
    ...manyNotices(request, calibration),
  ];
  const kinds = read
    .flatMap((file) => file.kinds ?? Array.from({ length: file.ids.length / ctx }, () => file.name))
    .slice(request.fromChunk);
  return { calibration, files, kinds, notices };
}

// Published matrices use about 300.
const CHUNKS_PLENTY = 2000;

/** A user who passes a whole long text may not know that part of it is enough. */
function manyNotices({ chunks, files }: CalibrationRequest, calibration: Calibration): string[] {
  const count = calibration.chunks.length;
  const isAgain = files.some(({ tokens }) => tokens !== undefined);
  if (chunks !== undefined || isAgain || count <= CHUNKS_PLENTY) return [];
  return [
    `${count} chunks will take a long time; most importance matrices use about 300 (--chunks 300)`,
  ];
}

/** Reports the texts; returns the number of chunks. */
export function reportCalibration(
  { calibration, files, notices }: OpenedCalibration,
  report: Report,
): number {
  for (const notice of notices) report(noticeEvent(notice));
  const { chunkTokens, chunks } = calibration;
  const tokens = chunks.length * chunkTokens;
  const sha256 = calibration.digest.toHex();
  report({ type: 'calibration', files, chunks: chunks.length, tokens, chunkTokens, sha256 });
  return chunks.length;
}

type TextFile = CalibrationRequest['files'][number] & {
  /** Its name in the matrix. */
  readonly name: string;
};

function textsOf(request: CalibrationRequest, ports: CalibrationPorts): readonly TextFile[] {
  if (request.default) {
    const name = DEFAULT_DATASET;
    return [{ path: `${ports.textDirectory}/${name}`, given: 'default', name, blended: true }];
  }
  return request.files.map((file) => ({ ...file, name: ports.splitPath(file.path).file }));
}

interface ReadFile extends FileTokens, Pick<CalibrationFile, 'sha256' | 'bytes' | 'chat'> {
  /** The kind of each chunk of a blended text. */
  readonly kinds?: readonly string[];
  readonly notices: readonly Notice[];
}

// Enough to reach the first non-whitespace character.
const HEAD_BYTES = 4096;
// About 4000 chunks, where published matrices use about 300.
const CHARACTERS_PLENTY = 8 * 1024 * 1024;
// The ids of this many samples are joined into one list, since small lists have a large overhead.
const SAMPLES_JOINED = 4096;

/** Reads all files of one calibration. */
class Reading {
  readonly #request: CalibrationRequest;
  readonly #vocabulary: Vocabulary;
  readonly #ports: CalibrationPorts;
  readonly #signal: AbortSignal | undefined;
  readonly #controlTokens: ControlTokens;
  readonly #tokenizers = new Map<boolean, TextTokenizer>();
  #openedTemplate: ChatTemplate | undefined;

  constructor(
    request: CalibrationRequest,
    vocabulary: Vocabulary,
    ports: CalibrationPorts,
    signal: AbortSignal | undefined,
  ) {
    this.#request = request;
    this.#vocabulary = vocabulary;
    this.#controlTokens = new ControlTokens(vocabulary);
    this.#ports = ports;
    this.#signal = signal;
  }

  /** @param idsMax the ids that count: what follows them is not read */
  async read(file: TextFile, idsMax: number): Promise<ReadFile> {
    const { path, given, name } = file;
    const reader = await openCalibrationFile(file, this.#ports.openFile);
    try {
      const head = await readBytes(reader, 0, HEAD_BYTES);
      checkHead(given, head);
      const format = sampleFormatOf(head);
      const { readTable } = this.#ports;
      const dataSet = format && { file: given, format, reader, readTable, signal: this.#signal };
      // Parquet cannot be read as plain text.
      const isAsked = format?.name === 'Parquet' || (file.chat ?? this.#request.chat);
      const isSought = this.#request.recognize === true && !isAsked;
      const found = isSought && dataSet ? await firstSample(dataSet) : {};
      const whyNot =
        (isSought || isAsked) && !dataSet ? explainPlainText(given, head) : found.whyNot;
      // A release that is made again states how each file was read.
      if (whyNot !== undefined && file.chat === undefined)
        throw new FaultError(faults.noDataSet, { file: given, why: whyNot });
      const chat = isAsked || found.sample !== undefined;
      const filter = new RowFilter(given, this.#controlTokens);
      const formatter = new ChatFormatter(() => this.#template);
      const plain = chat ? undefined : await this.#readText(file);
      const samples =
        plain === undefined ? await this.#readSamples(file, dataSet, filter) : [{ content: plain }];
      const most = { ids: idsMax, characters: this.#charactersMax(reader.bytes, file) };
      const { ids, isCut } = await this.#idsOf(samples, formatter, given, most);
      return {
        name,
        given,
        ids,
        chat,
        bytes: reader.bytes,
        sha256: (await this.#ports.kernels.sha256File(path, this.#signal)).toHex(),
        notices: [
          ...noticesOf(given, { ...found, format: format?.name, isCut }),
          ...filter.notices,
          ...this.#suggestParsing(given, plain),
          ...formatter.notices(given),
        ],
      };
    } finally {
      await reader.close();
    }
  }

  /** The same for a text whose kinds are interleaved. */
  async mix({ path, given, name }: TextFile, idsMax: number): Promise<ReadFile> {
    const { ctx, fromChunk, quick, minExpertTokens } = this.#request;
    // A reserve for rare experts needs all of the text.
    const isShortened = quick === true && minExpertTokens === undefined;
    const { chunks = isShortened ? excerptChunks(ctx) : undefined } = this.#request;
    const shortened = isShortened ? fromChunk + Math.max(CHUNKS_MIN, chunks ?? 0) : undefined;
    const reader = await openGiven({ path, given, faults }, this.#ports.openFile);
    try {
      const { bytes } = reader;
      if (bytes > CALIBRATION_BYTES_MAX) throw new FaultError(faults.fileTooLarge, { file: given });
      const formatter = new ChatFormatter(() => this.#template);
      const { ids, kinds, inProportion } = await mixChunks(
        jsonSamples(given, reader, new RowFilter(given), this.#signal),
        {
          encode: async (sample) =>
            (await this.#encode(sample, formatter, isShortened ? Infinity : idsMax)).ids,
          chunkTokens: ctx,
          chunksMax: shortened ?? idsMax / ctx,
          excerptChunks: shortened,
          continues: chunks !== undefined,
        },
      );
      const isUneven = inProportion < Math.min(kinds.length, fromChunk + (chunks ?? 0));
      const uneven = `only the first ${inProportion} chunks cover every kind of text; later ones lack some kinds`;
      const sha256 = (await this.#ports.kernels.sha256File(path, this.#signal)).toHex();
      return {
        name,
        given,
        ids,
        kinds,
        chat: true,
        bytes,
        sha256,
        notices: [...(isUneven ? [uneven] : []), ...formatter.notices(name)],
      };
    } finally {
      await reader.close();
    }
  }

  /** A plain text is tokenized as llama-imatrix does it, so its control tokens count only on request. */
  #suggestParsing(file: string, text: string | undefined): string[] {
    const token = !this.#request.parseSpecial && this.#controlTokens.findFirst(text ?? '');
    return token
      ? [
          `${file} contains ${token} as ordinary text; it counts as a control token in rows of {"text":"..."}, or in a calibration with --parse-special`,
        ]
      : [];
  }

  /** A file too large to read whole is read as far as the user asks, or up to a sensible default. */
  #charactersMax(bytes: number, { tokens }: TextFile): number {
    if (bytes <= CALIBRATION_BYTES_MAX || tokens !== undefined) return Number.POSITIVE_INFINITY;
    return this.#request.chunks === undefined ? CHARACTERS_PLENTY : CALIBRATION_BYTES_MAX;
  }

  /** The rows of a data set, or the paragraphs of a plain text. */
  async #readSamples(file: TextFile, dataSet: DataSet | undefined, filter: RowFilter) {
    if (dataSet !== undefined) return samplesIn(dataSet, filter);
    if (this.#template === undefined) throw new FaultError(faults.noTemplate);
    return paragraphsOf(file.given, await this.#readText(file));
  }

  async #readText({ path, given }: TextFile): Promise<string> {
    const bytesMax = CALIBRATION_BYTES_MAX;
    const bytes = await readGivenFile({ path, given, bytesMax, faults }, this.#ports.openFile);
    return calibrationText(given, bytes);
  }

  async #idsOf(
    samples: Iterable<Sample> | AsyncIterable<Sample>,
    formatter: ChatFormatter,
    file: string,
    most: { readonly ids: number; readonly characters: number },
  ): Promise<{ readonly ids: Int32Array; readonly isCut: boolean }> {
    const joined: Int32Array[] = [];
    let recent: Int32Array[] = [];
    let [count, characters] = [0, 0];
    for await (const { place, label, ...sample } of samples) {
      const { text, ids } = await inFile(file, place, () =>
        this.#encode(sample, formatter, most.ids - count),
      );
      recent.push(ids);
      count += ids.length;
      characters += text.length;
      if (count >= most.ids || characters >= most.characters) break;
      if (recent.length < SAMPLES_JOINED) continue;
      joined.push(joinNumbers(recent));
      recent = [];
    }
    const ids = joinNumbers([...joined, ...recent]).subarray(0, most.ids);
    return { ids, isCut: characters >= most.characters };
  }

  /** The ids with one BOS in front, if the vocabulary adds it and a template has not. */
  async #encode(
    { content, isFormatted = false, ...details }: Sample,
    formatter: ChatFormatter,
    idsMax: number,
  ): Promise<{ text: string; ids: Int32Array }> {
    const { bos } = this.#vocabulary;
    const { text, isFramed } =
      typeof content === 'string'
        ? { text: content, isFramed: isFormatted }
        : formatter.format(content, details);
    // Names of special tokens that a template prints stand for those tokens.
    const tokenizer = this.#tokenizer(this.#request.parseSpecial || isFramed);
    const ids = await tokenizer.encode(text, this.#signal, idsMax);
    const isThere = bos === undefined || (isFramed && ids[0] === bos);
    return { text, ids: isThere ? ids : joinNumbers([Int32Array.of(bos), ids]) };
  }

  #tokenizer(parseSpecial: boolean): TextTokenizer {
    return this.#tokenizers.getOrInsertComputed(parseSpecial, () =>
      this.#ports.openTokenizer(this.#vocabulary, { parseSpecial }),
    );
  }

  get #template(): ChatTemplate | undefined {
    const { chatTemplate, namedTexts } = this.#vocabulary;
    if (chatTemplate === undefined) return undefined;
    this.#openedTemplate ??= this.#ports.openTemplate(chatTemplate, { namedTexts });
    return this.#openedTemplate;
  }
}

interface Done extends FirstSample {
  readonly format: string | undefined;
  /** Whether it has more text than is measured of any file. */
  readonly isCut: boolean;
}

/** The notices for a file; none if it was read as requested. */
function noticesOf(file: string, { sample, format, isCut }: Done): Notice[] {
  const what = typeof sample?.content === 'string' ? `texts in ${format}` : 'conversations';
  const recognized = `${file} contains ${what} and is read as such; use --no-chat to read it as plain text`;
  return [
    ...(sample ? [detail(recognized)] : []),
    ...(isCut ? [`${file} is long, so only its beginning is used`] : []),
  ];
}

/** @throws FaultError QD-8401, with advice for a data set in place of its file */
async function openCalibrationFile(
  { path, given }: TextFile,
  openFile: OpenFile,
): ReturnType<OpenFile> {
  try {
    return await openGiven({ path, given, faults: faultsFor(given) }, openFile);
  } catch (cause) {
    for (const name of ['state.json', 'dataset_dict.json']) {
      const marker = await openFile(`${path}/${name}`).catch(() => undefined);
      if (marker === undefined) continue;
      await marker.close();
      const why = 'it is a folder of Arrow files, written by save_to_disk';
      throw new FaultError(faults.fileMissing, { file: given, why, hint: ARROW_HINT }, { cause });
    }
    throw cause;
  }
}

/** A missing file that is named like a data set on a hub gets its own hint. */
function faultsFor(given: string): { readonly fileMissing: FaultKind } {
  const address =
    /^(?:hf:\/\/|(?:https:\/\/)?(?:huggingface|hf)\.co\/)datasets\/([\w.-]+\/[\w.-]+)/;
  const [, name] = address.exec(given) ?? /^(\w[\w.-]*\/[\w.-]+)$/.exec(given) ?? [];
  if (name === undefined || /\.(txt|md|jsonl?|csv|tsv|parquet|raw)$/i.test(name)) return faults;
  const hint = `check the path. quantd does not download data sets; to get this one, run: hf download --repo-type dataset ${name} --local-dir DIR`;
  return { fileMissing: { ...faults.fileMissing, remedies: [inTerminal(hint)] } };
}

/** Adds the file's name to any error from `work`. */
async function inFile<Result>(
  file: string,
  place: string | undefined,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await work();
  } catch (cause) {
    if (!(cause instanceof FaultError)) throw cause;
    const why = [place, cause.detail.why].filter((part) => part !== undefined).join(': ');
    throw new FaultError(cause.kind, { ...cause.detail, file, why }, { cause });
  }
}
