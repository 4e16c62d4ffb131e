/**
 * The interfaces through which roles do I/O. Adapters implement them; tests may pass fakes instead.
 */

import type { LogLevel, LogSubject } from '../../proto/formats/log-entry.ts';
import type {
  BlobName,
  Hello,
  MemberRole,
  PeerId,
  PeerMessage,
  Standing,
  SumsHeld,
} from '../../proto/peer/peer-messages.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import type { HeldItem } from '../../proto/reports/held-data.ts';
import type { InspectReport } from '../../proto/reports/inspect.ts';
import type { Status } from '../../proto/reports/status.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import type { TextRule } from '../core/calibration/text-rules.ts';
import type { RegisterPlan } from '../core/models/forward/registers.ts';
import type { Layer, Weight } from '../core/models/forward.ts';
import type { LinkSpeed } from '../core/schedule/transfer-time.ts';
import type { Calling } from './calls.ts';
import type { OutputDirectory } from './outputs.ts';
import type { WeightPiece } from './weight-piece.ts';

// Exported here for adapters, which never import the core.
export type { TextRule } from '../core/calibration/text-rules.ts';
export type { RegisterPlan } from '../core/models/forward/registers.ts';
export type { Layer, Operation, Register, TensorName, Weight } from '../core/models/forward.ts';
export type { LinkSpeed } from '../core/schedule/transfer-time.ts';
export type { Calling, CallOptions, Method, Methods, Work } from './calls.ts';
export type { ChatTemplate } from './chat-template.ts';
export type {
  ElementType,
  ErrorsJob,
  GramJob,
  KernelInfo,
  Kernels,
  QuantizeJob,
  QuantizeResult,
  TransferKernels,
} from './kernels.ts';
export type { MergeFactor, MergeJob, MergeKernels } from './lora.ts';
export type {
  OpenOptions,
  OutputDirectory,
  OutputFile,
  PeekedOutput,
  PieceDigests,
} from './outputs.ts';
export type {
  PublishedFile,
  PublishedState,
  PublishTarget,
  SendOptions,
  SentFile,
  StageOptions,
  StoredFile,
} from './publish.ts';
export type {
  AdapterChange,
  MergedParts,
  PartialFiles,
  PooledWeights,
  RemoteFiles,
  Source,
  SourceEntry,
} from './source.ts';
export type { Table, TableRow } from './tables.ts';
export type { ComputedPiece, MappedPiece, WeightPiece } from './weight-piece.ts';

/** The location of a weight: its rows in order, those of the first matrix first. */
export interface PlacedWeight {
  readonly weight: Weight;
  readonly pieces: readonly WeightPiece[];
}

/** Cosine and sine of a layer's RoPE, (positions, width / 2) each. */
export interface RopeAngles {
  readonly cosine: Float32Array;
  readonly sine: Float32Array;
}

/** A micro-batch: chunks that pass a layer together. */
export interface LayerJob {
  readonly chunks: number;
  /** Tokens of a chunk. */
  readonly positions: number;
  /**
   * (chunks × positions × width) of each register of the layer's `reads`, `leaves` and `inputs`,
   * read and written in place.
   */
  readonly state: ReadonlyMap<string, Float32Array>;
  /** At least `scratchBytes(chunks, positions)`; its content does not matter. */
  readonly scratch: Uint8Array;
  /** The layer's sums over the group, to which the micro-batch's are added; without it nothing is collected. */
  readonly sums?: Uint8Array;
  /** Whether the sums are still zeros, which a graphics card then need not upload. */
  readonly areSumsEmpty?: boolean;
  /** Weights with `blocks` that this micro-batch multiplies by as Q4_0 would hold them, by name. */
  readonly rounded?: readonly string[];
  /** Set if it checks the result of another machine, which no graphics card may do. */
  readonly isCpuOnly?: boolean;
}

export interface LayerResult {
  /**
   * Chunks of the micro-batch, by index in ascending order, with a number that is not finite, or a sum of 2^62
   * or more. If there are any, `sums` is worthless.
   */
  readonly bad: readonly number[];
}

export interface PreparedLayer {
  scratchBytes(chunks: number, positions: number): number;
  /**
   * Computes one micro-batch at a time; others wait. The buffers belong to the micro-batch until the promise
   * settles. Rejects with a TypeError on a bug: wrong lengths, a register without numbers.
   * @throws FaultError if a file of the weights has become shorter
   */
  run(job: LayerJob, signal?: AbortSignal): Promise<LayerResult>;
  /** Frees the weights, after the current micro-batch. */
  close(): void;
}

