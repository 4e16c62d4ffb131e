/**
 * Shows the work that this machine does for others, in the terminal of its daemon.
 *
 *   Status.helps, each second ──▶ a line that changes, at a terminal ──▶ one that stays when it is over
 */

import { printable } from '../../proto/encoding/escape.ts';
import type { HelpView } from '../../proto/reports/status.ts';
import type { Client } from '../client/client.ts';
import { print, printJson } from '../format.ts';
import { finishedText, workingText } from '../views/status-view.ts';
import { makeBar } from './show-run.ts';

export class HelpLines {
  readonly #client: Client;
  readonly #json: boolean;
  readonly #bar: Awaited<ReturnType<typeof makeBar>>;
  #helps: readonly HelpView[] = [];

  private constructor(client: Client, json: boolean, bar: Awaited<ReturnType<typeof makeBar>>) {
    this.#client = client;
    this.#json = json;
    this.#bar = bar;
  }

  static async open(client: Client, json: boolean): Promise<HelpLines> {
    const bar = json ? undefined : await makeBar({ err: process.stderr });
    return new HelpLines(client, json, bar);
  }

  /** Polls the daemon, and prints when it starts or stops working for a machine. Other lines may follow until `draw`. */
  async look(): Promise<void> {
    const status = await this.#client.status().catch(() => undefined);
    this.#bar?.clear();
    if (status === undefined) return;
    const before = this.#helps;
    this.#helps = status.helps;
    const over = without(before, this.#helps);
    const begun = without(this.#helps, before);
    if (over.length + begun.length === 0) return;
    if (this.#json) printJson({ type: 'helps', helps: this.#helps });
    else {
      const ends = over.map(finishedText);
      // At a terminal `draw` says for whom it works.
      const begins =
        this.#bar === undefined ? begun.map(({ machine }) => `working for ${machine}`) : [];
      if (ends.length + begins.length > 0) print([...ends, ...begins]);
    }
  }

  draw(): void {
    if (this.#helps.length === 0) return;
    this.#bar?.(this.#helps.map((help) => printable(workingText(help))).join('\n'));
  }

  end(): void {
    this.#bar?.clear();
    this.#bar?.done();
  }
}

function without(some: readonly HelpView[], others: readonly HelpView[]): HelpView[] {
  return some.filter((help) => !others.some(({ machine }) => machine === help.machine));
}
