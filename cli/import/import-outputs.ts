/**
 * `quantize --ollama` and `--lm-studio`.
 *
 *   the run's plan ──▶ Target.checkPlan ──▶ the run ──▶ its outputs ──▶ importModel
 */

import type { EventOf } from '../../proto/events/events.ts';
import type { QuantizeRequest, RunSubmission } from '../../proto/requests/requests.ts';
import type { Client } from '../client/client.ts';
import { writeLines } from '../format.ts';
import { isMmproj, modelFiles } from '../gguf-names.ts';
import type { Screen } from '../run/screen.ts';
import { showRun } from '../run/show-run.ts';
import { join } from '../system/paths.ts';
import { importModel } from './import-model.ts';
import { eventView, textView } from './import-view.ts';
import type { ImportView, Target } from './target.ts';

/** @returns the exit code */
export async function runAndImport(
  client: Client,
  submission: RunSubmission & { readonly request: QuantizeRequest },
  target: Target,
  screen: Screen,
): Promise<number> {
  const { request } = submission;
  await checkPlan(
    client,
    request,
    target,
    screen.json ? eventView(screen) : textView(screen, undefined),
  );
  const outputs = new Set<string>();
  const code = await showRun(client, submission, { ...screen, importsOutputs: true }, (event) => {
    if (event.type === 'output') outputs.add(event.path);
    if (event.type === 'recommendation')
      for (const path of event.beaten ?? []) outputs.delete(path);
  });
  if (code !== 0 || request.dryRun) return code;
  const paths = [...outputs].sort();
  const encoders = paths.find(isMmproj);
  const mmproj = encoders !== undefined && { path: encoders, isRequired: false };
  for (const path of modelFiles(paths)) {
    if (!screen.json && !screen.isQuiet) writeLines(screen.out, ['']);
    const exit = await importModel(client, target, { path, mmproj }, screen);
    if (exit !== 0) return exit;
  }
  return 0;
}

async function checkPlan(
  client: Client,
  request: QuantizeRequest,
  target: Target,
  view: ImportView,
): Promise<void> {
  const plan = await readPlan(client, request);
  // The run itself reports what is wrong with the request.
  if (plan === undefined) return;
  const withoutMtp = request.noMtp ? plan : await readPlan(client, { ...request, noMtp: true });
  const planned = {
    architecture: plan.architecture,
    hasMtp: (withoutMtp ?? plan).tensors < plan.tensors,
    paths: modelFiles(plan.outputs.map(({ file }) => join(request.out, file))),
  };
  await target.checkPlan(planned, view);
}

async function readPlan(
  client: Client,
  request: QuantizeRequest,
): Promise<EventOf<'plan'> | undefined> {
  for await (const event of client.run({ ...request, dryRun: true })) {
    if (event.type === 'plan') return event;
  }
  return undefined;
}
