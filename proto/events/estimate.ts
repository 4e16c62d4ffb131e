/**
 * What a run needs and how long it takes, before its first byte.
 *
 *   the plan, the offers of machines ──▶ RunEstimate (an event of events.ts) ──▶ a table, or JSON
 *
 * docs/internals/estimates.md explains how each figure is estimated.
 */

/** A change that would make the run fit. */
export type Headroom =
  /** The machine offers this much memory in total. */
  | { readonly kind: 'ram'; readonly name: string; readonly bytes: number }
  /** The machine offers this much more disk. */
  | { readonly kind: 'disk'; readonly name: string; readonly bytes: number }
  /** The drive of the outputs, or of the data directory, has this much more space. */
  | {
      readonly kind: 'room';
      readonly bytes: number;
      readonly drive?: string | undefined;
      readonly isForData?: true;
    }
  /** These outputs are left out. */
  | { readonly kind: 'fewer-types'; readonly names: readonly string[] }
  /** One more machine that offers this much. */
  | { readonly kind: 'machine'; readonly diskBytes: number; readonly ramBytes: number }
  /** The machine that has SOURCE computes too. */
  | { readonly kind: 'compute-here' };

/** A reason why the run does not fit. */
export interface EstimateFault {
  readonly code: string;
  readonly what: string;
  readonly why: string;
  readonly hint: string;
  /** Each of these is enough. */
  readonly remedies: readonly Headroom[];
}

/** One machine's part in the run. */
export interface EstimatedPeer {
  readonly name: string;
  /** Set for the workers of a tuning. */
  readonly fingerprint?: string | undefined;
  /** Whether this is the machine that has SOURCE and writes the outputs. */
  readonly isLocal: boolean;
  /** Its share of the quantized source bytes, 0 to 1. */
  readonly share: number;
  /** The layers [from, to) that it measures. */
  readonly layers?: { readonly from: number; readonly to: number };
  /** The number of its layers, in a run of several windows, which interleaves them. */
  readonly layerCount?: number;
  /** Source bytes that it receives, or downloads itself. */
  readonly fetchBytes: number;
  /** Bytes on its disk: of the source, of outputs, and of temporary files. */
  readonly diskBytes: number;
  /** null if it is unknown. */
  readonly diskOffered: number | null;
  /** The memory that its daemon is expected to use, without mapped files. `--ram` bounds only a part of it. */
  readonly ramBytes: number;
  /** The least `--ram` for its part; absent for a tuning. */
  readonly ramBytesMin?: number;
  readonly ramOffered: number;
  /** Seconds of computing; null if that is unknown. */
  readonly seconds: number | null;
}

/** A drive of this machine that the run writes to. */
export interface EstimatedDrive {
  /** Its mount point, or its letter. */
  readonly path: string;
  readonly bytes: number;
  /** null if the drive does not report it. */
  readonly freeBytes: number | null;
  /** What the bytes are, such as `outputs`, `download` and `sums`. */
  readonly parts: readonly string[];
}

export interface EstimatedStream {
  /** The sweeps that download the source. */
  readonly downloads: number;
  /** The bytes that they download, as a multiple of the source: less for what stays between them, more for what the hash needs again. */
  readonly downloadRatio: number;
  /** The most of the source that is on the disk at a time. */
  readonly sourceBytes: number;
  /** Set for a cluster: the part of the source that its workers keep between sweeps. */
  readonly pooledBytes?: number;
  /** With this much more `--disk` on any one worker, no layer would be downloaded again. */
  readonly shortfallBytes?: number;
}

export interface EstimatedStrategy {
  /** The number of parts in which the run goes through the model. */
  readonly windows: number;
  /** The kinds of work that run beside other work; daemon/core/run/strategy.ts explains each. */
  readonly overlaps: readonly ('hashing' | 'download' | 'prefetch' | 'windows' | 'passes')[];
}

export interface EstimatedReads {
  /** How often the source is read from its disk, hashing included. */
  readonly count: number;
  /** The measured speed of that disk; absent while the source is on a hub. */
  readonly bytesPerSecond?: number;
  /** How much of the estimated time the run waits for that disk. */
  readonly waitSeconds?: number;
}

export interface RunEstimate {
  readonly sourceBytes: number;
  readonly outputBytes: number;
  /** Bytes that a hub still has to send. */
  readonly downloadBytes: number;
  /** Set if the source is streamed. */
  readonly stream?: EstimatedStream;
  /** Absent for a tuning. */
  readonly strategy?: EstimatedStrategy;
  /** Set if the source stays on the disk, but not in the page cache. */
  readonly reads?: EstimatedReads;
  /** Source bytes that pass between machines. */
  readonly fetchBytes: number;
  readonly peers: readonly EstimatedPeer[];
  /** Absent for a tuning. */
  readonly drives?: readonly EstimatedDrive[];
  /** Machines that take no part in the run or its measurement, with the reason. */
  readonly weak: readonly { readonly name: string; readonly why: string }[];
  /** `seconds` is null if it is unknown. */
  readonly stages: readonly {
    readonly stage:
      | 'download'
      | 'fingerprint'
      | 'fetch'
      | 'measure'
      | 'search'
      | 'quantize'
      | 'verify'
      | 'score'
      | 'tune';
    readonly seconds: number | null;
  }[];
  /** For the whole run; null if a stage's time is unknown, or a part of the source has no machine. */
  readonly seconds: number | null;
  /** Set for a cluster: the time on this machine alone, or null if it cannot do the run. */
  readonly aloneSeconds?: number | null;
  /** What a release would take more, to score the outputs; in the estimate of a release it is a stage. */
  readonly scoreSeconds?: number | null;
  readonly faults: readonly EstimateFault[];
  /** The measured figures behind the times, a sentence each. */
  readonly basis: readonly string[];
}

export function streamText(
  { downloads, downloadRatio, sourceBytes, pooledBytes, shortfallBytes }: EstimatedStream,
  sizeText: (bytes: number) => string,
): string {
  const reasons = [
    ...(downloads > 1 ? ['to search for a mix'] : []),
    ...(downloadRatio > downloads ? ['for lack of space to keep what is needed twice'] : []),
  ];
  const times = downloadRatio <= 1 ? 'once' : `${downloadRatio} times, ${reasons.join(' and ')}`;
  const here = `at most ${sizeText(sourceBytes)} of it is on ${pooledBytes ? 'this' : 'the'} disk at a time`;
  const text = pooledBytes
    ? `the source is spread over the cluster: it is downloaded ${times}; workers keep ${sizeText(pooledBytes)}, and ${here}`
    : `the source is streamed: it is downloaded ${times}, and ${here}`;
  if (!shortfallBytes) return text;
  return `${text}. With ${sizeText(shortfallBytes)} more on one worker (its --disk), each layer is downloaded once`;
}
