/**
 * All that the dashboard can do. page-server.ts has checked the token before a request gets here.
 *
 *   a body of proto/page/requests.ts ──▶ a command (page-commands.ts), or one request to the local API
 *
 * No route forwards a path of the local API or free arguments: those could overwrite files or run a shell.
 */

import { homedir, networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Context, Hono } from 'hono';
import { bodyLimit } from 'hono/body-limit';
import { stream } from 'hono/streaming';
import { FaultError } from '../../../proto/fault.ts';
import type {
  PageFailure,
  PageResult,
  PageSetup,
  ResolvedFolder,
  ResolvedModel,
  RunResult,
} from '../../../proto/page/answers.ts';
import {
  chooseCommand,
  LAN_MANNER,
  processArguments,
  quantizeCommand,
} from '../../../proto/page/commands.ts';
import {
  type PageChoice,
  type PageImport,
  type PageJob,
  pageCancelImport,
  pageChoice,
  pageClean,
  pageDismissal,
  pageFolder,
  pageForgotten,
  pageGpu,
  pageImport,
  pageJob,
  pageLan,
  pageMemoryChange,
  pagePause,
  pageToken,
} from '../../../proto/page/requests.ts';
import type { Computer } from '../../../proto/reports/computer.ts';
import type { ListedRun, Overview } from '../../../proto/reports/overview.ts';
import type { Status } from '../../../proto/reports/status.ts';
import type { DurableFiles } from '../../ports/index.ts';
import { chooseMulticastAddress } from '../system/lan-interfaces.ts';
import { apiFaults, messageOf, parseBody } from './api-faults.ts';
import { listFolder } from './list-folder.ts';
import type { PageCommands } from './page-commands.ts';
import type { PageImports } from './page-imports.ts';
import { PageSettings } from './page-settings.ts';

/** Sends a request to the local API. */
export type Ask = (path: string, init?: RequestInit) => Response | Promise<Response>;

export interface PageParts {
  readonly ask: Ask;
  readonly commands: PageCommands;
  readonly imports: PageImports;
  /** The files of the data directory. */
  readonly files: DurableFiles;
}

// Enough for three paths of the greatest length.
const BODY_BYTES_MAX = 64 * 1024;
/** In the data directory: the folder of the last run that the page has started. */
const FOLDER_FILE = 'output-folder';
/** The default output folder, relative to the user's home. */
const DEFAULT_FOLDER = 'quantd-models';
const CHECKING_POLL_MS = 1000;
const INVITE = { uses: 1, ttlSeconds: 86_400, role: 'worker' };

export function pageRoutes(parts: PageParts): Hono {
  const settings = new PageSettings(parts.files);
  const app = new Hono();
  app.onError((error, context) => context.json(messageOf(error), 400));
  app.use(
    bodyLimit({
      maxSize: BODY_BYTES_MAX,
      onError: () => {
        throw new FaultError(apiFaults.overLimit, { why: `at most ${BODY_BYTES_MAX} bytes` });
      },
    }),
  );
  addSetupRoutes(app, parts, settings);
  addCommandRoutes(app, parts);
  addResultRoutes(app, parts, settings);
  addDaemonRoutes(app, parts);
  return app;
}

