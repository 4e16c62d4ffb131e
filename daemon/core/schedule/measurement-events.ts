/**
 * The events and effects of the state machine in measurement.ts.
 *
 *   peers, stored sums, answers ──▶ MeasurementEvent      MeasurementEffect ──▶ leases, releases
 */

import type { HomesRequest } from './homes.ts';
import type { Stage, UnplacedLayers } from './stages.ts';
import type { LinkSpeed } from './transfer-time.ts';

export type PeerId = string;

export interface MeasurementPlan extends Omit<HomesRequest, 'peers' | 'left' | 'isOrdered'> {
  /** Set if the pass continues in a later window, so the activations after the last layer must be stored. */
  readonly storesOutput?: boolean;
  /** Tokens of a chunk. Default: 1. */
  readonly positions?: number;
  /** Chunks of each group. */
  readonly groups: readonly number[];
  /** The layers that have sums. Default: all. */
  readonly results?: readonly number[];
}

/** What a peer offers to a measurement. */
export interface MeasuringPeer {
  readonly peer: PeerId;
  /** Work per time, to compare peers with; with 0 a peer gets no layers. */
  readonly speed: number;
  /** Weights that it may hold at a time; a local peer reads the source itself and needs no space. */
  readonly spaceBytes: number;
  readonly isLocal: boolean;
  /** Leases that it may hold at a time: it computes one while the input of another arrives. Default: 2. */
  readonly leasesMax?: number;
  /** Layers whose weights it has from an earlier run. */
  readonly holds?: readonly number[];
  /** Only for a machine across the internet. */
  readonly link?: LinkSpeed;
  /** As in StagePeer. */
  readonly lan?: LinkSpeed;
}

/** A peer that has or will have the activations at a boundary, and the lease that leaves them there. */
export interface ActivationInput {
  readonly peer: PeerId;
  readonly lease: number;
}

export type MeasurementEvent =
  /** Peers that join together are one event, so that each gets its stage at once. */
  | { readonly kind: 'peers-joined'; readonly peers: readonly MeasuringPeer[] }
  /** Its leases, its activations, and its sums that are not stored are lost. */
  | { readonly kind: 'peer-left'; readonly peer: PeerId }
  /**
   * The sums of a layer over the group without the chunks `excluded` (ascending) are stored. Also
   * sent at the start for the results of an earlier run. Sums over other chunks are ignored.
   */
  | {
      readonly kind: 'sums-stored';
      readonly layer: number;
      readonly group: number;
      readonly excluded: readonly number[];
    }
  /** The group's activations after the last layer are stored; `excluded` as above. */
  | { readonly kind: 'output-stored'; readonly group: number; readonly excluded: readonly number[] }
  /** Sums that a peer had kept are gone. */
  | { readonly kind: 'sums-lost'; readonly layer: number; readonly group: number }
  /** The lease is finished: the peer has its activations, and its sums are stored there or on their way. */
  | {
      readonly kind: 'stage-done';
      readonly peer: PeerId;
      readonly lease: number;
      /** How long the peer says that it computed, without waiting; 0 or undefined: unknown. */
      readonly computeMs?: number;
    }
  /** The peer cannot run the lease; it gets no other for a while, or until it joins again. */
  | { readonly kind: 'declined'; readonly peer: PeerId; readonly lease: number }
  /** Chunks (by index in the group) had values that are not finite: all sums of the group are invalid. */
  | { readonly kind: 'bad-chunks'; readonly group: number; readonly chunks: readonly number[] }
  /** A link turned out to be much faster or slower than assumed. */
  | { readonly kind: 'link-measured'; readonly peer: PeerId; readonly link: LinkSpeed }
  /** Adds groups after the last one, each with this many chunks. */
  | { readonly kind: 'more-groups'; readonly groups: readonly number[] }
  /** Guests measure these groups now: the stages start them only when no others are left. */
  | { readonly kind: 'groups-lent'; readonly groups: readonly number[] }
  /** Time has passed: closed peers may get leases again. */
  | { readonly kind: 'tick' };

export type MeasurementEffect =
  /** The new stages; running leases stay where they are. */
  | { readonly kind: 'placed'; readonly stages: readonly Stage[] }
  /** No peers have space for these layers; the layers before them are measured meanwhile. */
  | ({ readonly kind: 'stuck' } & UnplacedLayers)
  /** It runs layers this many times slower than it offered: others take over what they can. */
  | { readonly kind: 'slow'; readonly peer: PeerId; readonly times: number }
  /** What a machine across the internet gets, given the speed of its link. */
  | {
      readonly kind: 'far';
      readonly peer: PeerId;
      /** Whole groups through all layers, layers like the local machines, or nothing to measure. */
      readonly gets: 'groups' | 'layers' | 'nothing';
      readonly link: LinkSpeed;
    }
  /** It left with its work several times and delivered nothing: it gets no more for a while. */
  | { readonly kind: 'broken'; readonly peer: PeerId }
  | {
      readonly kind: 'lease';
      readonly peer: PeerId;
      readonly lease: number;
      readonly group: number;
      /** The layers [from, to). */
      readonly from: number;
      readonly to: number;
      /** Excluded chunks by index in the group, ascending. */
      readonly excluded: readonly number[];
      /** The layers whose sums are wanted; the others only pass the activations on. */
      readonly collect: readonly number[];
      /** Whether the activations at `to` are kept until they are released. */
      readonly leavesState: boolean;
      /** Whether they are the window's output, which is to be stored. They get no `release`. */
      readonly storesOutput: boolean;
      /** Each of these has, or will have, the activations at `from`. Empty: the coordinator has them. */
      readonly inputs: readonly ActivationInput[];
    }
  /** The chunks that the lease still lacks now come from these; if there are none, from no peer yet. */
  | {
      readonly kind: 'inputs';
      readonly peer: PeerId;
      readonly lease: number;
      readonly inputs: readonly ActivationInput[];
    }
  /** Ends the lease, unless it has finished: then its results stay. */
  | { readonly kind: 'cancel'; readonly peer: PeerId; readonly lease: number }
  /** The activations at the end of the lease are no longer needed. */
  | {
      readonly kind: 'release';
      readonly peer: PeerId;
      readonly lease: number;
      readonly group: number;
      readonly boundary: number;
    }
  /** All sums are stored, until chunks are excluded or groups added. */
  | { readonly kind: 'finished' };

export type LeaseEffect = Extract<MeasurementEffect, { readonly kind: 'lease' }>;
