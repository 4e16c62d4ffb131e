/** Defines the ports that a run needs, and what its steps pass to each other. */

import type { EventOf, Report } from '../../../proto/events/events.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { HubAccess, ModelRequest } from '../../../proto/requests/requests.ts';
import type { SelfTests } from '../../../proto/self-tests.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { RecipeOutput } from '../../core/recipe/recipe.ts';
import type {
  Clock,
  DurableFolders,
  FolderFiles,
  Kernels,
  Network,
  OutputDirectory,
  RunningDigest,
  Source,
} from '../../ports/index.ts';
import type { GuestPorts } from '../guests/offloading.ts';
import type { DescribedSource, DescribePorts } from '../inputs/describe-source.ts';
import type { CalibrationPorts } from '../inputs/open-calibration.ts';
import type { ImportancePorts } from '../inputs/open-imatrix.ts';
import type { RecipePorts } from '../inputs/open-recipe.ts';
import type { GramStore } from '../measure/gram-store.ts';
import type { Homes } from '../measure/homes.ts';
import type { MeasureTools } from '../measure/prepare-measure.ts';
import type { PieceHasher } from '../proof/origin-pieces.ts';
import type { CoordinatorParts } from '../quantize/coordinator.ts';
import type { RecheckOptions } from '../quantize/rechecks.ts';
import type { Offer } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { Watched } from '../shared/watch.ts';
import type { Streaming } from '../stream/streaming.ts';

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
  readonly hub?: HubAccess;
  readonly keepSource?: boolean;
  /** Only headers and small files will be read, so another run may have the source open. */
  readonly dryRun?: boolean;
  /** Given by a run, which waits for a hub that is down and says so. */
  readonly notify?: (text: string) => void;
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
  /** A path, or a repository after `hf:`. */
  readonly openSource: (source: string, options?: SourceOptions) => Promise<Source>;
  /** Any one file, such as an importance matrix. */
  readonly openFile: ImportancePorts['openFile'];
  readonly kernels: Kernels & PieceHasher;
  readonly clock: Clock;
  /** Seconds that processors have given to the threads of the kernels, and to the whole process. */
  readonly spentSeconds: () => { readonly kernels: number; readonly process: number };
  readonly sha256: Sha256;
  readonly startDigest: () => RunningDigest;
  /** The self-test digests of this program. */
  readonly selfTests: SelfTests;
  /** Directory and base name of a path, as the operating system writes them. */
  readonly splitPath: (path: string) => { directory: string; file: string };
  readonly offer: Offer;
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
  /** The members of the cluster; undefined for a daemon that belongs to none. */
  readonly network: () => Network | undefined;
  /**
   * The free space of the disk that a directory is on, or would be, and the space that files of these names,
   * finished or not, take in it already.
   */
  readonly freeSpaceOf: (
    directory: string,
    files: readonly string[],
  ) => Promise<
    | { readonly disk: string; readonly freeBytes: number; readonly allocatedBytes: number }
    | undefined
  >;
  /** The directory for downloaded sources and stored sums. */
  readonly dataDirectory: string;
}

/** An output that a later run makes from another source, and that this run's plan and checks count. */
export interface LaterOutput {
  readonly output: EventOf<'plan'>['outputs'][number];
  readonly sourceBytes: number;
  readonly downloadBytes: number;
  /** The bytes that it still has to write to a disk, by default that of the outputs. */
  readonly bytesOn: (disk?: string) => number;
}

/** A quantization or conversion whose source is open. */
export interface Run extends RunContext {
  readonly request: Exclude<ModelRequest, { readonly kind: 'imatrix' }>;
  readonly ports: RunPorts;
  readonly source: Source;
  readonly homes: Homes;
  readonly isRelease: boolean;
  /** The MTP head of a release. */
  readonly head?: LaterOutput | undefined;
  readonly described: DescribedSource;
  /** Set once it is decided that the source is streamed. */
  readonly streaming?: Streaming | undefined;
  /** Records which machine has made each block of a release. */
  readonly onAttested?: CoordinatorParts['onAttested'];
  /** The directory of the outputs. */
  readonly place: string;
  /** Directories that earlier versions would have chosen. */
  readonly previous: readonly string[];
  /** Hashes the files of the source, when it is first called. */
  readonly digests: () => Promise<ReadonlyMap<string, string>>;
  /** Types and headers depend on the importance. @param trial an output in place of the recipe's; nothing refuses it for lack of importance */
  readonly outputsWith: (
    importance: Importance | undefined,
    trial?: RecipeOutput,
  ) => readonly OutputPlan[];
  /** The run once its search has found these outputs. */
  readonly withMixes: (mixes: readonly RecipeOutput[]) => Run;
}

export interface PlannedRun extends Run {
  readonly outputs: readonly OutputPlan[];
  readonly plan: Plan;
  /** Set if outputs are refined, unless the run is dry. */
  readonly moments?: GramStore;
}
