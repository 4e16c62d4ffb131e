/**
 * Sends a run to the daemon and shows its events.
 *
 *   request ──▶ Client.run ──▶ terminal, plain lines, or NDJSON ──▶ exit code
 */

import { jsonLine } from '../../proto/encoding/escape.ts';
import {
  EVENT_VERSION,
  type EventOf,
  type Report,
  type RunEvent,
} from '../../proto/events/events.ts';
import { exitCodes } from '../../proto/fault.ts';
import { HUB_PREFIX } from '../../proto/hub-name.ts';
import type { RunRequest, RunSubmission } from '../../proto/requests/requests.ts';
import { type Client, ReportedFault } from '../client/client.ts';
import { wrapped, writeLines, writeWrapped } from '../format.ts';
import { withProgramName } from '../program-name.ts';
import {
  renderPlainCommand,
  renderRecommendation,
  renderTextOnly,
  renderTwins,
} from '../views/choice-view.ts';
import { renderEstimate } from '../views/estimate-view.ts';
import { renderFault } from '../views/fault-view.ts';
import {
  renderCalibration,
  renderCoverage,
  renderImatrix,
  renderMeasured,
  renderPerplexity,
} from '../views/imatrix-view.ts';
import { renderMix, renderUnmeasured } from '../views/mix-view.ts';
import {
  renderAssembly,
  renderContribution,
  renderCopied,
  renderCopy,
  renderDone,
  renderImportLine,
  renderLayers,
  renderMismatch,
  renderOutputs,
  renderPlacement,
  renderPlan,
  renderProgress,
  renderPublish,
  renderPublished,
  renderRepository,
  renderSeconds,
  renderTakenOver,
  renderWork,
} from '../views/run-view.ts';
import { renderAdvice, renderRanking, renderScore, renderScores } from '../views/score-view.ts';
import { renderStatistics } from '../views/statistics-view.ts';
import { renderReady } from '../views/summary-view.ts';
import { renderHeldOut, renderTuned } from '../views/tune-view.ts';
import { renderUpdate } from '../views/update-view.ts';
import { Findings } from '../views/verify-view.ts';
import { JsonEvents } from './json-events.ts';
import { withOwnName } from './local-name.ts';
import { isQuiet, QuietView } from './quiet-view.ts';
import { ReleaseView } from './release-view.ts';
import type { Bar, Screen, View } from './screen.ts';

// A log file needs a sign of life from time to time, not every step.
export const PLAIN_INTERVAL_MS = 10_000;
// The width for files and pipes, which may have long lines.
const WIDTH_DEFAULT = 200;

/** The screen of this process, for a run on the named machine. */
export function screenFor(
  request: RunRequest | undefined,
  options: { readonly json?: true; readonly verbose?: true },
  machine: string,
): Screen {
  return {
    out: process.stdout,
    err: process.stderr,
    json: options.json === true,
    isQuiet: request !== undefined && isQuiet(request, options),
    isVerbose: options.verbose === true,
    release: request?.kind === 'update' ? withoutPrefix(request.release) : undefined,
    machine,
  };
}

function withoutPrefix(release: string): string {
  return release.startsWith(HUB_PREFIX) ? release.slice(HUB_PREFIX.length) : release;
}

/**
 * Starts a run and shows it. Ctrl-C stops the run.
 * @param watch called with each event before it is shown
 * @returns the exit code
 */
export async function showRun(
  client: Client,
  { request, ...options }: RunSubmission,
  screen: Screen,
  watch: Report = () => undefined,
): Promise<number> {
  let run: number | undefined;
  let signals = 0;
  const onSignal = (signal: NodeJS.Signals): void => {
    signals++;
    if (signals > 1 || run === undefined) process.exit(exitCodes.interrupted);
    writeLines(screen.err, ['', 'the run is stopping; press Ctrl-C again to exit without waiting']);
    const ending = signal === 'SIGTERM' ? client.pause(run) : client.stop(run);
    ending.catch(() => process.exit(exitCodes.interrupted));
  };
  const note = (event: RunEvent): void => {
    if (event.type === 'accepted') run = event.run;
    watch(event);
  };
  return await showAll(client.run(request, options), screen, { note, onSignal });
}