export interface UbatchSize {
  readonly chunks: number;
  /** Tokens of a chunk. */
  readonly positions: number;
  readonly threads: number;
}

/** The `scratchBytes` that a layer will have on this CPU once it is prepared. It needs no weights. */
export type SizeScratch = (layer: Layer, size: UbatchSize) => number;

export interface ForwardOptions {
  /** By default all that the machine may use. */
  readonly threads?: number;
  /** A benchmark of the CPU leaves it out. */
  readonly mayUseGpu?: boolean;
}

/** The forward pass of a model, layer by layer: kernels/contract/DET-1.md. */
export interface ForwardKernels {
  readonly isa: string;
  readonly threads: number;
  readonly sizeScratch: SizeScratch;
  /** Whether a graphics card runs these layers. It takes a whole micro-batch, with the scratch of any one slice. */
  runsOnGpu?(layers: readonly Layer[]): Promise<boolean>;
  /**
   * Maps the weights into memory, and reads them once.
   * @param tables that the layer's operations name by number
   * @throws FaultError if a weight is infinite or NaN, or a file ends before its weights
   */
  prepareLayer(
    layer: Layer,
    weights: readonly PlacedWeight[],
    tables: readonly RopeAngles[],
    signal?: AbortSignal,
  ): Promise<PreparedLayer>;
  /**
   * (tokens × width): the row of `table` of each token, times `factor`.
   * @throws FaultError as `prepareLayer`, for these rows
   */
  embed(
    table: PlacedWeight,
    tokens: Int32Array,
    factor: number,
    into: Float32Array,
    isRounded?: boolean,
  ): Promise<void>;
  /** Unmaps all prepared layers on another thread, which `close` would do on this one. They cannot run afterwards. */
  unload?(): Promise<void>;
  close(): void;
}

/** Gives the registers of a layer their offsets in its scratch memory. */
export type PlanRegisters = (layer: Layer) => RegisterPlan;

/** The part of a model's vocabulary that decides how text is tokenized. */
export interface TextVocabulary {
  readonly rule: TextRule;
  /**
   * Id to text. `gemma4` and `llama` write a space as ▁, and a byte without a token as <0xHH>; the others
   * write each byte as a printable character.
   */
  readonly tokens: readonly string[];
  /** `left right`, the first one applied first. */
  readonly merges: readonly string[];
  /** For `llama`, which has no merges: neighbours whose token has the highest score are joined first. */
  readonly scores?: readonly number[];
  /** Whether a space goes before a text and after each special token. */
  readonly addsSpace?: boolean;
  /** Tokens that are cut out before anything is merged. */
  readonly specials: readonly {
    readonly id: number;
    readonly text: string;
    /** Set if the ASCII white space that follows it is dropped. */
    readonly stripsAfter?: true;
    /** Whether it is cut out of any text, or only if special tokens are parsed. */
    readonly always: boolean;
  }[];
}

/** Tokenizes text; whether special tokens are parsed is fixed when it is created. */
export interface TextTokenizer {
  /**
   * The ids, without BOS. Lets other work run between sections.
   * @param idsMax may stop after this many
   * @throws FaultError if a run of characters is too long
   */
  encode(text: string, signal?: AbortSignal, idsMax?: number): Promise<Int32Array>;
}

/** The daemon's log. Writing to it neither throws nor waits. */
export interface Log {
  /** Whether the user wants to see every message between machines. */
  readonly hasMessages: boolean;
  write(level: LogLevel, text: string, about?: LogSubject): void;
}

export interface Clock {
  /** Monotonic milliseconds; the zero is arbitrary. */
  now(): number;
  /** Calls `work` once after `milliseconds`, unless the returned function is called before. */
  after(milliseconds: number, work: () => void): () => void;
}

/** A member that is connected and has said hello. */
export interface ConnectedPeer {
  readonly peer: PeerId;
  /** As its signed record says, whatever it claims. */
  readonly role: MemberRole;
  readonly hello: Hello;
  /** Whether it is connected over the internet, not in the local network. */
  readonly isFar: boolean;
  /** The speed of its link while no other peer uses this machine's: probed, then taken from transfers. */
  readonly link: () => LinkSpeed;
  /** The limits that its owner has set, in bytes per second. Only the links of runs know them. */
  readonly bandwidth?: () => Pick<Standing, 'upload' | 'download'>;
  /** Its graphics cards, as it has last described them. Only the links of runs know them. */
  readonly cards?: () => Standing['cards'];
}

