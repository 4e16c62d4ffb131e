/**
 * Identifies the owner of a lock file by process id, container and boot id.
 *
 *   whoWeAre ──▶ spell ──▶ `pid start boot namespace host` ──▶ readOwner ──▶ isAlive, if it can be looked up
 */

import { readFileSync, readlinkSync } from 'node:fs';
import { hostname } from 'node:os';
import { codeOf } from '../../../proto/system-faults.ts';

export interface LockOwner {
  readonly pid: number;
  /** The start of the process, in clock ticks since the machine started; '' if the system does not report it. */
  readonly start: string;
  /** The kernel generates it at boot, so it is the same in all containers of a machine. */
  readonly boot: string;
  /** The namespace in which the process id is valid. */
  readonly namespace: string;
  /** The machine's name, for the user. */
  readonly host: string;
}

export function whoWeAre(): LockOwner {
  const host = hostname().replace(/\s/g, '-');
  return {
    pid: process.pid,
    start: startOf(process.pid),
    boot: tryRead(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()) || host,
    namespace: tryRead(() => readlinkSync('/proc/self/ns/pid')),
    host,
  };
}

export function spell({ pid, start, boot, namespace, host }: LockOwner): string {
  return [pid, start, boot, namespace, host].join(' ');
}

/** Undefined if the text is not an owner. */
export function readOwner(text: string): LockOwner | undefined {
  const [pid = '', start = '', boot = '', namespace = '', host = ''] = text.trimEnd().split(' ');
  if (!/^\d{1,10}$/.test(pid)) return undefined;
  return { pid: Number(pid), start, boot, namespace, host };
}

export function nameOf({ pid, host }: LockOwner): string {
  return host === '' ? `process ${pid}` : `process ${pid} of ${host}`;
}

/** For a process in this namespace. */
export function isAlive({ pid, start }: LockOwner): boolean {
  try {
    process.kill(pid, 0);
  } catch (error) {
    // EPERM means that the process exists, but belongs to another user.
    if (codeOf(error) !== 'EPERM') return false;
  }
  return start === startOf(pid);
}

function startOf(pid: number): string {
  const stat = tryRead(() => readFileSync(`/proc/${pid}/stat`, 'utf8'));
  // The command's name in parentheses may contain spaces: count the fields after it.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  // A zombie has ended; only its parent has not noticed yet.
  return fields[0] === 'Z' ? '' : (fields[19] ?? '');
}

/** '' if the system does not report it. */
function tryRead(ask: () => string): string {
  try {
    return ask();
  } catch {
    return '';
  }
}
