/** Defines a coordinator's inputs and what it reports. Read next: coordinator.ts. */

import type { NoticeKind } from '../../../proto/events/events.ts';
import type { MadeUnit, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Attestation } from '../../core/plan/attestation.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { Pinning } from '../../core/schedule/take-over.ts';
import type { Clock, Kernels, Network, Source } from '../../ports/index.ts';
import type { Guests } from '../guests/offloading.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import type { FragmentDigests } from '../proof/fragment-digests.ts';
import type { SourceProof } from '../proof/source-proof.ts';
import type { Offer, PlannedShare } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { Provenance } from '../shared/provenance.ts';
import type { Watched } from '../shared/watch.ts';
import type { GramStore } from '../sums/gram-store.ts';
import type { RecheckOptions } from './rechecks.ts';
import type { TaskRunner } from './task-runner.ts';

/** Extents that the coordinator's own machine made. */
export interface OwnWork {
  readonly made: readonly MadeUnit[];
}

export interface CoordinatorParts extends Watched {
  readonly plan: Plan;
  readonly source: Pick<Source, 'read'>;
  /** Needed if extents are refined. */
  readonly moments?: Omit<GramStore, 'entries' | 'forget'>;
  readonly offer: Offer;
  readonly runner: TaskRunner;
  readonly kernels: Pick<Kernels, 'sha256' | 'sumExtent'>;
  /** One for each output of the plan, in its order; replaced when the output moves. */
  readonly assemblers: readonly OutputAssembler[];
  readonly provenance: Provenance;
  readonly progress: Pick<Progress, 'begin' | 'add' | 'addEarlier'>;
  readonly clock: Clock;
  /** Layers whose weights each peer stores, because it has measured them. */
  readonly holds?: ReadonlyMap<PeerId, ReadonlySet<number>>;
  /** How readily tasks leave those homes. Default: loose. */
  readonly pinning?: Pinning;
  /** Peers that keep the blocks that they make, for the scores that follow. */
  readonly keepers?: ReadonlySet<PeerId>;
  /** Digests of the source that are known already. */
  readonly fragments?: FragmentDigests;
  /** Bytes of each peer's disk that outputs take. */
  readonly outputBytes?: ReadonlyMap<PeerId, number>;
  /** Needed if each machine downloads its part of the source itself. */
  readonly proof?: SourceProof;
  /** Undefined if this machine works alone. */
  readonly cluster?: {
    readonly network: Network;
    readonly run: string;
    readonly isSigned: (peer: PeerId, message: Uint8Array, signature: Uint8Array) => boolean;
  };
  /** Which tasks a second machine repeats; undefined for none. */
  readonly repeats?: RecheckOptions;
  /** Undefined for a run that takes no guests. */
  readonly guests?: Guests;
  /** Called for each written extent, with the signature of another machine or none for this one. */
  readonly onAttested?: (attestation: Attestation | OwnWork) => void;
  /** Called before an output is sealed. Throws if the source has changed since the plan. */
  readonly checkSource: () => Promise<void>;
  readonly onSealed: (output: number, sha256: string) => void;
  /** An informational notice for the user. */
  readonly onNotice: (text: string, kind?: NoticeKind) => void;
  /** Called after the first leases, with the planned tasks of each peer by name. */
  readonly onPlaced?: (shares: readonly PlannedShare[]) => void;
}

/** The parts that all coordinators of a run share: it has one for each window. */
export type RunCoordination = Pick<
  CoordinatorParts,
  | 'offer'
  | 'clock'
  | 'provenance'
  | 'cluster'
  | 'repeats'
  | 'outputBytes'
  | 'onAttested'
  | 'checkSource'
  | 'onNotice'
> & { readonly kernels: Kernels };