/** Starts a run and returns at once. */
export async function detachRun(
  client: Client,
  { request, ...options }: RunSubmission,
  { out, json }: Screen,
): Promise<number> {
  for await (const event of client.run(request, options)) {
    if (event.type !== 'accepted') continue;
    const { run } = event;
    const text = `run ${run} continues in the background: quantd runs, quantd attach ${run}, quantd cancel ${run}`;
    if (json) out.write(jsonLine(event));
    else writeWrapped(out, [withProgramName(text)]);
    break;
  }
  return 0;
}

/** Shows a run that has started already. Ctrl-C ends the view, not the run. */
export async function followRun(
  events: AsyncIterable<RunEvent>,
  run: number,
  screen: Screen,
): Promise<number> {
  const onSignal = (): void => {
    writeLines(screen.err, [
      '',
      withProgramName(`run ${run} continues: quantd attach ${run}, quantd cancel ${run}`),
    ]);
    process.exit(0);
  };
  return await showAll(events, screen, { note: () => undefined, onSignal });
}

interface Watcher {
  readonly note: Report;
  readonly onSignal: (signal: NodeJS.Signals) => void;
}

async function showAll(
  events: AsyncIterable<RunEvent>,
  screen: Screen,
  { note, onSignal }: Watcher,
): Promise<number> {
  const view = screen.json ? jsonView(screen) : textView(screen, await makeBar(screen));
  const interrupt = (signal: NodeJS.Signals): void => {
    // Otherwise the bar would stay with its time left, and erase the lines below it.
    view.end();
    onSignal(signal);
  };
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt);
  try {
    let code: number = exitCodes.failed;
    for await (const event of events) {
      if (event.type === 'done') code = 0;
      if (event.type === 'fault') code = event.exit;
      note(event);
      view.show(event);
      if (event.type === 'fault' && !screen.json) await screen.explain?.(event);
    }
    return code;
  } catch (error) {
    // A daemon that is killed sends no fault itself.
    if (screen.json || !(error instanceof ReportedFault)) throw error;
    view.show({ type: 'fault', ...error.fault });
    await screen.explain?.(error.fault);
    return error.fault.exit;
  } finally {
    view.end();
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
  }
}

/** A progress bar, at a terminal only: loading the package and its tables of Unicode takes 30 ms. */
export async function makeBar({ err }: Pick<Screen, 'err'>): Promise<Bar | undefined> {
  if (!err.isTTY) return undefined;
  const { createLogUpdate } = await import('log-update');
  return createLogUpdate(err);
}

/** Shows the events of a run that has ended. */
export function showEvents(events: readonly RunEvent[], screen: Screen): void {
  const view = screen.json ? jsonView(screen) : textView(screen, undefined);
  for (const event of events) view.show(event);
  view.end();
}

function textView(screen: Screen, bar: Bar | undefined): View {
  const full = new TextView(screen, bar);
  return screen.isQuiet ? new QuietView(screen, bar, full) : full;
}

export function jsonView({ out, release }: Pick<Screen, 'out' | 'release'>): View {
  const events = new JsonEvents();
  return {
    show: (told) => {
      const event = events.complete(told, Date.now());
      const ts = new Date().toISOString();
      // The recorded events of a run that has ended lack the version.
      out.write(jsonLine({ v: EVENT_VERSION, ...event, release, ts }));
    },
    // Nothing to finish: every line is complete.
    end: () => undefined,
  };
}

class TextView implements View {
  readonly #screen: Screen;
  readonly #bar: Bar | undefined;
  readonly #outputs: EventOf<'output'>[] = [];
  readonly #copied: EventOf<'copied'>[] = [];
  readonly #scores: EventOf<'score'>[] = [];
  #advice: readonly string[] = [];
  #ranking: readonly string[] = [];
  #plan: EventOf<'plan'> | undefined;
  #plainMs = Date.now();
  #stage: string | undefined;
  #hasMatrix = false;
  #hasTakenOver = false;
  #hasVerdict = false;
  readonly #releases = new ReleaseView();
  readonly #findings = new Findings();
  #recommended: EventOf<'recommendation'> | undefined;
  #isCopy = false;
  #tuned: EventOf<'tuned'> | undefined;

