/**
 * Reads one file of a release once, and checks everything that is known of it.
 *
 *   ExpectedFile ──▶ strict header ──▶ pieces, hashed in one pass ──▶ FileChecked
 */

import { FaultError, isOneOf } from '../../../proto/fault.ts';
import { ggufFaults } from '../../core/gguf/faults.ts';
import type { PlacedTensor } from '../../core/gguf/layout.ts';
import type { GgufFile } from '../../core/gguf/reader.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { releaseFaults } from '../../core/release/faults.ts';
import { type Finding, faulty } from '../../core/release/findings.ts';
import type { ReleaseFile as ListedFile } from '../../core/release/read-lock.ts';
import {
  comparePieces,
  compareTable,
  ggufPieces,
  wantedOf,
} from '../../core/release/verify/compare-pieces.ts';
import type { Piece } from '../../core/release/verify/pieces.ts';
import type { Kernels } from '../../ports/index.ts';
import type { ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { readGguf } from '../inputs/inspect.ts';
import { readBytes } from '../inputs/read-file.ts';
import { evenPieces, hashPieces } from '../release/hash-pieces.ts';
import { withFile } from '../release/release-documents.ts';
import type { Progress } from '../shared/progress.ts';

/** A file, and what is known of its content. */
export type ExpectedFile = Pick<ListedFile, 'file'> &
  Partial<ListedFile> & {
    /** The SHA-256 that a hub lists for it. If set, only its header is read. */
    readonly listed?: string | undefined;
  };

export interface FileChecked {
  readonly file: string;
  readonly findings: readonly Finding[];
  /** Bytes that were read. */
  readonly bytes: number;
  /** The tensors of a GGUF with a readable header. */
  readonly tensors: readonly PlacedTensor[];
  /** Undefined if the file could not be read. */
  readonly sha256?: string;
}

interface Ports {
  readonly folder: ReleaseFolder;
  readonly sha256: Sha256;
}

interface Context {
  /** Called with the number of bytes that were read since the last call. */
  readonly onBytes: (bytes: number) => void;
  readonly signal: AbortSignal;
}

/**
 * Checks several files, as many at a time as there are threads, the largest first.
 * @param tell called with the findings of a file, once it has been read
 */
export async function verifyFiles(
  expected: readonly ExpectedFile[],
  ports: Ports & { readonly kernels: Pick<Kernels, 'info'> },
  { progress, signal, tell }: FilesContext,
): Promise<FileChecked[]> {
  const entries = new Map((await ports.folder.list()).map(({ file, bytes }) => [file, bytes]));
  const bytesOf = ({ file, listed }: ExpectedFile): number =>
    listed ? 0 : (entries.get(file) ?? 0);
  progress.begin(
    'verify',
    expected.reduce((total, file) => total + bytesOf(file), 0),
  );
  const context = { onBytes: (bytes: number) => progress.add(bytes), signal };
  const waiting = expected.toSorted((a, b) => bytesOf(b) - bytesOf(a)).values();
  const checked: FileChecked[] = [];
  const work = async (): Promise<void> => {
    for (const file of waiting) {
      const found = await verifyFile(file, ports, context);
      tell(found.findings);
      checked.push(found);
    }
  };
  await Promise.all(Array.from({ length: ports.kernels.info.threads }, work));
  return checked;
}

interface FilesContext {
  readonly progress: Progress;
  readonly signal: AbortSignal;
  readonly tell: (findings: readonly Finding[]) => void;
}

/** Every problem of the file is in the result; only an abort is thrown. */
async function verifyFile(
  expected: ExpectedFile,
  ports: Ports,
  context: Context,
): Promise<FileChecked> {
  const { file } = expected;
  try {
    return await withFile(ports.folder, file, (opened) =>
      new Checking(expected, opened, ports, context).check(),
    );
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    // Earlier findings matter less than that the file cannot be read to its end.
    return { file, findings: [faulty(error.kind, error.detail)], bytes: 0, tensors: [] };
  }
}

class Checking {
  readonly #expected: ExpectedFile;
  readonly #opened: ReleaseFile;
  readonly #sha256: Sha256;
  readonly #context: Context;
  readonly #findings: Finding[] = [];

  constructor(expected: ExpectedFile, opened: ReleaseFile, ports: Ports, context: Context) {
    this.#expected = expected;
    this.#opened = opened;
    this.#sha256 = ports.sha256;
    this.#context = context;
  }

  async check(): Promise<FileChecked> {
    const { file, bytes: wanted, output } = this.#expected;
    const { bytes } = this.#opened;
    if (wanted !== undefined && wanted !== bytes) {
      this.#findings.push(
        faulty(releaseFaults.wrongSize, { file, why: `${bytes}, not ${wanted}` }),
      );
    }
    const gguf = await this.#readHeader();
    if (gguf !== undefined && output !== undefined) {
      this.#findings.push(...compareTable(file, gguf.tensors, output.tensors));
    }
    const tensors = gguf?.tensors ?? [];
    const { listed } = this.#expected;
    if (listed !== undefined) {
      this.#compareWhole(listed);
      return {
        file,
        findings: this.#findings,
        bytes: gguf?.dataStart ?? 0,
        tensors,
        sha256: listed,
      };
    }
    const sha256 = await this.#readThrough(gguf);
    return { file, findings: this.#findings, bytes, tensors, sha256 };
  }

  /** Undefined if the file is missing, or not a valid GGUF. */
  async #readHeader(): Promise<GgufFile | undefined> {
    const { file } = this.#expected;
    try {
      return (await this.#isGguf()) ? await readGguf(this.#opened, file) : undefined;
    } catch (error) {
      if (!(error instanceof FaultError) || !isOneOf(error.kind, Object.values(ggufFaults)))
        throw error;
      const { what, code } = error.kind;
      const why = `${code} ${what}${error.detail.why === undefined ? '' : `: ${error.detail.why}`}`;
      this.#findings.push(faulty(releaseFaults.badGguf, { ...error.detail, file, why }));
      return undefined;
    }
  }

  async #isGguf(): Promise<boolean> {
    if (this.#expected.file.endsWith('.gguf')) return true;
    const magic = await readBytes(this.#opened, 0, 4);
    return String.fromCharCode(...magic) === 'GGUF';
  }

  /** Hashes the whole file, and every piece of a GGUF; returns the digest of the whole. */
  async #readThrough(gguf: GgufFile | undefined): Promise<string> {
    const { file, output } = this.#expected;
    const wanted = output === undefined ? undefined : wantedOf(output);
    let isReported = this.#findings.some(({ kind }) => kind === releaseFaults.wrongSize);
    const onPieces = (pieces: readonly Piece[], digests: readonly Uint8Array[]): void => {
      const wrong = comparePieces(file, pieces, digests, wanted, this.#sha256);
      this.#findings.push(...wrong);
      isReported ||= wrong.length > 0;
    };
    const digest =
      gguf === undefined
        ? await hashPieces(this.#opened, evenPieces(this.#opened.bytes), this.#context)
        : await hashPieces(this.#opened, ggufPieces(gguf, wanted !== undefined), {
            ...this.#context,
            onPieces,
            needsDigest: ({ kind }) => wanted !== undefined || kind === 'padding',
          });
    const sha256 = digest.toHex();
    if (!isReported) this.#compareWhole(sha256);
    return sha256;
  }

  #compareWhole(found: string): void {
    const { file, sha256 } = this.#expected;
    if (sha256 === undefined || sha256 === found) return;
    const why = `${found}, not ${sha256}; bytes 0 to ${this.#opened.bytes - 1}`;
    this.#findings.push(faulty(releaseFaults.wrongDigest, { file, why }));
  }
}
