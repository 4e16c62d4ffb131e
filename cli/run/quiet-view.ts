/**
 * Shows a run to a person at a terminal: one line of progress, warnings, and the result.
 *
 *   RunEvent ──▶ progress, a detail that is dropped, part of the summary, or the full view
 */

import { printable } from '../../proto/encoding/escape.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { isQueued } from '../../proto/formats/run-record.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { wrapLine, writeWrapped } from '../format.ts';
import { renderReady, renderRunProgress, renderSummary } from '../views/summary-view.ts';
import type { Bar, Screen, View } from './screen.ts';

const DETAILS: ReadonlySet<RunEvent['type']> = new Set([
  ...(['repository', 'placement', 'assembly', 'layers', 'measured', 'calibration'] as const),
  ...(['mix', 'taken-over', 'held-out'] as const),
]);

/** Plans and checks are never quiet: what they print is their result. */
export function isQuiet(request: RunRequest, options: { readonly verbose?: true }): boolean {
  const isTerminal = process.stdout.isTTY === true && process.stderr.isTTY === true;
  return isTerminal && !options.verbose && isQueued(request);
}

export class QuietView implements View {
  readonly #screen: Screen;
  readonly #bar: Bar | undefined;
  readonly #full: View;
  /** The events from which the summary is made. */
  #results: RunEvent[] = [];
  /** A run that is planned twice repeats its notices. */
  readonly #notices = new Set<string>();
  /** The finished files are shown above the bar until the summary replaces them. */
  #ready: EventOf<'ready'>[] = [];
  #barText = '';
  #startMs: number;
  #isWaiting = false;
  #share = 0;
  /** The run's time when that share was computed. */
  #seconds = 0;

  /** @param full shows what is worth a line even here */
  constructor(screen: Screen, bar: Bar | undefined, full: View) {
    this.#screen = screen;
    this.#bar = bar;
    this.#full = full;
    this.#startMs = Date.now() - 1000 * (screen.secondsBefore ?? 0);
  }

  show(event: RunEvent): void {
    if (DETAILS.has(event.type)) return;
    switch (event.type) {
      case 'accepted':
        this.#bar?.(event.since === undefined ? 'preparing' : `resuming run ${event.run}`);
        break;
      case 'waits':
        this.#isWaiting = true;
        // Without a terminal there is no bar, and a pause may last for hours.
        if (event.why !== undefined) this.#full.show(event);
        else this.#bar?.(`waiting behind run ${event.behind.join(', ')} (quantd runs)`);
        break;
      case 'assigned':
        if (event.machines.length === 0) this.#bar?.('waiting for an idle machine');
        break;
      case 'progress':
        this.#showProgress(event);
        break;
      case 'ready':
        this.#ready.push(event);
        this.#draw();
        break;
      case 'notice':
        if (!this.#notices.has(event.text)) this.#full.show(event);
        // The hub may stall more than once.
        if (event.kind !== 'outage' && event.kind !== 'recovery') this.#notices.add(event.text);
        break;
      case 'moves':
        // The next daemon reports them again.
        this.#results = [];
        this.#ready = [];
        break;
      case 'plan':
      case 'coverage':
      case 'imatrix':
      case 'output':
      case 'recommendation':
      case 'matrix-advice':
      case 'tuned':
        this.#results.push(event);
        break;
      case 'published':
        this.#showPublished(event);
        break;
      case 'release':
      case 'copied':
        // A tuning ends with a summary, and the conversion of an adapter or an update of headers with the full view.
        this.#results.push(event);
        this.#full.show(event);
        break;
      case 'score':
        if (this.#has('tuned')) this.#results.push(event);
        // Without files of its own, the scores are what the run is for.
        else if (!this.#has('plan') && !this.#has('output')) this.#full.show(event);
        break;
      case 'reproduced':
        // The rebuilt files are deleted, and only the verdict counts.
        this.#results = [];
        this.#full.show(event);
        break;
      case 'done':
        this.#showEnding(event);
        break;
      case 'fault':
        this.#printReady();
        this.#full.show(event);
        break;
      default:
        this.#full.show(event);
    }
  }

  end(): void {
    this.#printReady();
    this.#full.end();
  }

  /** A run that stops while it scores has no summary, but its files are complete. */
  #printReady(): void {
    for (const event of this.#ready.splice(0)) this.#full.show(event);
  }

  #draw(): void {
    const { columns } = this.#screen.err;
    const ready = this.#ready.flatMap(renderReady).flatMap((line) => wrapLine(line, columns));
    this.#bar?.([...ready.map(printable), this.#barText].join('\n'));
  }

  #has(type: RunEvent['type']): boolean {
    return this.#results.some((event) => event.type === type);
  }

  #showProgress(event: EventOf<'progress'>): void {
    const { secondsLeft } = event;
    // Time in the queue is not progress.
    if (this.#isWaiting) this.#startMs = Date.now();
    this.#isWaiting = false;
    if (secondsLeft !== undefined) {
      const seconds = (Date.now() - this.#startMs) / 1000;
      // If the estimate grows, the bar slows down. One that shrinks or stops looks like lost work.
      const step = Math.max(0, seconds - this.#seconds);
      const advanced = this.#share + (1 - this.#share) * (step / (step + secondsLeft) || 0);
      this.#share = Math.max(advanced, seconds / (seconds + secondsLeft) || 0);
      this.#seconds = seconds;
    }
    this.#barText = renderRunProgress(event, this.#share, this.#screen.err.columns || 80);
    this.#draw();
  }

  /** Each batch of a release ends with its files and its upload. */
  #showPublished(event: EventOf<'published'>): void {
    this.#bar?.clear();
    const results = this.#has('output') ? this.#results : [];
    writeWrapped(this.#screen.out, renderSummary(results, { hasNextCommand: false }));
    this.#results = [];
    this.#full.show(event);
  }

  #showEnding(done: EventOf<'done'>): void {
    this.#ready = [];
    if (this.#has('output') || this.#has('imatrix') || this.#has('tuned')) {
      this.#bar?.clear();
      const { out, importsOutputs } = this.#screen;
      writeWrapped(
        out,
        renderSummary([...this.#results, done], { hasNextCommand: !importsOutputs }),
      );
    } else this.#full.show(done);
  }
}
