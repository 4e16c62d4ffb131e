/**
 * What quantd tells a user about a model or a run, short of an error. The type of a message is its level:
 *
 *   Detail   harmless, so only `--verbose` shows it
 *   string   a note: the file is right, or as right as llama.cpp allows
 *   Defect   the file would not behave like its model, so the run is refused unless `--allow` names the code
 */

import { type DefectKind, defects } from '../defects.ts';
import { type FaultDetail, FaultError } from '../fault.ts';
import { type Remedy, toHint } from '../remedy.ts';
import type { EventOf, NoticeKind } from './events.ts';

export interface Detail {
  readonly level: 'detail';
  readonly text: string;
}

export interface Defect {
  readonly level: 'defect';
  readonly kind: DefectKind;
  readonly detail: FaultDetail;
}

export type Notice = Detail | string | Defect;

/** Tells the user of a run something while it is going on. */
export type Notify = (text: string, kind?: NoticeKind) => void;

export function detail(text: string): Detail {
  return { level: 'detail', text };
}

export function defect(kind: DefectKind, found: FaultDetail = {}): Defect {
  return { level: 'defect', kind, detail: found };
}

export function isDefect(notice: Notice): notice is Defect {
  return typeof notice !== 'string' && notice.level === 'defect';
}

/**
 * The codes that a lockfile and its card state: those that were found, not all that were allowed. An allowed overflow
 * always counts, since the run then does not look for one.
 */
export function listAccepted(
  notices: readonly Notice[],
  allowed: readonly string[] = [],
): string[] | undefined {
  const found = notices.filter(isDefect).map(({ kind }) => kind.code);
  const codes = new Set([...found, ...allowed.filter((code) => code === defects.overflow.code)]);
  return codes.size === 0 ? undefined : [...codes].sort();
}

export function noticeText(notice: Notice): string {
  if (typeof notice === 'string') return notice;
  return isDefect(notice) ? new FaultError(notice.kind, notice.detail).message : notice.text;
}

/** For a command that writes no model, a defect is a warning. The others call `admitNotices`. */
export function noticeEvent(notice: Notice): EventOf<'notice'> {
  const text = noticeText(notice);
  if (typeof notice === 'string') return { type: 'notice', text };
  return { type: 'notice', text, kind: notice.level };
}

/**
 * The events of a command that writes a model.
 * @param allowed the codes of `--allow`
 * @throws FaultError for the first defect that is not allowed
 */
export function admitNotices(
  notices: readonly Notice[],
  allowed: readonly string[] = [],
): EventOf<'notice'>[] {
  const refused = notices.filter(isDefect).find(({ kind }) => !allowed.includes(kind.code));
  if (refused === undefined) return notices.map(noticeEvent);
  const { kind, detail: found } = refused;
  const { hint, remedies = [] } = new FaultError(kind, found).toMessage();
  const allow: Remedy = { kind: 'allow', code: kind.code };
  throw new FaultError(kind, {
    ...found,
    hint: `${hint}; ${toHint([allow])}`,
    remedies: [...remedies, allow],
  });
}