function addSetupRoutes(
  app: Hono,
  { ask, commands, files }: PageParts,
  settings: PageSettings,
): void {
  app.get('/setup', async (context) => {
    const folder = Buffer.from((await files.read(FOLDER_FILE)) ?? []).toString();
    return context.json({
      computer: await readJson<Computer>(ask, '/v1/computer'),
      memory: (await settings.read()).memory,
      folder: commands.resolvePath(folder || join(homedir(), DEFAULT_FOLDER)),
      hasToken: commands.token !== undefined,
      lan: await readLanState(ask),
    } satisfies PageSetup);
  });
  app.post('/folder', async (context) => {
    const { path = '~', showsHidden } = await parseBody(pageFolder, context);
    return context.json(await listFolder(commands.resolvePath(path), showsHidden));
  });
  app.post('/memory', async (context) => {
    await settings.changeMemory(await parseBody(pageMemoryChange, context));
    return context.json({});
  });
  app.post('/token', async (context) => {
    commands.token = (await parseBody(pageToken, context)).token ?? undefined;
    return context.json({});
  });
  app.post('/lan', async (context) => {
    const { isOpen } = await parseBody(pageLan, context);
    const state = await readLanState(ask);
    if (state === 'fixed') throw new FaultError(apiFaults.fixedPort);
    if (isOpen && chooseMulticastAddress(networkInterfaces()) === undefined)
      throw new FaultError(apiFaults.noHomeNetwork);
    if (isOpen !== (state === 'open')) commands.restartDaemon(isOpen);
    return context.json({});
  });
}

function addCommandRoutes(app: Hono, { commands, files }: PageParts): void {
  const resolveModel = ({ source, base }: PageChoice | PageJob) => ({
    source: commands.resolveSource(source),
    base: base && commands.resolveSource(base),
  });
  const readJob = async (context: Context): Promise<PageJob> => {
    const job = await parseBody(pageJob, context);
    return { ...job, ...resolveModel(job), folder: commands.resolveFolder(job.folder) };
  };
  // A command ends when the page no longer listens.
  const run = ({ req }: Context, args: readonly string[]) => commands.run(args, req.raw.signal);
  app.post('/choose', async (context) => {
    const request = await parseBody(pageChoice, context);
    const model = resolveModel(request);
    const args = processArguments(chooseCommand({ ...request, ...model }));
    return streamLines(context, run(context, args), { type: 'resolved', ...model });
  });
  app.post('/plan', async (context) => {
    const job = await readJob(context);
    const lines = run(context, processArguments(quantizeCommand(job), KEEP, '--dry-run'));
    return streamLines(context, lines, { type: 'folder', path: job.folder });
  });
  app.post('/start', async (context) => {
    const job = await readJob(context);
    // If the disk is full, the run reports that.
    await files.write(FOLDER_FILE, Buffer.from(job.folder)).catch(() => undefined);
    const args = processArguments(quantizeCommand(job), KEEP, '--detach');
    // The user may close the page as soon as they have pressed the button.
    const lines = [];
    for await (const line of commands.run(args, new AbortController().signal)) lines.push(line);
    return context.body(`${lines.join('\n')}\n`, 200, NDJSON);
  });
}

/** Waits while the file is being hashed. @throws FaultError if it is not as its run has made it */
export async function findIntactResult(
  ask: Ask,
  { run, file }: Pick<PageImport, 'run' | 'file'>,
  signal: AbortSignal,
): Promise<RunResult> {
  for (; ; await delay(CHECKING_POLL_MS, undefined, { signal })) {
    const results = await readJson<RunResult[]>(ask, '/v1/results');
    const result = results.find((one) => one.run === run && one.file === file);
    if (result?.state === 'intact') return result;
    if (result?.state !== 'checking') throw new FaultError(apiFaults.noResult);
  }
}

