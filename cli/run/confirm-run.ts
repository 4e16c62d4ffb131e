/**
 * Shows what a run needs, and asks before a run that takes long.
 *
 *   request ──▶ dry run ──▶ the estimate ──▶ an exit code, or a confirmation
 */

import { createInterface } from 'node:readline';
import type { RunEstimate } from '../../proto/events/estimate.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { exitCodes } from '../../proto/fault.ts';
import type {
  QuantizeRequest,
  ReleaseRequest,
  RunRequest,
  RunSubmission,
  TuneRequest,
} from '../../proto/requests/requests.ts';
import { bytesText } from '../../proto/sizes.ts';
import type { Client } from '../client/client.ts';
import { durationText, wrapped, writeLines, writeWrapped } from '../format.ts';
import { renderAlternatives, renderExpectedFiles } from '../views/preview-view.ts';
import type { Screen } from './screen.ts';
import { showEvents, showRun } from './show-run.ts';

const RELEASE_HAS = 'the files below and the imatrix, model card, checksums, signed lockfile';

/** Resolves with the exit code, which is `environment` if the run does not fit. */
export async function showPlan(
  client: Client,
  submission: RunSubmission,
  screen: Screen,
): Promise<number> {
  const { request } = submission;
  let fits = true;
  const code = await showRun(client, submission, screen, (event) => {
    if (event.type === 'estimate') fits = event.faults.length === 0;
    if (event.type !== 'plan' || request.kind !== 'release' || screen.json) return;
    writeLines(screen.out, [`release  ${request.out}/${event.model}-GGUF · ${RELEASE_HAS}`]);
  });
  return code === 0 && !fits ? exitCodes.environment : code;
}

// Longer or larger runs need confirmation.
const ASKED_SECONDS_MIN = 600;
const ASKED_BYTES_MIN = 10 * 1024 ** 3;

type Extent = Pick<RunEstimate, 'seconds' | 'sourceBytes' | 'outputBytes'>;

/** Why to ask before the run; undefined if it is neither long nor large. */
export function whyAsked({ seconds, sourceBytes, outputBytes }: Extent): string | undefined {
  if (seconds !== null) {
    return seconds > ASKED_SECONDS_MIN ? `this takes about ${durationText(seconds)}` : undefined;
  }
  const bytes = sourceBytes + outputBytes;
  if (bytes < ASKED_BYTES_MIN) return undefined;
  return `this reads and writes ${bytesText(bytes)}, and how long it takes is unknown`;
}

// Back to the start of the line, and clear it.
const CLEAR_LINE = '\r\u001b[2K';

export interface Terminal extends Screen {
  readonly in: NodeJS.ReadStream;
}

/** Whether somebody is there to answer a question. */
export function isPerson({ in: input, err, json }: Terminal): boolean {
  return input.isTTY === true && err.isTTY === true && !json;
}

/**
 * Shows the estimate of a run that will take long and asks whether to start it. Only a person at a terminal is
 * asked.
 * @returns whether to continue
 */
export async function confirmRun(
  client: Pick<Client, 'run'>,
  request: RunRequest,
  terminal: Terminal,
): Promise<boolean> {
  const trial = dryRunOf(request);
  if (trial === undefined || !isPerson(terminal)) return true;
  const events: RunEvent[] = [];
  terminal.err.write('planning');
  try {
    for await (const event of client.run(trial)) {
      // Another daemon plans from the start.
      if (event.type === 'accepted') events.length = 0;
      events.push(event);
    }
  } finally {
    terminal.err.write(CLEAR_LINE);
  }
  const estimate = events.find((event) => event.type === 'estimate');
  // The run itself reports what is wrong with the request.
  const why = estimate && whyAsked(estimate);
  if (estimate === undefined || why === undefined) return true;
  if (terminal.isQuiet && estimate.faults.length === 0) {
    const preview = events.find((event) => event.type === 'plan')?.preview;
    const lines = [...renderExpectedFiles(preview), ...renderAlternatives(preview)];
    if (lines.length > 0) writeWrapped(terminal.err, lines);
    return await isAnsweredYes(`${why}${sizesText(estimate)}: continue? [y/N] `, terminal);
  }
  showEvents(
    events.filter(({ type }) => type !== 'done'),
    { ...terminal, isQuiet: false },
  );
  return await isAnsweredYes(`${why}: continue? [y/N] `, terminal);
}

/** Stands in for the plan. If the time is unknown, the question has the sizes already. */
function sizesText({ seconds, downloadBytes, outputBytes }: RunEstimate): string {
  if (seconds === null) return '';
  const download = downloadBytes > 0 ? `${bytesText(downloadBytes)} to download, ` : '';
  return ` (${download}${bytesText(outputBytes)} to write)`;
}

/** The same request as a dry run; undefined if the command has none. */
export function dryRunOf(
  request: RunRequest,
): QuantizeRequest | ReleaseRequest | TuneRequest | undefined {
  const { kind } = request;
  if (kind !== 'quantize' && kind !== 'release' && kind !== 'tune') return undefined;
  return request.dryRun === true ? undefined : { ...request, dryRun: true, isStrict: true };
}

/** Everything but a yes means no, also the end of the input and Ctrl-C. */
export function isAnsweredYes(
  question: string,
  { in: input, err: output }: Pick<Terminal, 'in' | 'err'>,
): Promise<boolean> {
  const asking = createInterface({ input, output });
  const lines = wrapped(question.trimEnd(), output.columns && output.columns - ' yes '.length, '');
  return new Promise((resolve) => {
    asking.once('SIGINT', () => asking.close());
    asking.once('close', () => resolve(false));
    asking.question(`${lines.join('\n')} `, (answer) => {
      resolve(/^y(es)?$/i.test(answer.trim()));
      asking.close();
    });
  });
}