export interface NetworkListener {
  /** Called for every connected peer, then for each new one. */
  connected?(peer: ConnectedPeer): void;
  disconnected?(peer: PeerId): void;
  message?(from: ConnectedPeer, message: PeerMessage): void;
  /** Gossip of a member; it may be lost, late or duplicated. */
  hint?(from: PeerId, message: SumsHeld): void;
}

/**
 * The connected members of the cluster, and the messages between them. Non-members never appear here. Messages
 * arrive in order, or their link ends; pulls check every block.
 */
export interface Links {
  readonly self: PeerId;
  peers(): readonly ConnectedPeer[];
  /** Calls the listener until the returned function is called. */
  listen(listener: NetworkListener): () => void;
  /** Sends if the peer is connected, else does nothing. */
  send(to: PeerId, message: PeerMessage): void;
  /** The addresses of a connected peer that others can use. */
  addressesOf(peer: PeerId): Promise<readonly string[]>;
  /** Dials a member at these addresses, unless it is connected. */
  meet(peer: PeerId, addresses: readonly string[]): void;
  /** Sends gossip to every member, which may be lost. */
  hint(message: SumsHeld): void;
  /**
   * Fills `into` with the blob, in blocks of FRAGMENT_BYTES (the last one shorter), from any of
   * `sources`: if one does not have a block, or sends a wrong one, the next is asked.
   * @throws FaultError if no source has all of it
   */
  pull(
    sources: readonly PeerId[],
    blob: BlobName,
    into: Uint8Array,
    options: {
      /** SHA-256 of each block, if known; otherwise the sender's digest counts. */
      readonly digests?: readonly Uint8Array[];
      readonly signal: AbortSignal;
    },
  ): Promise<void>;
  /** Offers blobs to members, until the returned function is called. */
  serve(provider: BlobProvider): () => void;
}

export interface Network extends Links, Calling {}

