/** Replaces `local`, which JSON events use for the machine of a run, with that machine's name. */

import type { RunEvent } from '../../proto/events/events.ts';

const LOCAL = 'local';
const WITH_MACHINES: ReadonlySet<RunEvent['type']> = new Set([
  ...(['placement', 'layers', 'estimate', 'assembly', 'mismatch', 'done'] as const),
]);

/** The event with the machine's name wherever it has `local`. */
export function withOwnName(event: RunEvent, name: string): RunEvent {
  if (!WITH_MACHINES.has(event.type)) return event;
  const named = (value: unknown): unknown => (value === LOCAL ? name : value);
  const replaced: unknown = JSON.parse(JSON.stringify(event), (key, value: unknown) => {
    if (key === 'name' || key === 'machine') return named(value);
    return key === 'names' && Array.isArray(value) ? value.map(named) : value;
  });
  return replaced as RunEvent;
}
