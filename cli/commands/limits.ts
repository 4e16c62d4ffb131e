/**
 * The commands limits, pause and resume.
 *
 *   arguments ──▶ the daemon, which stores them ──▶ text or JSON
 */

import type { Command } from 'commander';
import type { LimitsRequest, LimitsView, PauseView } from '../../proto/reports/upkeep.ts';
import { pickLimits } from '../../proto/requests/limit-options.ts';
import type { Client } from '../client/client.ts';
import { connectOwn, dataDirectory, findDaemon, waitForSuccessor } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';
import { withGuestOptions, withLimitOptions } from '../options/limit-options.ts';
import { seconds } from '../options/option-values.ts';
import { type Shared, withShared } from '../options/shared-options.ts';
import { renderLimits, renderPaused, renderResumed } from '../views/limits-view.ts';

const MACHINE = 'on a coordinator: the name or fingerprint of another machine';

export function addLimitCommands(program: Command): void {
  const limits = program
    .command('limits')
    .description('show or change the limits that a machine remembers')
    .argument('[machine]', `${MACHINE}, whose limits it can tighten`)
    .addHelpText('after', '\nThe value "default" removes a limit: quantd limits --hours default');
  withShared(withGuestOptions(withLimitOptions(limits))).action(async (machine, options) => {
    const request = { machine, ...pickLimits(options) };
    const view = await withDaemon(options, (client) => changeLimits(client, request));
    if (options.json === true) printJson({ type: 'limits', ...view });
    else print(renderLimits(view));
  });
  withShared(program.command('pause').description('free the processor and memory of a machine'))
    .argument('[machine]', MACHINE)
    .option('--for <time>', 'resume by itself after this long, such as 3h', seconds)
    .action(async (machine, options) => {
      const view = await ask(options, '/v1/pause', { machine, seconds: options.for });
      if (options.json === true) printJson({ type: 'paused', ...view });
      else print(renderPaused(view, machine));
    });
  withShared(program.command('resume').description('end the pause of a machine'))
    .argument('[machine]', MACHINE)
    .option('--for <time>', 'also work outside the hours for this long, such as 3h', seconds)
    .action(async (machine, options) => {
      const view = await ask(options, '/v1/resume', { machine, seconds: options.for });
      if (options.json === true) printJson({ type: 'resumed', ...view });
      else print(renderResumed(view));
    });
}

/** Resolves when this machine's daemon works with the new limits. */
export async function changeLimits(client: Client, change: LimitsRequest): Promise<LimitsView> {
  const { pid, dataDirectory: directory } = await client.status();
  const view = (await client.ask('POST', '/v1/limits', change)) as LimitsView;
  if (view.restarts && !view.isRemote) await waitForSuccessor(directory, pid, RESTART_MS_MAX);
  return view;
}

// A daemon measures its speed when it starts, which takes a while on a busy machine.
const RESTART_MS_MAX = 30_000;

function ask(options: Shared, path: string, request: object): Promise<PauseView> {
  return withDaemon(options, (client) => client.ask('POST', path, request) as Promise<PauseView>);
}

/** Uses the running daemon, or starts one that continues no run. */
export async function withDaemon<Result>(
  { data }: Pick<Shared, 'data'>,
  use: (client: Client) => Promise<Result>,
): Promise<Result> {
  const running = await findDaemon(dataDirectory(data));
  if (running !== undefined) return await use(running.client);
  const { client, close } = await connectOwn({ data });
  return await use(client).finally(close);
}
