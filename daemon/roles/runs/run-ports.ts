/** Run ports: what a run needs of the world, and how its request says to reach the source. */

import type { Report } from '../../../proto/api.ts';
import type { PeerId } from '../../../proto/peer-messages.ts';
import type { HubAccess } from '../../../proto/requests.ts';
import type { SelfTests } from '../../../proto/self-tests.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { Clock, DurableFolders, Kernels, Source } from '../../ports.ts';
import type { DescribePorts } from '../inputs/describe-source.ts';
import type { CalibrationPorts } from '../inputs/open-calibration.ts';
import type { ImportancePorts } from '../inputs/open-imatrix.ts';
import type { RecipePorts } from '../inputs/open-recipe.ts';
import type { MeasureTools } from '../measure/prepare-measure.ts';
import type { PieceHasher } from '../proof/origin-pieces.ts';
import type { RepeatWishes } from '../quantize/repeats.ts';
import type { Offer } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { FirstPorts } from './check-first.ts';

/** Receives the events of a run, and can end it. */
export interface Telling {
  readonly report: Report;
  readonly progress: Progress;
  readonly drain: AbortSignal;
}

/** Options of a request about reaching its source. */
export interface SourceOptions {
  readonly hub?: HubAccess;
  readonly keepSource?: boolean;
  /** Ends a request to a hub that does not answer. */
  readonly signal?: AbortSignal;
}

export interface RunPorts
  extends MeasureTools,
    Pick<CalibrationPorts, 'openTokenizer' | 'openTemplate' | 'textDirectory'>,
    Pick<RecipePorts, 'parseToml'>,
    FirstPorts,
    DescribePorts {
  /** A path, or a repository behind `hf:`. */
  readonly openSource: (source: string, options?: SourceOptions) => Promise<Source>;
  /** Any one file, such as an importance matrix. */
  readonly openFile: ImportancePorts['openFile'];
  readonly kernels: Kernels & PieceHasher;
  readonly clock: Clock;
  /** Seconds that processors have given to the threads of the kernels, and to the whole process. */
  readonly spentSeconds: () => { readonly kernels: number; readonly process: number };
  readonly sha256: Sha256;
  /** The self-test digests of this program. */
  readonly selfTests: SelfTests;
  /** Directory and base name of a path, as the operating system writes them. */
  readonly splitPath: (path: string) => { directory: string; file: string };
  readonly offer: Offer;
  /** This machine's name. */
  readonly machine: string;
  /** The share of tasks that a second machine repeats; undefined for none. */
  readonly repeats?: Pick<RepeatWishes, 'share' | 'draw'>;
  /** Whether this peer has signed the message. */
  readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
  /** Records which machine has which output, by plan. */
  readonly placements: Pick<DurableFolders, 'list' | 'open'>;
}
