/** Publishes a release as a step of the command that has made it. */

import type { EventOf, Report } from '../../../proto/events/events.ts';
import type { FaultError } from '../../../proto/fault.ts';
import type { Publishing } from '../../../proto/requests/publishing.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { type Digests, planCommit } from '../../core/release/plan-commit.ts';
import type { Clock } from '../../ports/index.ts';
import { faultOfConflict, type Place, readStates } from '../publish/commit-states.ts';
import { type PublishPorts, publish, type Settled } from '../publish/publish.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { doneEvent } from '../shared/progress.ts';

export type UpdatePorts = ReleasePorts & PublishPorts;

interface Uploading extends Settled {
  readonly outDir: string;
  readonly publishing: Publishing;
  readonly hub: HubAccess | undefined;
}

export async function upload(
  { outDir, publishing, hub, ...settled }: Uploading,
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
    if (event.type === 'done') return;
    for (const { key = 'it', text, hint } of event.card)
      report({ type: 'notice', text: `in the card, ${key} ${text}${hint ? `; ${hint}` : ''}` });
  };
  await publish(request, ports, tell, drain, settled);
}

interface Upcoming extends Place {
  readonly publishing: Publishing;
  /** The files that the command may write. */
  readonly files: readonly string[];
  readonly origins: Parameters<typeof readStates>[1]['origins'];
  readonly overwrite: boolean;
}

/** Plans the commit before hours of work, and says what is special about it. */
export async function planEarly(
  { publishing, files, origins, overwrite, ...place }: Upcoming,
  ports: UpdatePorts,
  report: Report,
  signal: AbortSignal,
): Promise<{ readonly agreed: Digests; readonly fault: FaultError | undefined }> {
  const { repository } = place.target;
  const asked = {
    private: publishing.private,
    public: publishing.public,
    files: new Map(files.map((file) => [file, undefined])),
    origins,
    deletes: 'unlisted',
    agreed: overwrite ? 'all' : new Map(),
  } as const;
  const {
    isPrivate,
    overwritten,
    conflicts: [conflict],
  } = planCommit(await readStates(place, asked, ports, signal));
  const tell = (text: string): void => report({ type: 'notice', text });
  if (place.hub === undefined)
    tell(`${repository} will be a new, ${isPrivate ? 'private' : 'public'} repository`);
  if (overwrite && overwritten.size > 0)
    tell(`in ${repository}, this replaces ${[...overwritten.keys()].join(', ')}`);
  const fault = conflict && faultOfConflict(conflict, repository, place.hub?.state.isPrivate);
  return { agreed: overwrite ? overwritten : new Map(), fault };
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
