/** Defines the ports that a run needs. */

import type { EventOf, Report } from '../../../proto/events/events.ts';
import type { Notify } from '../../../proto/events/notices.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { SelfTests } from '../../../proto/self-tests.ts';
import type { CommandIdentity } from '../../core/ids/command-digest.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { RunSpec } from '../../core/run/run-spec.ts';
import type {
  Clock,
  DiskSpace,
  DurableFolders,
  FolderFiles,
  Kernels,
  Network,
  OutputDirectory,
  PeekedOutput,
  RunningDigest,
  Source,
} from '../../ports/index.ts';
import type { GuestPorts } from '../guests/offloading.ts';
import type { DescribedSource, DescribePorts } from '../inputs/describe-source.ts';
import type { CalibrationPorts } from '../inputs/open-calibration.ts';
import type { ImportancePorts } from '../inputs/open-imatrix.ts';
import type { RecipePorts } from '../inputs/open-recipe.ts';
import type { Homes } from '../pass/homes.ts';
import type { MeasureTools } from '../pass/prepare-measure.ts';
import type { PieceHasher } from '../proof/origin-pieces.ts';
import type { RecheckOptions } from '../quantize/rechecks.ts';
import type { Offer } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { SpeedCache } from '../shared/speed-cache.ts';
import type { Watched } from '../shared/watch.ts';

/** Receives the events of a run, and can end it. */
export interface RunContext {
  readonly report: Report;
  readonly progress: Progress;
  readonly drain: AbortSignal;
}

/** Options of a request about reaching its source. */
export interface SourceOptions {
  /** The base model, if the source is an adapter. */
  readonly base?: string;
  /** The user's, where the relative path of a base model may start. */
  readonly workingDirectory?: string;
  readonly hub?: HubAccess;
  readonly keepSource?: boolean;
  /** The folder of all downloads, if it is not the one in the data directory. */
  readonly downloads?: string;
  /** Only headers and small files will be read, so another run may have the source open. */
  readonly dryRun?: boolean;
  /** With `dryRun`: the source may stay open for hours, so it must not block other runs. */
  readonly isLongLived?: boolean;
  /** Given by a run, which waits for a hub that is down and says so. */
  readonly notify?: Notify;
  /** Ends a request to a hub that does not answer. */
  readonly signal?: AbortSignal;
}

export interface RunPorts
  extends MeasureTools,
    GuestPorts,
    Watched,
    Pick<CalibrationPorts, 'openTokenizer' | 'openTemplate' | 'readTable' | 'textDirectory'>,
    Pick<RecipePorts, 'parseToml'>,
    DescribePorts {
  /** Absent for work that another machine has assigned. */
  readonly command?: CommandIdentity;
  /** A path, or a repository after `hf:`. */
  readonly openSource: (source: string, options?: SourceOptions) => Promise<Source>;
  /** Any one file, such as an importance matrix. */
  readonly openFile: ImportancePorts['openFile'];
  readonly kernels: Kernels & PieceHasher;
  readonly clock: Clock;
  /** Seconds that processors have given to the threads of the kernels, and to the whole process. */
  readonly spentSeconds: () => { readonly kernels: number; readonly process: number };
  readonly speeds: Pick<SpeedCache, 'use'>;
  readonly sha256: Sha256;
  readonly startDigest: () => RunningDigest;
  /** The self-test digests of this program. */
  readonly selfTests: SelfTests;
  /** Directory and base name of a path, as the operating system writes them. */
  readonly splitPath: (path: string) => { directory: string; file: string };
  readonly offer: Offer;
  /** All of this machine's memory, or its control group's limit. */
  readonly totalMemoryBytes: number;
  /** This machine's name. */
  readonly machine: string;
  /** The share of tasks that a second machine repeats; undefined for none. */
  readonly repeats?: Pick<RecheckOptions, 'share' | 'draw'>;
  /** Whether this peer has signed the message. */
  readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
  /** Records which machine has which output, by plan. */
  readonly placements: Pick<DurableFolders, 'list' | 'open'>;
  readonly openFolder: (directory: string) => FolderFiles;
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
  /** Opens an output only to read it, while another run may have its directory. */
  readonly peekOutput: (directory: string, file: string) => Promise<PeekedOutput>;
  /** The members of the cluster; undefined for a daemon that belongs to none. */
  readonly network: () => Network | undefined;
  /**
   * The free space of the disk that a directory is on, or would be, and the space that files of these names,
   * finished or not, take in it already.
   */
  readonly freeSpaceOf: (
    directory: string,
    files: readonly string[],
  ) => Promise<DiskSpace | undefined>;
  /** The directory for downloaded sources and stored sums: the data directory, or the run's work folder. */
  readonly dataDirectory: string;
  /** What the run keeps in a work folder on the drive of its outputs. Absent if it cannot have one. */
  readonly movedWork?: 'nothing' | 'sums' | 'all';
  /** Gives `use` the path of a temporary file with these weights, since kernels read weights from files. */
  readonly withWeights: <Result>(
    bytes: Uint8Array,
    use: (path: string) => Promise<Result>,
  ) => Promise<Result>;
}

/** An output that is made afterwards from another file, and that this run's plan and checks count. */
export interface LaterOutput {
  /** Its name in messages about space. */
  readonly part: 'MTP head' | 'mmproj';
  readonly output: EventOf<'plan'>['outputs'][number];
  readonly sourceBytes: number;
  readonly downloadBytes: number;
  /** The bytes that it still has to write to a disk, by default that of the outputs. */
  readonly bytesOn: (disk?: string) => number;
}

/** Another machine makes a delegated run (roles/spread). This one reads the source's headers, and stores only outputs. */
export type Execution = 'local' | 'delegated';

/** The parts of a run that its strategy depends on. */
export interface StrategyInputs extends Pick<RunContext, 'report' | 'drain'> {
  readonly spec: RunSpec;
  readonly source: Source;
  readonly described: DescribedSource;
  readonly head: LaterOutput | undefined;
  readonly execution: Execution;
  readonly homes: Homes;
  readonly ports: RunPorts;
}
