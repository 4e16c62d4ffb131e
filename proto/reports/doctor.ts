/**
 * What `quantd doctor` asks of its checks, and what they find.
 *
 *   DoctorRequest ──▶ a process of daemon/doctor/ for each area ──▶ a line of JSON for each Finding
 */

import type { RunRecord } from '../formats/run-record.ts';
import type { HubAccess } from '../requests/requests.ts';

export const AREAS = ['machine', 'disk', 'cluster', 'hub', 'llama.cpp'] as const;
export type Area = (typeof AREAS)[number];

export interface DoctorRequest {
  readonly dataDirectory: string;
  /** What printed commands need to find it: ` --data DIR`, or nothing. */
  readonly dataOption: string;
  /** A folder for outputs, which need not exist. */
  readonly out: string | undefined;
  /** Where the kernels are, or will be compiled to. */
  readonly addonPath: string;
  /** Whether the next command would compile kernels. */
  readonly needsBuild: boolean;
  readonly hub: HubAccess;
  readonly runs: readonly RunRecord[];
}

/** A fault stops some work now; with a warning quantd works, but worse or not for long. */
export const problems = {
  'check-failed': 'fault',
  'bad-setting': 'fault',
  'kernels-missing': 'warning',
  'no-compiler': 'fault',
  'kernels-broken': 'fault',
  'kernels-wrong': 'fault',
  'isa-unavailable': 'fault',
  'isa-slow': 'warning',
  'little-memory': 'warning',
  'ram-too-large': 'warning',
  'few-files': 'warning',
  'daemon-silent': 'fault',
  'daemon-other-version': 'warning',
  'not-writable': 'fault',
  'disk-full': 'fault',
  'little-disk': 'warning',
  'disk-in-memory': 'warning',
  'small-files': 'warning',
  'no-sockets': 'warning',
  'data-refused': 'fault',
  'data-open': 'warning',
  'left-overs': 'warning',
  'unfinished-outputs': 'warning',
  'folder-held': 'warning',
  'cluster-damaged': 'fault',
  'not-started': 'warning',
  'port-taken': 'warning',
  removed: 'fault',
  'closed-to-others': 'fault',
  'member-away': 'warning',
  'member-refused': 'fault',
  'member-silent': 'warning',
  'one-way': 'warning',
  'large-packets': 'fault',
  'no-multicast': 'warning',
  clock: 'warning',
  'hub-unreachable': 'fault',
  'token-refused': 'fault',
  'login-expired': 'warning',
  'llama-missing': 'warning',
  'llama-broken': 'warning',
} as const;
export type Problem = keyof typeof problems;

export interface Finding {
  readonly level: 'ok' | 'warning' | 'fault';
  /** Absent if the level is ok. */
  readonly problem?: Problem;
  readonly text: string;
  /** Set if a run would fail with this fault. */
  readonly code?: string;
  /** Who must do what. */
  readonly hint?: string;
  /** A line for this machine's shell that fixes it. */
  readonly command?: string;
}

export const fine = (text: string): Finding => ({ level: 'ok', text });

export function found(
  problem: Problem,
  text: string,
  remedy: { readonly hint: string; readonly command?: string },
): Finding {
  return { level: problems[problem], problem, text, ...remedy };
}
