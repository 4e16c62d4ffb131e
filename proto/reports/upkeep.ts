/**
 * The requests of the local API by which machines are limited, paused, cleaned and upgraded.
 *
 *   GET  /v1/limits   LimitsView
 *   POST /v1/limits   LimitsRequest ──▶ LimitsView
 *   POST /v1/pause    PauseRequest ──▶ PauseView
 *   POST /v1/clean    as in held-data.ts
 *   POST /v1/upgrade  ──▶ Upgraded
 *   POST /v1/resume   PauseRequest ──▶ PauseView
 */

import * as z from 'zod';
import { type ClusterOptions, type LimitOptions, limitOptions } from '../requests/limit-options.ts';
import type { CleanReport, CleanRequest } from './held-data.ts';

/** The exit code of a daemon that asks its `up` or `join` to start it again. It is EX_TEMPFAIL. */
export const RESTART_EXIT_CODE = 75;
/** The same after an upgrade, which the command needs too. Commands of earlier versions wait for this number. */
export const UPGRADED_EXIT_CODE = 76;

// A longer pause can be one without an end.
const PAUSE_SECONDS_MAX = 366 * 86_400;

export const pauseSeconds = z.number().int().min(1).max(PAUSE_SECONDS_MAX).optional();
/** The name or fingerprint of another machine; this machine without it. */
const machine = z.string().min(1).max(256).optional();

/** To resume for some seconds also sets aside the hours that the sender may change. */
export const pauseRequest = z.strictObject({ machine, seconds: pauseSeconds });
export type PauseRequest = z.infer<typeof pauseRequest>;

export const limitsRequest = limitOptions.extend({ machine });
export type LimitsRequest = z.infer<typeof limitsRequest>;

export interface PauseView {
  readonly machine: string;
  /** Why the machine is paused now, in words that follow "paused"; absent if it works. */
  readonly pause?: string | undefined;
  /** Set if the view is of another machine than the one that was asked. */
  readonly isRemote?: true | undefined;
  /** Set if it is outside hours that the sender can set aside, by resuming it for some time. */
  readonly mayWorkOvertime?: true | undefined;
  /** The time, by that machine's clock, until which its hours are set aside. */
  readonly overtimeEnd?: string | undefined;
}

/** The graphics cards that the limits allow: all, the one with this index, or none. */
export type GpuDecision = { readonly choice: 'all' | number } | GpuOff;

interface GpuOff {
  readonly choice: 'off';
  readonly cause: 'limit' | 'guest' | 'mismatch';
  /** It follows "the card is off:". */
  readonly why: string;
  readonly hint: string;
}

export function isOffAfterMismatch(
  gpu: GpuDecision | undefined,
): gpu is GpuOff & { readonly cause: 'mismatch' } {
  return gpu?.choice === 'off' && gpu.cause === 'mismatch';
}

export interface LimitsView extends PauseView {
  /** The owner's limits, as they were typed. */
  readonly limits: LimitOptions;
  /** The limits that coordinators have added for the cluster's work, and the name of the last one to do so. */
  readonly cluster?: { readonly by: string; readonly options: ClusterOptions } | undefined;
  /** A daemon that was started before an upgrade reports none. */
  readonly gpu?: GpuDecision;
  /** Set if the daemon restarts, because threads, memory or disk have changed. One that serves a single command does not. */
  readonly restarts?: boolean | undefined;
}

export interface Upgraded {
  /** Versions; they are the same if there was nothing to install. */
  readonly from: string;
  readonly to: string;
  /** Whether a daemon of the new version takes this one's place. */
  readonly restarts: boolean;
  /** Set if a run has begun meanwhile. The daemon then keeps its version until it has no runs. */
  readonly waitsForRuns?: true;
}

/** Every method may throw a FaultError. */
export interface LocalUpkeep {
  limits(): LimitsView;
  changeLimits(request: LimitsRequest): Promise<LimitsView>;
  /** Deletes what runs have left behind, or only lists it. */
  clean(request: CleanRequest): Promise<CleanReport>;
  /** Installs the version of the cluster owner. */
  upgrade(): Promise<Upgraded>;
  pause(request: PauseRequest): Promise<PauseView>;
  resume(request: PauseRequest): Promise<PauseView>;
}
