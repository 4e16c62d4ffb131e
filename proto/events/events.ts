/**
 * The local API: requests of the command line to the daemon of the same machine, and its answers.
 *
 *   POST /v1/runs          RunSubmission ──▶ RunEvent per line until `done` or `fault`
 *   GET /v1/runs/N         the same for a run that has started, from its first event
 *   DELETE /v1/runs/N      stop, within seconds; the run's events end with a fault
 *   POST /v1/runs/N/pause  the same, but the next daemon continues the run
 *   POST /v1/inspect       InspectRequest ──▶ InspectReport (reports/inspect.ts)
 *   POST /v1/gguf-model    InspectRequest ──▶ GgufModelReport (reports/gguf-model.ts)
 *   GET /v1/status         Status (reports/status.ts)
 *   POST /v1/end           end this daemon; another one continues its runs
 *
 * It is served on a socket in the daemon's data directory, which only its owner can open. Every
 * failure is a FaultMessage (fault.ts).
 */

import type { FaultMessage } from '../fault.ts';
import type { CalledModel } from '../requests/requests.ts';
import type { RunEstimate } from './estimate.ts';
import type { GpuWork } from './gpu-work.ts';
import type { ImportanceStatistics } from './importance-statistics.ts';
import type { RunPreview } from './preview.ts';
import type { PublishPlan } from './publish-plan.ts';
import type {
  CheckedScore,
  HeaderDifference,
  Offload,
  RankedFile,
  Recommendation,
  TuneResult,
} from './score.ts';
import type { UpdatePlan } from './update-plan.ts';
import type { ReproduceReport, VerifyReport } from './verify.ts';

/** Version of every line that `--json` prints. */
export const EVENT_VERSION = 1;

export interface OutputSummary {
  readonly file: string;
  /** As llama-quantize spells it. */
  readonly ftype: string;
  readonly bytes: number;
  readonly bitsPerWeight: number;
}

/** What one machine has done for a run. */
export interface PeerWork {
  readonly name: string;
  /** Leases that it got, and tasks whose results were used at least in part. */
  readonly leases: number;
  readonly tasks: number;
  readonly units: number;
  /** Source bytes that it has read or received. */
  readonly sourceBytes: number;
  /** Bytes of the extents that it computed. */
  readonly resultBytes: number;
}

/**
 * The stages of a run, in sequence: `fetch` only if SOURCE is a repository, `measure` only with a calibration,
 * `search` only for mixes, `digest` (of every tensor) only for a release, `collect` if other machines have
 * written outputs. `stopping` is the last one of a run that was asked to stop.
 */
export type StageName =
  | 'fetch'
  | 'fingerprint'
  | 'measure'
  | 'search'
  | 'quantize'
  | 'stream'
  | 'copy'
  | 'publish'
  | 'verify'
  | 'collect'
  | 'digest'
  | 'score'
  | 'tune'
  | 'spot'
  | 'stopping';

/** One text of a calibration. */
export interface CalibrationFile {
  /** Its base name, since its folder is private. */
  readonly name: string;
  readonly sha256: string;
  readonly bytes: number;
  /** Its tokens as far as it was read, with those before the first and after the last chunk. */
  readonly tokens: number;
  /** Chunks of it that are measured. */
  readonly chunks: number;
  /** Whether it was read as conversations. */
  readonly chat: boolean;
}

/** How many tokens have reached the experts of one layer. */
export interface LayerCoverage {
  readonly layer: number;
  readonly experts: number;
  /** Tokens of the expert with the fewest, and of the median one. */
  readonly least: number;
  readonly median: number;
  /** The number of experts below the floor, and the first of them by number. */
  readonly belowFloor: number;
  readonly below: readonly number[];
}

/**
 * Where the time of a stage went. Its parts overlap, so the one with the most seconds
 * is the limit.
 */
export interface StageCosts {
  readonly stage: StageName;
  readonly seconds: number;
  /** CPU seconds of the kernels' threads, at most one for each thread in a second. */
  readonly computeThreadSeconds: number;
  readonly hashThreadSeconds: number;
  /** The part of these for digests and checksums of new blocks. */
  readonly digestThreadSeconds: number;
  /** Seconds with at least one read; when files are hashed, seconds of waiting for bytes. */
  readonly readSeconds: number;
  /** Seconds with at least one write. */
  readonly writeSeconds: number;
  /** Seconds with at least one sync. */
  readonly syncSeconds: number;
}

