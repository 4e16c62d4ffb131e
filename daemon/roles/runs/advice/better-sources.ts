/** Tells the user of `choose` what to name instead of a GGUF that has too few bits to make others from. */

import { shellWord } from '../../../../proto/encoding/escape.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { HUB_PREFIX, parseHubSource, splitTag } from '../../../../proto/hub-name.ts';
import { type Remedy, remedies, toHint } from '../../../../proto/remedy.ts';
import type { ChooseRequest } from '../../../../proto/requests/recipe-requests.ts';
import { ggufModelFaults } from '../../../core/models/gguf-faults.ts';
import { offerFolderSources } from '../../inputs/describe-source.ts';
import type { RunPorts } from '../run-ports.ts';

/** Any other error is returned as it is. */
export async function withBetterSources(
  error: unknown,
  request: ChooseRequest,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<unknown> {
  const { alreadyQuantized } = ggufModelFaults;
  if (!(error instanceof FaultError) || error.kind !== alreadyQuantized) return error;
  // The offers are only a help, so a failure to find them must not hide the fault.
  const found = await findOffers(request, ports, signal).catch(() => []);
  const offers = found.length > 0 ? found : [remedies.original];
  return new FaultError(alreadyQuantized, {
    why: 'this GGUF has fewer than 8 bits per weight, so run it as it is, or make other sizes from the original',
    hint: toHint(offers, shellWord),
    remedies: offers,
  });
}

/** Only from a repository: the other files in a folder on a disk may be unrelated. */
async function findOffers(
  { source, hub }: ChooseRequest,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<readonly Remedy[]> {
  const name = source.startsWith(HUB_PREFIX) ? parseHubSource(splitTag(source).name) : undefined;
  if (name === undefined) return [];
  const whole = `${HUB_PREFIX}${name.repository}${name.revision ? `@${name.revision}` : ''}`;
  const opened = await ports.openSource(whole, { hub, dryRun: true });
  try {
    return (await offerFolderSources(opened, whole, ports, signal)).detail.remedies ?? [];
  } finally {
    await opened.remote?.forget(true);
    await opened.close();
  }
}
