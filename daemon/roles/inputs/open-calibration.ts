/**
 * Reads the calibration texts and splits them into chunks of token ids.
 *
 *   files ──▶ text ──▶ (samples ──▶ chat template) ──▶ ids ──▶ chunks (core/calibration/chunks.ts)
 *
 * Conversations are read block by block, and nothing is read past the last chunk that is used.
 */

import type { Corrections } from '../../../proto/corrections.ts';
import { joinNumbers } from '../../../proto/encoding/bytes.ts';
import type { CalibrationFile, Report } from '../../../proto/events/events.ts';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { CalibrationRequest } from '../../../proto/requests/requests.ts';
import {
  type Calibration,
  CHUNKS_MIN,
  cutCalibration,
  type FileTokens,
} from '../../core/calibration/chunks.ts';
import { type Content, plainText } from '../../core/calibration/conversation.ts';
import { calibrationFaults as faults } from '../../core/calibration/faults.ts';
import { paragraphsOf, type Sample, sampleFormatOf } from '../../core/calibration/samples.ts';
import { CALIBRATION_BYTES_MAX, calibrationText, checkHead } from '../../core/calibration/text.ts';
import { type Label, plainTurns } from '../../core/calibration/text-blend.ts';
import { type Vocabulary, vocabularyOf } from '../../core/calibration/vocabulary.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { defaultDataset } from '../../core/importance/text-names.ts';
import type { Model } from '../../core/models/family.ts';
import type { ChatTemplate, Kernels, TextTokenizer, TextVocabulary } from '../../ports/index.ts';
import { framed, mixChunks } from './blended-text.ts';
import { readBytes } from './read-file.ts';
import { type OpenFile, openGiven, readGivenFile } from './read-given-file.ts';
import {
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
    options: { readonly namedTexts: Readonly<Record<string, string>> },
  ) => ChatTemplate;
  readonly readTable: ReadTable;
  /** Absolute path of the folder of the texts that come with quantd. */
  readonly textDirectory: string;
}

export interface OpenedCalibration {
  readonly calibration: Calibration;
  /** All texts, in the order of the request. */
  readonly files: readonly CalibrationFile[];
  /** Of each chunk: its kind in a mixed text, else the name of its text. */
  readonly kinds: readonly string[];
  /** Notices about anything handled differently than the user may expect. */
  readonly notices: readonly string[];
}

interface CalibrationOptions {
  readonly signal?: AbortSignal;
  /** All of them by default. */
  readonly corrections?: Corrections;
}

type CalibratedModel = Pick<Model, 'general' | 'parameters' | 'vocabulary'>;

/**
 * @throws FaultError QD-84xx, naming the file
 */
export async function openCalibration(
  request: CalibrationRequest,
  model: CalibratedModel,
  ports: CalibrationPorts,
  { signal }: CalibrationOptions = {},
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
    const found = await (request.mixed ? reading.mix(file, tokens) : reading.read(file, tokens));
    read.push(found);
    if (chunksLeft !== undefined) chunksLeft -= Math.floor(found.ids.length / ctx);
  }
  const options = {
    chunkTokens: ctx,
    fromChunk: request.fromChunk,
    keepReserve: minExpertTokens !== undefined,
    chunksMax: request.chunks,
  };
  const { calibration, chunksOfFiles } = cutCalibration(
    read,
    vocabulary.bos,
    options,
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
  const notices = [...read.flatMap((file) => file.notices), ...manyNotices(request, calibration)];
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
  for (const text of notices) report({ type: 'notice', text });
  const { chunkTokens, chunks } = calibration;
  const tokens = chunks.length * chunkTokens;
  const sha256 = hex(calibration.digest);
  report({ type: 'calibration', files, chunks: chunks.length, tokens, chunkTokens, sha256 });
  return chunks.length;
}

type TextFile = CalibrationRequest['files'][number] & {
  /** Its name in the matrix. */
  readonly name: string;
};

function textsOf(request: CalibrationRequest, ports: CalibrationPorts): readonly TextFile[] {
  if (request.default) {
    const name = defaultDataset(request);
    return [{ path: `${ports.textDirectory}/${name}`, given: 'default', name }];
  }
  return request.files.map((file) => ({ ...file, name: ports.splitPath(file.path).file }));
}