/** A metadata key before and after; undefined if it does not exist. Long values are shortened. */
export interface KeyChange {
  readonly key: string;
  readonly from?: string;
  readonly to?: string;
}

interface MismatchReport {
  readonly peer: string;
  readonly name: string;
  readonly tensor: string;
  readonly unit: string;
  /** SHA-256 of what it has signed, and of the right blocks. */
  readonly digest: string;
  readonly expected: string;
  /** A line in the form of attestations.ndjson. */
  readonly evidence: string;
}

/** Gets every event of a run. */
export type Report = (event: RunEvent) => void;

export type EventOf<T extends RunEvent['type']> = Extract<RunEvent, { type: T }>;

/**
 * `waiting`: tasks have no worker, which may be over by the time the notice is read.
 * `pause`: a machine has paused, which may be over too.
 * `outage` and `recovery`: the run starts and stops waiting for the hub.
 * `detail` and `defect`: the levels of notices.ts. A terminal shows a detail only with `--verbose`, and a defect as a warning.
 */
export type NoticeKind = 'waiting' | 'pause' | 'outage' | 'recovery' | 'detail' | 'defect';

/** The shares of a run's work that other machines have done, 0 to 1; undefined for work that the run did not have. */
export interface Contribution {
  /** Counted in tokens × layers. */
  readonly passes?: number | undefined;
  /** Counted in units. */
  readonly quantizing?: number | undefined;
}