  constructor(screen: Screen, bar: Bar | undefined) {
    this.#screen = screen;
    this.#bar = bar;
  }

  show(told: RunEvent): void {
    if (this.#screen.hidden?.includes(told.type)) return;
    if (told.type === 'notice' && told.kind === 'detail' && !this.#screen.isVerbose) return;
    const event = withOwnName(told, this.#screen.machine);
    this.#lines(this.#releases.note(event, this.#screen.out.columns));
    this.#hasTakenOver ||= event.type === 'taken-over';
    switch (event.type) {
      case 'plan':
        this.#plan = event;
        this.#lines(renderPlan(event));
        break;
      case 'progress':
        this.#progress(event);
        break;
      case 'measured':
        // Searches and scores have several passes, whose tables would hide the results.
        if (this.#stage !== 'search' && this.#stage !== 'score') this.#lines(renderMeasured(event));
        break;
      case 'imatrix':
        this.#hasMatrix = true;
        this.#lines(renderImatrix(event));
        break;
      case 'score':
      case 'ranking':
        this.#score(event);
        break;
      case 'tuned':
        this.#tuned = event;
        break;
      case 'matrix-advice':
        this.#advice = ['', ...renderAdvice(event, this.#outputs.length > 0)];
        break;
      case 'recommendation':
        this.#recommend(event);
        break;
      case 'finding':
        this.#lines(this.#findings.render(event));
        break;
      case 'reproduced':
      case 'verified':
        this.#hasVerdict = true;
        this.#lines(this.#findings.renderVerdict(event));
        break;
      case 'copy':
        this.#isCopy = true;
        this.#lines(renderCopy(event));
        break;
      case 'copied':
        this.#copied.push(event);
        break;
      case 'publish':
        this.#hasVerdict = true;
        this.#lines(renderPublish(event));
        break;
      case 'moves':
        this.#move();
        break;
      case 'output':
        this.#outputs.push(event);
        break;
      case 'done':
        this.#lines(this.#ending(event));
        break;
      case 'fault':
        this.#fault(event);
        break;
      default:
        this.#lines(statelessLines(event, this.#screen.out.columns));
    }
  }

  get #files(): string[] {
    return this.#plan?.outputs.map(({ file }) => file) ?? [];
  }

  #fault(event: EventOf<'fault'>): void {
    const { err, release } = this.#screen;
    this.#bar?.clear();
    writeLines(err, renderFault(event, err.columns, release));
  }

  #move(): void {
    // The next daemon reports them again.
    for (const list of [this.#outputs, this.#copied, this.#scores]) list.length = 0;
    this.#lines(['another daemon is taking over the run']);
  }

  end(): void {
    this.#bar?.clear();
    this.#bar?.done();
  }

  #score(event: EventOf<'score' | 'ranking'>): void {
    if (event.type === 'ranking') {
      this.#ranking = renderRanking(event);
      return;
    }
    this.#scores.push(event);
    // The lockfile of a release has the details.
    if (this.#files.length + this.#outputs.length === 0)
      this.#lines(renderScore(event, this.#screen.out.columns));
  }

  #recommend(event: EventOf<'recommendation'>): void {
    this.#recommended = event;
    this.#advice = renderRecommendation(event, this.#screen.out.columns);
  }

  #ending(event: EventOf<'done'>): string[] {
    const ofRelease = this.#releases.renderEnding(event, this.#screen.out.columns);
    if (ofRelease !== undefined) return ofRelease;
    if (this.#hasVerdict) return [renderSeconds(event)];
    if (this.#isCopy && event.outputs === 0) return ['nothing was written'];
    if (this.#isCopy) return ['', ...renderCopied(this.#copied), '', renderSeconds(event)];
    const scores = renderScores(this.#scores);
    if (this.#tuned)
      return [...scores, '', ...renderTuned(this.#tuned, this.#scores), renderSeconds(event)];
    if (event.outputs === 0 && scores.length > 0)
      return [...scores, ...this.#ranking, '', ...renderContribution(event), renderSeconds(event)];
    if (event.outputs === 0 && !this.#hasMatrix)
      return [...this.#advice.slice(1), 'dry run: nothing was written'];
    if (event.outputs === 0) return ['', ...renderContribution(event), renderSeconds(event)];
    const ending = [
      ...renderWork(event),
      ...renderContribution(event),
      renderDone(event, this.#hasTakenOver),
    ];
    return [
      '',
      ...renderOutputs(this.#inOrder(), this.#screen.out.columns || undefined),
      ...(scores.length > 0 ? scores : renderTwins(this.#files)),
      ...renderTextOnly(this.#plan),
      ...this.#advice,
      '',
      ...ending,
      ...(this.#screen.importsOutputs ? [] : renderImportLine(this.#inOrder(), this.#recommended)),
      ...renderPlainCommand(this.#recommended),
    ];
  }

  /** The outputs in the order in which the user named the types. */
  #inOrder(): EventOf<'output'>[] {
    const place = ({ file }: { file: string }): number => this.#files.indexOf(file);
    return this.#outputs.toSorted((a, b) => place(a) - place(b));
  }

  #progress(event: EventOf<'progress'>): void {
    this.#stage = event.stage;
    if (this.#bar !== undefined) {
      // A terminal that does not know its width says 0.
      this.#bar(renderProgress(event, this.#screen.err.columns || 80));
    } else if (event.stage === 'stopping' || Date.now() - this.#plainMs >= PLAIN_INTERVAL_MS) {
      this.#plainMs = Date.now();
      writeLines(this.#screen.err, [renderProgress(event, 200)]);
    }
  }

  #lines(lines: readonly string[]): void {
    if (lines.length === 0) return;
    this.#bar?.clear();
    writeWrapped(this.#screen.out, lines);
  }
}

function renderNotice({ text, kind }: EventOf<'notice'>, columns: number | undefined): string[] {
  const label = kind === 'defect' ? 'warning' : 'note';
  return wrapped(`${label.padEnd(9)}${withProgramName(text)}`, columns, ' '.repeat(9));
}

/** The lines of an event that can be rendered without earlier events; empty for the others. */
function statelessLines(event: RunEvent, columns: number | undefined): readonly string[] {
  switch (event.type) {
    case 'accepted':
      return event.since === undefined ? [] : [`run      resuming run ${event.run}`];
    case 'waits':
      return [`waiting  ${event.why ?? `behind run ${event.behind.join(', ')}`} (quantd runs)`];
    case 'continues':
      return ['run      continuing after the pause'];
    case 'assigned':
      return [`machine  ${event.machines.join(', ') || 'none: waiting for an idle one'}`];
    case 'repository':
      return [renderRepository(event)];
    case 'ready':
      return renderReady(event);
    case 'mix':
      return renderMix(event);
    case 'unmeasured':
      return renderUnmeasured(event);
    case 'layers':
      return renderLayers(event);
    case 'estimate':
      return renderEstimate(event);
    case 'placement':
      return renderPlacement(event);
    case 'assembly':
      return renderAssembly(event);
    case 'taken-over':
      return [renderTakenOver(event)];
    case 'notice':
      return renderNotice(event, columns);
    case 'mismatch':
      return renderMismatch(event);
    case 'calibration':
      return renderCalibration(event);
    case 'coverage':
      return renderCoverage(event);
    case 'held-out':
      return renderHeldOut(event);
    case 'perplexity':
      return [renderPerplexity(event)];
    case 'statistics':
      return renderStatistics(event, columns || WIDTH_DEFAULT);
    case 'published':
      return renderPublished(event);
    case 'update':
      return renderUpdate(event);
    default:
      return [];
  }
}
