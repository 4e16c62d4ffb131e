/**
 * Publish view: what is sent to a hub, as text.
 *
 *   RunEvent ──▶ renderPublish, renderPublished ──▶ lines
 */

import type { EventOf } from '../proto/api.ts';
import { bytesText, countedText, tableText } from './format.ts';

const states = { new: '', changed: 'replaces another', same: 'there already' } as const;

export function renderPublish(plan: EventOf<'publish'>): string[] {
  const rows = plan.files.map(({ file, bytes, isLarge, state, machine }) => [
    `  ${file}`,
    bytesText(bytes),
    isLarge ? 'LFS' : '',
    [states[state], machine === undefined ? '' : `on ${machine}`].filter(Boolean).join(', '),
  ]);
  const sent = plan.files.filter(({ state }) => state !== 'same');
  const bytes = sent.reduce((sum, file) => sum + file.bytes, 0);
  const place = `${plan.repository} on ${plan.hubUrl}${existenceText(plan)}`;
  return [
    `publish  ${place} · ${sent.length} of ${plan.files.length} files to send, ${bytesText(bytes)}`,
    ...tableText(rows, [1]),
    ...staleLines(plan),
    ...plan.card.flatMap(({ severity, key, text, hint }) => [
      `card     ${severity}: ${key === undefined ? '' : `${key} `}${text}`,
      ...(hint === undefined ? [] : [`         ${hint}`]),
    ]),
  ];
}

function staleLines({ stale }: EventOf<'publish'>): string[] {
  if (stale === undefined || stale.files.length === 0) return [];
  const which = `${countedText(stale.files.length, 'file')} of the repository that the release does not have`;
  return [
    stale.prune
      ? `delete   ${which}; its history keeps them`
      : `keep     ${which}; --prune deletes them`,
    ...stale.files.map((file) => `  ${file}`),
  ];
}

function existenceText({ exists, private: isPrivate }: EventOf<'publish'>): string {
  if (exists === undefined) return ' (not asked)';
  return exists ? '' : ` (new${isPrivate ? ', private' : ''})`;
}

export function renderPublished(event: EventOf<'published'>): string[] {
  const { files, bytes, commit, url, deleted = 0 } = event;
  if (files + deleted === 0) return [`all of it is there already, at commit ${commit}`];
  const pruned = deleted === 0 ? '' : `, and deleted ${deleted}`;
  return [
    `sent     ${countedText(files, 'file')}, ${bytesText(bytes)}${pruned}, as commit ${commit}`,
    url,
  ];
}