export type RunEvent =
  | {
      readonly type: 'accepted';
      readonly run: number;
      /** ISO 8601: set if this continues a run that the same command started earlier. */
      readonly since?: string;
    }
  /** The run starts when these have ended. With `why`, it waits for a pause to end instead. */
  | { readonly type: 'waits'; readonly behind: readonly number[]; readonly why?: string }
  /** The pause that the run has waited for is over. */
  | { readonly type: 'continues' }
  /** The machines that have a spread run now; none while it waits for one. */
  | { readonly type: 'assigned'; readonly machines: readonly string[] }
  /** Another daemon takes over the data directory, and continues the run. */
  | { readonly type: 'moves' }
  /** A sentence for the user, who need not act on it. */
  | { readonly type: 'notice'; readonly text: string; readonly kind?: NoticeKind }
  /** A machine has computed wrong blocks. It gets no more work in this run, and its blocks are recomputed. */
  | ({ readonly type: 'mismatch' } & MismatchReport)
  /** The commit of the repository, if the source is one. */
  | {
      readonly type: 'repository';
      readonly repository: string;
      readonly commit: string;
      readonly hubUrl: string;
    }
  /** The files to publish, and those that the repository has already. */
  | ({ readonly type: 'publish' } & PublishPlan)
  /** The files that were sent, as the repository lists them now. */
  | {
      readonly type: 'published';
      readonly repository: string;
      readonly private: boolean;
      readonly commit: string;
      readonly url: string;
      /** What has crossed the line: less than `bytes` if the hub had parts of the files. */
      readonly uploadedBytes: number;
      /** The number of files that `--prune` has deleted. */
      readonly deleted?: number;
      readonly files: number;
      readonly bytes: number;
    }
  | {
      readonly type: 'plan';
      readonly isRelease?: true;
      readonly model: string;
      /** Where the model's name comes from; absent for a GGUF. */
      readonly modelFrom?: CalledModel['from'];
      readonly architecture: string;
      /** Set if the model has vision or audio encoders that no output contains. */
      readonly isTextOnly?: true | undefined;
      readonly tensors: number;
      readonly elements: number;
      readonly sourceBytes: number;
      readonly tasks: number;
      readonly units: number;
      readonly outputs: readonly (OutputSummary & {
        /** Bytes that an earlier run has written. */
        readonly bytesDone: number;
        /** Tensors in another type, because their rows do not fit the blocks of the wanted one. */
        readonly fallbacks: number;
        /** The smallest usual memory in which llama.cpp runs it (docs/quantize.md). */
        readonly fitsGb?: number;
        /** Present with `--vram`. */
        readonly offload?: Offload;
      })[];
      readonly isa: string;
      readonly threads: number;
      /** Present in a dry run. */
      readonly preview?: RunPreview;
    }
  /** The planned share of each machine, if there are several. */
  | {
      readonly type: 'placement';
      readonly peers: readonly {
        readonly name: string;
        readonly tasks: number;
        readonly sourceBytes: number;
      }[];
    }
  /** The estimated needs and time; only for a dry run. */
  | ({ readonly type: 'estimate' } & RunEstimate)
  | {
      readonly type: 'progress';
      readonly stage: StageName;
      /** In `measure`, `score` and `tune` these are not bytes but steps: one chunk that has passed one layer. */
      readonly bytesDone: number;
      readonly bytesTotal: number;
      readonly bytesPerSecond: number;
      /** For the whole run; undefined while that is unknown, where `--json` prints that of the stage. */
      readonly secondsLeft?: number;
      /** For this stage alone, only while the other is unknown. */
      readonly stageSecondsLeft?: number;
    }
  /** The texts of a measurement. */
  | {
      readonly type: 'calibration';
      readonly files: readonly CalibrationFile[];
      readonly chunks: number;
      /** Tokens of all chunks. */
      readonly tokens: number;
      readonly chunkTokens: number;
      /** SHA-256 of the ids of all chunks, lower-case hex. */
      readonly sha256: string;
    }
  /** The machines of each group of layers, from `from` to before `to`; sent again after a change. */
  | {
      readonly type: 'layers';
      readonly stages: readonly {
        readonly from: number;
        readonly to: number;
        /** Set if the last of them is the model's head. */
        readonly hasHead?: true;
        readonly names: readonly string[];
      }[];
    }
  /** What other machines have done for a measurement, at its end. */
  | {
      readonly type: 'measured';
      readonly peers: readonly {
        readonly name: string;
        readonly leases: number;
        /** Chunks × layers that it has run. */
        readonly steps: number;
        /** Source bytes that it has received. */
        readonly sourceBytes: number;
        /** Bytes of the sums that it has sent. */
        readonly sumsBytes: number;
      }[];
      /** Bytes of activations that leases have pulled from other machines. */
      readonly stateBytes: number;
      readonly sumsBytes: number;
    }
  /**
   * Blocks of an earlier run that an output reuses, because only its header or its name has
   * changed.
   */
  | {
      readonly type: 'taken-over';
      readonly file: string;
      /** The earlier name; with its folder, if that was another. */
      readonly from: string;
      /** The number of extents, and their bytes. */
      readonly runs: number;
      readonly bytes: number;
      /** Nothing is left to compute. */
      readonly isWhole: boolean;
    }
  /** Printed by 0.1 alone: what machines quantized while others still measured. */
  | {
      readonly type: 'ahead';
      /** Units that were computed before the last layer was measured. */
      readonly units: number;
      /** Extents that the outputs have of that. */
      readonly runs: number;
    }
  /** How many tokens have reached the experts; only for models with experts. */
  | {
      readonly type: 'coverage';
      /** Experts with fewer tokens are named. */
      readonly floor: number;
      readonly layers: readonly LayerCoverage[];
    }
  /** Over the second half of every chunk, with its standard error. */
  | {
      readonly type: 'perplexity';
      readonly value: number;
      readonly error: number;
      readonly tokens: number;
    }
  /** How far a file is from its source; `bytes` counts all its parts. */
  | ({
      readonly type: 'score';
      readonly file: string;
      readonly bytes: number;
      /** Set if the source is quantized, so that the score is not against the original weights. */
      readonly reference?: 'Q8_0' | undefined;
      /** Only from `quantd score`. */
      readonly differences?: readonly HeaderDifference[] | undefined;
    } & CheckedScore)
  /** Ends `quantd score` of several files; the smallest is first. */
  | { readonly type: 'ranking'; readonly files: readonly RankedFile[] }
  /** The KL divergence on the chunks that a tuning does not train on; step 0 is its input. */
  | {
      readonly type: 'held-out';
      readonly step: number;
      readonly steps: number;
      readonly kld: number;
    }
  /** `path` is the tuned file, or its first part. */
  | ({ readonly type: 'tuned'; readonly path?: string } & TuneResult)
  /** A file of `--best` is finished, and can be used while it is scored. */
  | ({ readonly type: 'ready' } & Pick<Recommendation, 'path' | 'bytes' | 'run'>)
  /** Only with `--best`. */
  | ({ readonly type: 'recommendation' } & Recommendation)
  /** The search for a mix has ended. */
  | {
      readonly type: 'mix';
      readonly name: string;
      readonly bytes: number;
      readonly bytesAsked: number;
      /** The KL divergence of the source with one group of tensors in Q4_0; none for `_EST`. */
      readonly probes: readonly { readonly label: string; readonly kld: number }[];
      /** The KL divergence that the probes predict for the mix, before refining. */
      readonly estimatedKld?: number | undefined;
      /** The path of its recipe; a release has one for all outputs. */
      readonly recipe?: string;
    }
  /** A table has chosen the types of these outputs, and they have no score. The commands of llama.cpp measure them. */
  | {
      readonly type: 'unmeasured';
      readonly names: readonly string[];
      readonly commands: readonly string[];
    }
  /** These outputs would be better with an importance matrix, which takes about this long. */
  | { readonly type: 'matrix-advice'; readonly types: readonly string[]; readonly seconds: number }
  /** An importance matrix was written. */
  | {
      readonly type: 'imatrix';
      readonly path: string;
      readonly sha256: string;
      readonly entries: number;
      readonly chunks: number;
      readonly bytes: number;
      /** Set if it has `.in_sum` and `.stats`. */
      readonly form?: 2;
      /** Set if an earlier run has measured it; an ISO date. */
      readonly measuredAt?: string;
    }
  | ({ readonly type: 'update' } & UpdatePlan)
  /** The folder of a release is complete. */
  | {
      readonly type: 'release';
      /** Set if the folder has been published before. */
      readonly repository?: string | undefined;
      readonly path: string;
      readonly files: number;
      readonly peer: string;
    }
  /** The statistics of each tensor's importance, if the user wants them. */
  | ({ readonly type: 'statistics' } & ImportanceStatistics)
  /** A problem of a release; a warning does not fail its verification. */
  | ({ readonly type: 'finding'; readonly severity: 'fault' | 'warning' } & FaultMessage)
  | ({ readonly type: 'verified' } & VerifyReport)
  | ({ readonly type: 'reproduced' } & ReproduceReport)
  /** The files that a command will copy tensors into. */
  | {
      readonly type: 'copy';
      /** Base name of the GGUF, and the bytes of its tensors. */
      readonly source: string;
      readonly tensors: number;
      readonly bytes: number;
      readonly files: readonly {
        readonly file: string;
        readonly tensors: number;
        /** The size of the whole file. */
        readonly bytes: number;
      }[];
      /** Keys that differ from the source, for the user. */
      readonly changes: readonly KeyChange[];
    }
  /** A copied file has been verified, and has its name. */
  | {
      readonly type: 'copied';
      readonly path: string;
      readonly sha256: string;
      readonly tensors: number;
      readonly bytes: number;
    }
  /** The machine that writes each output, unless this one writes them all. */
  | {
      readonly type: 'assembly';
      readonly outputs: readonly { readonly file: string; readonly machine: string }[];
    }
  | ({
      readonly type: 'output';
      readonly sha256: string;
      readonly path: string;
      /** Set if the file is on another machine; then the path is valid there. */
      readonly machine?: string;
    } & OutputSummary)
  | {
      readonly type: 'done';
      readonly seconds: number;
      readonly sourceBytes: number;
      /** Bytes that were read to make the outputs: at most `sourceBytes`, since each is read once. */
      readonly sourceBytesRead: number;
      readonly unitsMade: number;
      readonly outputs: number;
      /** Every machine that has worked for the run. */
      readonly peers: readonly PeerWork[];
      /** Set if other machines have helped. */
      readonly contribution?: Contribution | undefined;
      /** Set if this machine's graphics card has worked during the run. */
      readonly gpu?: GpuWork | undefined;
      /** In the order in which they started. */
      readonly stages?: readonly StageCosts[];
    }
  | ({ readonly type: 'fault' } & FaultMessage);
