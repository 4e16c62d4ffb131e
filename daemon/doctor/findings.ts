/** Findings that several areas share. */

import { FaultError } from '../../proto/fault.ts';
import { type Finding, found, type Problem } from '../../proto/reports/doctor.ts';

// Invites may be good for minutes only, and logs of several machines are sorted by their times.
const CLOCKS_APART_SECONDS_MAX = 120;

/** The fault that a run would fail with, as a finding. @throws `error` if it is not a fault */
export function ofFault(problem: Problem, error: unknown, command?: string): Finding {
  if (!(error instanceof FaultError)) throw error;
  const { code, hint } = error.toMessage();
  return { ...found(problem, error.message, { hint, command }), code };
}

/** @param aheadSeconds how far the clock of `other` is ahead of ours */
export function* checkClock(other: string, aheadSeconds: number): Iterable<Finding> {
  if (!(Math.abs(aheadSeconds) > CLOCKS_APART_SECONDS_MAX)) return;
  const minutes = Math.round(Math.abs(aheadSeconds) / 60);
  const where = aheadSeconds > 0 ? 'behind' : 'ahead of';
  yield found('clock', `this machine's clock is ${minutes} minutes ${where} that of ${other}`, {
    hint: 'invites expire by the clock; let the machine whose time is wrong set it automatically; on Linux: sudo timedatectl set-ntp true',
  });
}
