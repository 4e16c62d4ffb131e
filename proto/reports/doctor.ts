/**
 * What `quantd doctor` asks of its checks, and what they find.
 *
 *   DoctorRequest ──▶ a process of daemon/doctor/ for each area ──▶ a line of JSON for each Finding
 */

import type { RunRecord } from '../formats/run-record.ts';
import type { HubAccess } from '../requests/requests.ts';

export const AREAS = ['machine', 'gpu', 'disk', 'cluster', 'hub', 'llama.cpp'] as const;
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
  /** Why it would not use those of the package. */
  readonly prebuilt?: KernelsFailure | undefined;
  readonly hub: HubAccess;
  readonly runs: readonly RunRecord[];
}

export interface KernelsFailure {
  readonly why: string;
  readonly hint?: string;
}

/**
 * A fault stops some work now; with a warning quantd works, but worse or not for long.
 * scripts/errors.mjs lists them with their comments in docs/errors.md.
 */
export const problems = {
  /** The checks of an area did not finish. */
  'check-failed': 'fault',
  /** The checks of an area took too long, as on a busy machine. */
  'check-timeout': 'warning',
  /** A variable or an option has an unusable value. */
  'bad-setting': 'fault',
  /** The kernels are not compiled yet. */
  'kernels-missing': 'warning',
  /** The kernels must be compiled, and there is no compiler. */
  'no-compiler': 'fault',
  /** The kernels do not load. */
  'kernels-broken': 'fault',
  /** The kernels fail their self-test. */
  'kernels-wrong': 'fault',
  /** `QUANTD_ISA` names an instruction set that cannot run here. */
  'isa-unavailable': 'fault',
  /** The kernels are slow because of `QUANTD_ISA`, an old CPU or Rosetta. */
  'isa-slow': 'warning',
  /** NVIDIA's driver is installed, but the kernels for its cards are not compiled. */
  'gpu-kernels-missing': 'warning',
  /** The graphics card is too old or too full, or its driver fails. */
  'gpu-unusable': 'warning',
  /** The graphics card has computed other bytes than the CPU. */
  'gpu-wrong': 'warning',
  /** The machine has less than 512 MiB of memory. */
  'little-memory': 'warning',
  /** The daemon offers more memory than the machine has. */
  'ram-too-large': 'warning',
  /** Fewer than 1024 files can be open at once. */
  'few-files': 'warning',
  /** The daemon does not answer. */
  'daemon-silent': 'fault',
  /** The daemon is from another build of quantd. */
  'daemon-other-version': 'warning',
  /** The data directory or `--out` is not writable. */
  'not-writable': 'fault',
  /** Less than 64 MiB is free. */
  'disk-full': 'fault',
  /** Less than 2 GiB is free. */
  'little-disk': 'warning',
  /** The folder is on a tmpfs. */
  'disk-in-memory': 'warning',
  /** `--out` is on FAT, which limits files to 4 GiB. */
  'small-files': 'warning',
  /** The data and home directories are on FAT, exFAT, SMB, 9P or FUSE, which may lack sockets. */
  'no-sockets': 'warning',
  /** The data directory belongs to another user, or has a newer format. */
  'data-refused': 'fault',
  /** Other users can read the data directory. */
  'data-open': 'warning',
  /** Interrupted runs have left data in the data directory. */
  'left-overs': 'warning',
  /** An interrupted run has left `.part` files in `--out`. */
  'unfinished-outputs': 'warning',
  /** Another process has locked the folder. */
  'folder-held': 'warning',
  /** This machine's key or membership file is damaged. */
  'cluster-damaged': 'fault',
  /** This machine is in a cluster, but neither `up` nor `join` is running. */
  'not-started': 'warning',
  /** Another program uses the port. */
  'port-taken': 'warning',
  /** This machine was removed from its cluster. */
  removed: 'fault',
  /** Other machines cannot connect to this one. */
  'closed-to-others': 'fault',
  /** A member is offline. */
  'member-away': 'warning',
  /** A member has another version, or shares its identity with another machine. */
  'member-refused': 'fault',
  /** A member does not answer. */
  'member-silent': 'warning',
  /** Connections to a member work in only one direction. */
  'one-way': 'warning',
  /** Large packets do not reach a member. */
  'large-packets': 'fault',
  /** A member in the same network does not answer by mDNS. */
  'no-multicast': 'warning',
  /** The clock differs from a member's or the hub's by more than two minutes. */
  clock: 'warning',
  /** The hub does not answer. */
  'hub-unreachable': 'fault',
  /** The host that serves the hub's large files does not answer, or refuses. */
  'storage-unreachable': 'fault',
  /** The hub refuses the token. */
  'token-refused': 'fault',
  /** The hub refuses the token of `hf auth login`. */
  'login-expired': 'warning',
  /** `llama-cli`, `llama-server` and `llama` are not in `PATH`. */
  'llama-missing': 'warning',
  /** llama.cpp does not start. */
  'llama-broken': 'warning',
  /** Ollama is installed or `OLLAMA_HOST` is set, but it does not answer. */
  'ollama-stopped': 'warning',
  /** Ollama is too old for `--ollama`. */
  'ollama-old': 'warning',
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

/** The line that follows the last finding of an area. */
export const END_OF_FINDINGS = 'end';

export const fine = (text: string): Finding => ({ level: 'ok', text });

export function found(
  problem: Problem,
  text: string,
  remedy: { readonly hint: string; readonly command?: string },
): Finding {
  return { level: problems[problem], problem, text, ...remedy };
}