export interface BlobProvider {
  /**
   * Bytes [offset, offset + bytes) of a blob, within its length; undefined if it is not here or
   * `to` may not have it. They do not change as long as the blob is offered. A `source` block must be
   * a copy, because the network packs it in place.
   */
  read(
    to: ConnectedPeer,
    blob: BlobName,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined>;
  /** Called with the number of bytes of the blob that were sent to `to`. */
  sent?(to: ConnectedPeer, blob: BlobName, bytes: number): void;
}

/** This machine's disk store for the runs of others: source bytes, activations, sums. */
export interface FragmentStore {
  /** Bytes that it stores now, for all runs. */
  readonly bytes: number;
  /** Fills `into` with the bytes of this key; false if there are none of that length. */
  read(run: string, key: string, into: Uint8Array): Promise<boolean>;
  /** The same for a part, from `offset`; false also if the stored bytes end before. */
  readPart(run: string, key: string, offset: number, into: Uint8Array): Promise<boolean>;
  /** The length of each key's bytes. */
  list(run: string): Promise<ReadonlyMap<string, number>>;
  /** Until the returned function is called, the run's bytes are not deleted to make space for others. */
  pin(run: string): () => void;
  isPinned(run: string): boolean;
  /** The path of the stored bytes, so that they can be mapped. */
  path(run: string, key: string): string;
  /** Pins stored bytes that have been checked. The function deletes them and throws if they have changed since. */
  watch(run: string, key: string): () => Promise<void>;
  /**
   * Stores the parts as one file, without a sync: readers compare digests, so a file that a crash has torn counts as
   * missing.
   * @throws FaultError if the disk or the offered space is full
   */
  put(run: string, key: string, ...parts: readonly Uint8Array[]): Promise<void>;
  /** Deletes the bytes of this key, if there are any. */
  remove(run: string, key: string): Promise<void>;
  /** Deletes everything that was stored for the run. */
  drop(run: string): Promise<void>;
}

/** The disk that this machine offers to the runs of others; the fragment store is a part of it. */
export interface OfferedDisk {
  /**
   * Whether the offer has space for this many more bytes. Deletes what other runs than `run` have left, if that
   * helps.
   */
  makeSpace(run: string, bytes: number): Promise<boolean>;
  /** Something else takes this many bytes of the offer; a negative number gives them back. */
  reserve(bytes: number): void;
}

/** Outputs that this machine writes for the runs of others, in folders of their own. */
export interface HeldOutputs {
  /** All outputs there, finished or not, with the bytes that each takes or will take. */
  list(): Promise<readonly { release: string; file: string; bytes: number }[]>;
  /** The folder of the outputs of a plan; created if it does not exist. */
  open(release: string): Promise<OutputDirectory>;
  path(release: string, file: string): string;
  /** Deletes an output with its journal, and the folder once it is empty. */
  remove(release: string, file: string): Promise<void>;
}

/**
 * Small files in the data directory that survive crashes, each complete or absent: sums of a measurement,
 * records of pieces, locations of outputs.
 */
export interface DurableFiles {
  list(): Promise<readonly string[]>;
  /** The caller may change the bytes. */
  read(name: string): Promise<Uint8Array | undefined>;
  /** Writes the parts one after the other, and resolves when the file is durable. */
  write(name: string, ...parts: Uint8Array[]): Promise<void>;
  remove(name: string): Promise<void>;
  /** Removes all files. */
  drop(): Promise<void>;
}

/** Folders of such files, for all measurements or all plans, by id. */
export interface DurableFolders {
  open(id: string): Promise<DurableFiles>;
  /** Fills the parts one after the other. Rejects if the file is missing or shorter. */
  readInto(id: string, name: string, ...parts: Uint8Array[]): Promise<void>;
  /** The path of a file, so that it can be mapped. */
  path(id: string, name: string): string;
  list(): Promise<readonly string[]>;
}

/** Returns the same numbers, in a mapped file if they are many. They may be changed there. */
export type PageOut = (numbers: Float32Array) => Promise<Float32Array>;

/** Results that later runs can reuse. Any of them may have been deleted the next time. */
export interface FinishedFiles {
  find(id: string): Promise<{ readonly bytes: Uint8Array; readonly writtenAt: Date } | undefined>;
  /** Rejects if the disk refuses. */
  keep(id: string, bytes: Uint8Array): Promise<void>;
}

/** Everything that runs have left in the data directory. */
export interface HeldData {
  /** @param idleSecondsMin items that were used more recently may be missing */
  list(idleSecondsMin?: number): Promise<readonly HeldItem[]>;
  free(item: HeldItem): Promise<void>;
}

/** The same kind of files in a folder of the user. If the disk refuses, they throw a FaultError. */
export interface FolderFiles extends Pick<DurableFiles, 'read' | 'write' | 'remove'> {
  /** The names in the folder; undefined if it does not exist. */
  list(): Promise<readonly string[] | undefined>;
  /** Appends to a file, which is created if it does not exist; a crash may lose or tear the end. */
  append(name: string, bytes: Uint8Array): Promise<void>;
  /** Bytes that the folder takes of the disk. */
  allocatedBytes(): Promise<number>;
}

/** This machine's Ed25519 key, which identifies it among peers. */
export interface Identity {
  /** In libp2p's protobuf encoding. */
  readonly privateKey: Uint8Array;
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
  sign(message: Uint8Array): Uint8Array;
}

/** SHA-256 of bytes that arrive in sequence. */
export interface RunningDigest {
  update(bytes: Uint8Array): void;
  /** The digest of all bytes, 32 of them; the last call. */
  digest(): Uint8Array;
}

/** Random numbers, digests and signatures for membership. */
export interface Cryptography {
  random(bytes: number): Uint8Array;
  sha256(bytes: Uint8Array): Uint8Array;
  /** Ed25519; false if the key is invalid. */
  verify(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean;
  /** Derives 32 bytes that do not reveal the secret (HKDF with SHA-256). */
  deriveKey(secret: Uint8Array, salt: Uint8Array, purpose: string): Uint8Array;
  /** HMAC with SHA-256. */
  mac(key: Uint8Array, message: Uint8Array): Uint8Array;
  /** Takes the same time wherever the two differ. */
  isSame(a: Uint8Array, b: Uint8Array): boolean;
}

/** This machine's state of its cluster. Durable when a promise has resolved. */
export interface ClusterStore {
  /** The last state; undefined if there is none. */
  read(): Promise<unknown>;
  write(value: object): Promise<void>;
  remove(): Promise<void>;
}

/** What the local API offers to commands; main.ts makes it. */
export interface LocalService {
  status(): Status;
  /** @param file a path, or a file of a repository prefixed with `hf:` */
  inspect(file: string, hub?: HubAccess): Promise<InspectReport>;
  /** Undefined if the path is a checkpoint. */
  describeModel(path: string): Promise<GgufModelReport | undefined>;
  /** The names of the repositories that match and have a lockfile, sorted. */
  listReleases(pattern: string, hub: HubAccess, signal: AbortSignal): Promise<string[]>;
}

export interface DiskSpace {
  /** The same for all folders on the disk. */
  readonly disk: string;
  /** Its name for the user: its mount point, or its letter. */
  readonly drive: string;
  readonly freeBytes: number;
  readonly allocatedBytes: number;
}