function addResultRoutes(app: Hono, { ask, imports }: PageParts, settings: PageSettings): void {
  const readResults = () => readJson<RunResult[]>(ask, '/v1/results');
  const readFailures = () => readJson<ListedRun[]>(ask, '/v1/failures');
  app.get('/results', async (context) => {
    const addImport = (result: RunResult): PageResult => ({
      ...result,
      lastImport: imports.find(result),
    });
    const { forgotten } = await settings.read();
    // A file that has come back is listed again.
    const isListed = (result: RunResult): boolean =>
      result.state === 'intact' ||
      !forgotten.some(({ run, file }) => run === result.run && file === result.file);
    return context.json((await readResults()).filter(isListed).map(addImport));
  });
  app.post('/forget', async (context) => {
    await settings.forget(await parseBody(pageForgotten, context));
    return context.json({});
  });
  app.post('/import', async (context) => {
    const request = await parseBody(pageImport, context);
    await imports.start(request, await findIntactResult(ask, request, context.req.raw.signal));
    return context.json({});
  });
  app.post('/cancel-import', async (context) => {
    await imports.cancel(await parseBody(pageCancelImport, context));
    return context.json({});
  });
  app.get('/failures', async (context) => {
    const { dismissed } = await settings.read();
    const isDismissed = (line: ListedRun): boolean =>
      dismissed.some(({ run, since }) => run === line.run && since === line.since);
    const mark = (line: ListedRun): PageFailure => ({ ...line, isDismissed: isDismissed(line) });
    return context.json((await readFailures()).map(mark));
  });
  app.post('/dismiss', async (context) => {
    const { run, file } = await parseBody(pageDismissal, context);
    if (file !== undefined) await imports.dismiss({ run, file });
    else
      for (const line of await readFailures()) if (line.run === run) await settings.dismiss(line);
    return context.json({});
  });
}

function addDaemonRoutes(app: Hono, { ask, commands }: PageParts): void {
  const forward = async (context: Context, method: string, target: string, body?: object) => {
    const answer = await ask(target, { method, body: JSON.stringify(body) });
    const json = { 'content-type': 'application/json' };
    return context.body((await answer.text()) || '{}', answer.ok ? 200 : 400, json);
  };
  const act = (path: string, to: (which: string) => [string, string, object?]): void => {
    app.post(path, (context) => forward(context, ...to(context.req.param('which') ?? '')));
  };
  act('/cancel/:which{[0-9]+}', (run) => ['DELETE', `/v1/runs/${run}`]);
  act('/continue/:which{[0-9]+}', (run) => [
    'POST',
    `/v1/runs/${run}/continue`,
    commands.hubSecrets,
  ]);
  act('/approve/:which', (which) => ['POST', '/v1/cluster/approve', { which }]);
  act('/invite', () => ['POST', '/v1/cluster/invites', INVITE]);
  act('/leave', () => ['POST', '/v1/cluster/leave', { end: false, afterTask: true }]);
  act('/revoke/:which', (which) => ['POST', '/v1/cluster/revoke', { which }]);
  for (const verb of ['pause', 'resume']) {
    app.post(`/${verb}`, async (context) =>
      forward(context, 'POST', `/v1/${verb}`, await parseBody(pagePause, context)),
    );
  }
  app.post('/gpu', async (context) =>
    forward(context, 'POST', '/v1/limits', await parseBody(pageGpu, context)),
  );
  app.post('/clean', async (context) => {
    const { dryRun } = await parseBody(pageClean, context);
    const { role } = await readJson<Overview>(ask, '/v1/overview');
    const request = { dryRun, all: true, cluster: role === 'coordinator' };
    return await forward(context, 'POST', '/v1/clean', request);
  });
}

async function readJson<Answer extends object>(ask: Ask, path: string): Promise<Answer> {
  const answer = await ask(path);
  if (!answer.ok) throw new FaultError(apiFaults.unexpected, { why: await answer.text() });
  return (await answer.json()) as Answer;
}

async function readLanState(ask: Ask): Promise<PageSetup['lan']> {
  const { manner } = await readJson<Status>(ask, '/v1/status');
  if (manner === undefined) return 'fixed';
  return manner === LAN_MANNER ? 'open' : 'closed';
}

// The page never changes a finished file, not even its header.
const KEEP = '--keep-existing';
const NDJSON = { 'content-type': 'application/x-ndjson' };

function streamLines(
  context: Context,
  lines: AsyncIterable<string>,
  first?: ResolvedModel | ResolvedFolder,
): Response {
  context.header('content-type', NDJSON['content-type']);
  return stream(context, async (answer) => {
    try {
      if (first !== undefined) await answer.writeln(JSON.stringify(first));
      for await (const line of lines) await answer.writeln(line);
    } catch (error) {
      await answer.writeln(JSON.stringify({ type: 'fault', ...messageOf(error) }));
    }
  });
}
