/** The port for the output directory. Re-exported by index.ts. */

/** The digests of a part of a file, from one reading. */
export interface PieceDigests {
  /** SHA-256 of each piece, in order; or its checksum, if that was asked for. */
  readonly pieces: readonly Uint8Array[];
  /** SHA-256 of all bytes of the chain: of the file up to here, if the chain started at its start. */
  readonly digest: Uint8Array;
  /** Continues the chain after the last piece, on any machine: docs/internals/links.md, "Chains". */
  readonly chain: Uint8Array;
}

/** The directory of outputs. One process has it at a time. */
export interface OutputDirectory {
  readonly path: string;
  freeBytes(): Promise<number>;
  /** Opens or creates `file`, which will have `bytes` bytes. */
  open(file: string, bytes: number, options: OpenOptions): Promise<OutputFile>;
  /**
   * Gives the successor of a file its name and place, with its journal. After a crash the next opening
   * completes this.
   */
  succeed(file: string): Promise<void>;
  /** Turns a finished file back into an unfinished one that lacks nothing. */
  unseal(file: string): Promise<void>;
  close(): Promise<void>;
}

export type PeekedOutput = Pick<
  OutputFile,
  'state' | 'foreignPart' | 'bytes' | 'read' | 'readJournal' | 'close'
>;

export interface OpenOptions {
  /** Removes any unfinished file of this name and its successor, and lets the new file replace a finished one. */
  readonly overwrite: boolean;
  /** Opens the file that will replace the one of this name; see `succeed`. */
  readonly successor?: boolean;
}

/**
 * A file that is called `<file>.part` until it is sealed. The
 * journal beside it survives crashes; the assembler decides what it contains.
 */
export interface OutputFile {
  /** `sealed`: it has its final name. `foreign`: a file without a journal has that name, or the part's name. */
  readonly state: 'new' | 'partial' | 'sealed' | 'foreign';
  /** Set to the name of the part if another program has a file there, even beside a sealed one. */
  readonly foreignPart?: string | undefined;
  /** The file's length when it was opened; 0 if it is new. */
  readonly bytes: number;
  /** Bytes that the file takes of the disk already. */
  readonly allocatedBytes: number;
  readJournal(): Promise<Uint8Array>;
  /** Continues an unfinished file: cuts off what a crash has torn after `journalBytes` of the journal. */
  resume(journalBytes: number): Promise<void>;
  /** Starts file and journal again with these bytes, durably. The journal exists before its file does. */
  restart(journal: Uint8Array, header: Uint8Array): Promise<void>;
  /** Replaces the journal of an unfinished file, atomically and durably. The file must be closed next. */
  replaceJournal(journal: Uint8Array): Promise<void>;
  /** Truncates an unfinished file to `bytes`, which frees the rest. */
  shorten(bytes: number): Promise<void>;
  write(offset: number, bytes: Uint8Array): Promise<void>;
  read(offset: number, into: Uint8Array): Promise<void>;
  /**
   * Reads consecutive pieces from `offset`, and digests each of them and all together.
   * @param pieces their lengths, at most 65536 of them
   * @param chain from the call for the bytes before; without it a new chain starts; null skips the digest of all
   * @param sums marks pieces that need only a checksum, for a tenth of the time of a digest
   */
  hash(
    offset: number,
    pieces: readonly number[],
    chain?: Uint8Array | null,
    signal?: AbortSignal,
    sums?: readonly boolean[],
  ): Promise<PieceDigests>;
  /** Makes everything written durable, then appends to the journal, durably. */
  commit(journal: Uint8Array): Promise<void>;
  /** Gives the file its final name, durably. */
  seal(): Promise<void>;
  /** SHA-256 of the whole file, lower-case hex. */
  digest(): Promise<string>;
  close(): Promise<void>;
}
