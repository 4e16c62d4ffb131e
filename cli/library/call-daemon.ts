/** Follows a run on the shared daemon to its end, and stops it when the caller gives up. */

import type { RunEvent } from '../../proto/events/events.ts';
import { FaultError } from '../../proto/fault.ts';
import { handledFaults } from '../../proto/handled-faults.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { type Client, ReportedFault } from '../client/client.ts';
import { connect } from '../client/daemon.ts';
import type { DaemonOptions, QuantdEvent } from './api.d.ts';

function interrupted(signal: AbortSignal): FaultError {
  return new FaultError(handledFaults.interrupted, {}, { cause: signal.reason });
}

/** For work that is harmless if it goes on unobserved. */
export async function unlessAborted<Result>(
  work: () => Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  if (signal === undefined) return await work();
  if (signal.aborted) throw interrupted(signal);
  const settled = new AbortController();
  const aborted = new Promise<never>((_, reject) => {
    signal.addEventListener('abort', () => reject(interrupted(signal)), { signal: settled.signal });
  });
  return await Promise.race([work(), aborted]).finally(() => settled.abort());
}

export async function connectFor(options: DaemonOptions): Promise<Client> {
  const { data, threads, gpu, signal, onEvent } = options;
  const notices: string[] = [];
  const connecting = () =>
    connect({ data, threads: threads?.toString(), gpu: gpu?.toString() }, (text) =>
      notices.push(text),
    );
  const { client } = await unlessAborted(connecting, signal);
  // Only now, so that an error of `onEvent` rejects the call.
  for (const text of notices) onEvent?.({ type: 'notice', text });
  return client;
}

/** @returns the events that a result is made of. After an abort, it rejects once the run has stopped. */
export async function runToEnd(request: RunRequest, options: DaemonOptions): Promise<RunEvent[]> {
  const { signal, onEvent } = options;
  let events: RunEvent[] = [];
  for await (const event of followRun(await connectFor(options), request, signal)) {
    if (event.type === 'fault') {
      throw signal?.aborted ? interrupted(signal) : new ReportedFault(event);
    }
    // The next daemon reports everything again.
    if (event.type === 'moves') events = [];
    const reported = publicEventOf(event);
    if (reported === undefined) events.push(event);
    else onEvent?.(reported);
  }
  return events;
}

/** Stops the run on an abort, and if its events are not read to the end. */
async function* followRun(
  client: Client,
  request: RunRequest,
  signal: AbortSignal | undefined,
): AsyncGenerator<RunEvent> {
  let activeRun: number | undefined;
  const stop = async (): Promise<void> => {
    // The run may have ended meanwhile.
    if (activeRun !== undefined) await client.stop(activeRun).catch(() => undefined);
  };
  signal?.addEventListener('abort', stop);
  try {
    for await (const event of client.run(request)) {
      if (event.type === 'accepted') activeRun = event.run;
      if (event.type === 'done' || event.type === 'fault') activeRun = undefined;
      if (event.type === 'accepted' && signal?.aborted) await stop();
      yield event;
    }
  } finally {
    signal?.removeEventListener('abort', stop);
    await stop();
  }
}

function publicEventOf(event: RunEvent): QuantdEvent | undefined {
  switch (event.type) {
    case 'progress': {
      const { stage, bytesDone, bytesTotal, secondsLeft } = event;
      const fraction = bytesTotal === 0 ? 0 : Math.min(1, bytesDone / bytesTotal);
      return { type: 'progress', stage, fraction, secondsLeft };
    }
    case 'notice':
      return event.kind === 'detail' ? undefined : { type: 'notice', text: event.text };
    case 'waits':
      return { type: 'notice', text: event.why ?? `waiting behind run ${event.behind.join(', ')}` };
    default:
      return undefined;
  }
}
