/** Publishes a release as a step of the command that has made it. */

import type { EventOf, Report } from '../../../proto/events/events.ts';
import type { Publishing } from '../../../proto/requests/publishing.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Clock } from '../../ports/index.ts';
import { type PublishPorts, publish, type Settled } from '../publish/publish.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { doneEvent } from '../shared/progress.ts';

export type UpdatePorts = ReleasePorts & PublishPorts;

interface Uploading extends Pick<Settled, 'replaces'> {
  readonly outDir: string;
  readonly publishing: Publishing;
  readonly hub: HubAccess | undefined;
  /** Whether no batch follows. Until then, the files of the earlier release stay on the hub. */
  readonly isLast: boolean;
  readonly adopted?: readonly string[] | undefined;
}

export async function upload(
  { outDir, publishing, hub, isLast, adopted, replaces }: Uploading,
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const request = {
    ...publishing,
    kind: 'publish',
    folder: outDir,
    private: publishing.private === true,
    hub,
    confirmed: true,
    dryRun: false,
  } as const;
  // The command has listed its files already.
  const tell: Report = (event) => {
    if (event.type !== 'publish' && event.type !== 'done') return report(event);
    for (const { key = 'it', text, hint } of event.type === 'publish' ? event.card : [])
      report({ type: 'notice', text: `in the card, ${key} ${text}${hint ? `; ${hint}` : ''}` });
  };
  await publish(request, ports, tell, drain, {
    dropped: isLast ? 'deleted' : 'kept',
    adopted,
    replaces,
  });
}

/** Reports one `done` for all batches, after the last upload. */
export async function withOneEnd(
  report: Report,
  clock: Clock,
  work: (report: Report) => Promise<void>,
): Promise<void> {
  const startMs = clock.now();
  const ends: EventOf<'done'>[] = [];
  await work((event) => void (event.type === 'done' ? ends.push(event) : report(event)));
  const total = (key: 'outputs' | 'unitsMade' | 'sourceBytesRead'): number =>
    ends.reduce((sum, end) => sum + end[key], 0);
  report({
    ...(ends.at(-1) ?? doneEvent(clock, startMs)),
    seconds: (clock.now() - startMs) / 1000,
    outputs: total('outputs'),
    unitsMade: total('unitsMade'),
    sourceBytesRead: total('sourceBytesRead'),
  });
}