interface ReadFile extends FileTokens, Pick<CalibrationFile, 'sha256' | 'bytes' | 'chat'> {
  /** Of each chunk of a mixed text. */
  readonly kinds?: readonly string[];
  readonly notices: readonly string[];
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
    this.#ports = ports;
    this.#signal = signal;
  }

  /** @param idsMax the ids that count: what follows them is not read */
  async read(file: TextFile, idsMax: number): Promise<ReadFile> {
    const { path, given, name } = file;
    const reader = await openGiven({ path, given, faults: faultsFor(given) }, this.#ports.openFile);
    try {
      const head = await readBytes(reader, 0, HEAD_BYTES);
      checkHead(given, head);
      const format = sampleFormatOf(head);
      const { readTable } = this.#ports;
      const dataSet = format && { file: given, format, reader, readTable, signal: this.#signal };
      // Parquet cannot be read as plain text.
      const isAsked = format?.name === 'Parquet' || (file.chat ?? this.#request.chat);
      const isSought = this.#request.recognize === true && !isAsked;
      const found = isSought ? await firstSample(given, dataSet) : {};
      const chat = isAsked || found.sample !== undefined;
      const samples = chat && dataSet ? samplesIn(dataSet) : await this.#textOf(file, chat);
      const most = { ids: idsMax, characters: this.#charactersMax(reader.bytes, file) };
      const { ids, isCut, hasTurns } = await this.#idsOf(samples, given, most);
      const isBare = hasTurns && this.#template === undefined;
      return {
        name,
        given,
        ids,
        chat,
        bytes: reader.bytes,
        sha256: hex(await this.#ports.kernels.sha256File(path, this.#signal)),
        notices: noticesOf(given, { ...found, format: format?.name, isCut, isBare }),
      };
    } finally {
      await reader.close();
    }
  }

  /** The same for a text whose kinds are interleaved. */
  async mix({ path, given, name }: TextFile, idsMax: number): Promise<ReadFile> {
    const { ctx, chunks, fromChunk } = this.#request;
    const reader = await openGiven({ path, given, faults }, this.#ports.openFile);
    try {
      const { bytes } = reader;
      if (bytes > CALIBRATION_BYTES_MAX) throw new FaultError(faults.fileTooLarge, { file: given });
      const { ids, kinds, inProportion } = await mixChunks(
        jsonSamples(given, reader, this.#signal),
        {
          encode: async ({ content, label }) => (await this.#encode(content, idsMax, label)).ids,
          chunkTokens: ctx,
          chunksMax: idsMax / ctx,
          continues: chunks !== undefined,
        },
      );
      const isUneven = inProportion < Math.min(kinds.length, fromChunk + (chunks ?? 0));
      const uneven = `only the first ${inProportion} chunks cover every kind of text; later ones lack some kinds`;
      const sha256 = hex(await this.#ports.kernels.sha256File(path, this.#signal));
      return {
        name,
        given,
        ids,
        kinds,
        chat: true,
        bytes,
        sha256,
        notices: isUneven ? [uneven] : [],
      };
    } finally {
      await reader.close();
    }
  }

  /** A file too large to read whole is read as far as the user asks, or up to a sensible default. */
  #charactersMax(bytes: number, { tokens }: TextFile): number {
    if (bytes <= CALIBRATION_BYTES_MAX || tokens !== undefined) return Number.POSITIVE_INFINITY;
    return this.#request.chunks === undefined ? CHARACTERS_PLENTY : CALIBRATION_BYTES_MAX;
  }

  /** A plain text as one sample, or its paragraphs. */
  async #textOf({ path, given }: TextFile, chat: boolean): Promise<Iterable<Sample>> {
    if (chat && this.#template === undefined) throw new FaultError(faults.noTemplate);
    const bytesMax = CALIBRATION_BYTES_MAX;
    const bytes = await readGivenFile({ path, given, bytesMax, faults }, this.#ports.openFile);
    const text = calibrationText(given, bytes);
    return chat ? paragraphsOf(given, text) : [{ content: text }];
  }

  async #idsOf(
    samples: Iterable<Sample> | AsyncIterable<Sample>,
    file: string,
    most: { readonly ids: number; readonly characters: number },
  ): Promise<{ readonly ids: Int32Array; readonly isCut: boolean; readonly hasTurns: boolean }> {
    const joined: Int32Array[] = [];
    let recent: Int32Array[] = [];
    let [count, characters, hasTurns] = [0, 0, false];
    for await (const { place, content } of samples) {
      const { text, ids } = await inFile(file, place, () =>
        this.#encode(content, most.ids - count),
      );
      recent.push(ids);
      count += ids.length;
      characters += text.length;
      hasTurns ||= typeof content !== 'string';
      if (count >= most.ids || characters >= most.characters) break;
      if (recent.length < SAMPLES_JOINED) continue;
      joined.push(joinNumbers(recent));
      recent = [];
    }
    const ids = joinNumbers([...joined, ...recent]).subarray(0, most.ids);
    return { ids, isCut: characters >= most.characters, hasTurns };
  }

  /** The ids with one BOS in front, if the vocabulary adds it and a template has not. */
  async #encode(
    content: Content,
    idsMax: number,
    label?: Label,
  ): Promise<{ text: string; ids: Int32Array }> {
    const { bos } = this.#vocabulary;
    const { text, isFramed } = this.#format(content, label);
    // Names of special tokens that a template prints stand for those tokens.
    const tokenizer = this.#tokenizer(this.#request.parseSpecial || isFramed);
    const ids = await tokenizer.encode(text, this.#signal, idsMax);
    const isThere = bos === undefined || (isFramed && ids[0] === bos);
    return { text, ids: isThere ? ids : joinNumbers([Int32Array.of(bos), ids]) };
  }

  /** @param label of a sample of a mixed text, which has to suit every model */
  #format(content: Content, label?: Label): { text: string; isFramed: boolean } {
    if (typeof content === 'string') return { text: content, isFramed: false };
    const template = this.#template;
    const text = template && (label ? framed(template, content, label) : template.render(content));
    if (text !== undefined) return { text, isFramed: true };
    return { text: plainText(label ? plainTurns(content, label.tools) : content), isFramed: false };
  }

  #tokenizer(parseSpecial: boolean): TextTokenizer {
    const known = this.#tokenizers.get(parseSpecial);
    const tokenizer = known ?? this.#ports.openTokenizer(this.#vocabulary, { parseSpecial });
    this.#tokenizers.set(parseSpecial, tokenizer);
    return tokenizer;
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
  /** Whether its conversations are used without a chat template. */
  readonly isBare: boolean;
}

/** The notices for a file; none if it was read as requested. */
function noticesOf(file: string, { sample, whyNot, format, isCut, isBare }: Done): string[] {
  const what = typeof sample?.content === 'string' ? `texts in ${format}` : 'conversations';
  return [
    sample &&
      `${file} contains ${what} and is read as such; use --no-chat to read it as plain text`,
    whyNot && `${file} is read as plain text: it has no conversations (${whyNot})`,
    isBare && `the model has no chat template: only the message texts of ${file} are used`,
    isCut && `${file} is long, so only its beginning is used`,
  ].filter((text) => typeof text === 'string');
}

/** A missing file that is named like a data set on a hub gets its own hint. */
function faultsFor(given: string): { readonly fileMissing: FaultKind } {
  const address =
    /^(?:hf:\/\/|(?:https:\/\/)?(?:huggingface|hf)\.co\/)datasets\/([\w.-]+\/[\w.-]+)/;
  const [, name] = address.exec(given) ?? /^(\w[\w.-]*\/[\w.-]+)$/.exec(given) ?? [];
  if (name === undefined || /\.(txt|md|jsonl?|csv|tsv|parquet|raw)$/i.test(name)) return faults;
  const hint = `check the path. quantd does not download data sets; to get this one, run: hf download --repo-type dataset ${name} --local-dir DIR`;
  return { fileMissing: { ...faults.fileMissing, hint } };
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
