/** A coordinator's guests, and a guest's own state, as text. */

import type { ClusterView } from '../../proto/reports/cluster.ts';
import type { GuestsView } from '../../proto/reports/guests.ts';
import { bytesText } from '../../proto/sizes.ts';
import { tableText } from '../format.ts';

/** The requests that wait for the consent of a guest's user. */
export function visitLines({ visit }: ClusterView): string[] {
  const asked = (visit?.asked ?? []).map(
    ({ repository, commit, hubUrl, bytes }) =>
      `asked to help with ${repository} at commit ${commit}: this downloads and stores up to ${bytesText(bytes)} ` +
      `from ${hubUrl}, without your token, and gets the inputs of its work from the coordinator. ` +
      `To agree, type yes where quantd join runs, or: quantd agree ${repository}`,
  );
  return [...new Set(asked)];
}

export function guestLines(guests: readonly GuestsView[] = []): string[] {
  if (guests.length === 0) return [];
  const rows = guests.flatMap(({ invite, label = invite, machines }) =>
    machines.map(({ name, fingerprint, state, activity, done, confirmed, waiting }, at) => [
      ...[at === 0 ? label : '', name, fingerprint, activity ?? state],
      ...[done, confirmed, waiting].map(String),
    ]),
  );
  const header = ['invite', 'guest', 'fingerprint', 'state', 'done', 'confirmed', 'waiting'];
  return [
    '',
    ...tableText([header, ...rows], [4, 5, 6]),
    ...guests.flatMap(({ invite, label = invite, out }) =>
      out ? `${label} was banned: ${out.why}` : [],
    ),
  ];
}

/** Guests that have connected, disconnected or been banned. */
export function guestChanges(before: ClusterView | undefined, after: ClusterView): string[] {
  const linesOf = (view: ClusterView | undefined): string[] =>
    (view?.guests ?? []).flatMap(({ invite, label = invite, machines }) =>
      machines.map(
        ({ name, fingerprint, state }) =>
          `guest ${name} (${fingerprint}) of invite ${label}: ${state}`,
      ),
    );
  const known = linesOf(before);
  return linesOf(after).filter((line) => !known.includes(line));
}
