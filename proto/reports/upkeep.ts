/**
 * The requests of the local API by which machines are limited, paused, cleaned and upgraded.
 *
 *   GET  /v1/limits   LimitsView
 *   POST /v1/limits   LimitOptions ──▶ LimitsView
 *   POST /v1/pause    PauseRequest ──▶ PauseView
 *   POST /v1/clean    as in held-data.ts
 *   POST /v1/upgrade  ──▶ Upgraded
 *   POST /v1/resume   PauseRequest, without seconds ──▶ PauseView
 */

import * as z from 'zod';
import type { LimitOptions } from '../requests/limit-options.ts';
import type { CleanReport, CleanRequest } from './held-data.ts';

/** The exit code of a daemon that asks its `up` or `join` to start it again. It is EX_TEMPFAIL. */
export const RESTART_EXIT_CODE = 75;
/** The same after an upgrade, which the command needs too. Commands of earlier versions wait for this number. */
export const UPGRADED_EXIT_CODE = 76;

// A longer pause can be one without an end.
const PAUSE_SECONDS_MAX = 366 * 86_400;

export const pauseSeconds = z.number().int().min(1).max(PAUSE_SECONDS_MAX).optional();
export const pauseRequest = z.strictObject({
  /** The name or fingerprint of another machine; this machine without it. */
  machine: z.string().min(1).max(256).optional(),
  seconds: pauseSeconds,
});
export type PauseRequest = z.infer<typeof pauseRequest>;

export interface PauseView {
  readonly machine: string;
  /** Why the machine is paused now, in words that follow "paused"; absent if it works. */
  readonly pause?: string | undefined;
}

/** The graphics card that the limits allow: the best one, the one with this index, or none. */
export type GpuDecision = { readonly choice: 'best' | number } | GpuOff;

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
  /** As they were typed. */
  readonly limits: LimitOptions;
  /** A daemon that was started before an upgrade reports none. */
  readonly gpu?: GpuDecision;
  /** Set if the daemon restarts, because threads, memory or disk have changed. One that serves a single command does not. */
  readonly restarts?: boolean;
}

export interface Upgraded {
  /** Versions; they are the same if there was nothing to install. */
  readonly from: string;
  readonly to: string;
  /** Whether a daemon of the new version takes this one's place. */
  readonly restarts: boolean;
}

/** Every method may throw a FaultError. */
export interface LocalUpkeep {
  limits(): LimitsView;
  changeLimits(change: LimitOptions): Promise<LimitsView>;
  /** Deletes what runs have left behind, or only lists it. */
  clean(request: CleanRequest): Promise<CleanReport>;
  /** Installs the version of the cluster owner. */
  upgrade(): Promise<Upgraded>;
  pause(request: PauseRequest): Promise<PauseView>;
  resume(request: Pick<PauseRequest, 'machine'>): Promise<PauseView>;
}
