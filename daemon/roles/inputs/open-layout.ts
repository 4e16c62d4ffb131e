/**
 * Turns `--like FILE` into a recipe, so that the rest of a run, and its reproduction, need no FILE.
 *
 *   request ──▶ headers of FILE and of the source ──▶ outputLike ──▶ the request with a recipe
 */

import { FaultError } from '../../../proto/fault.ts';
import type {
  QuantizeRequest,
  ReleaseRequest,
  RunRequest,
} from '../../../proto/requests/requests.ts';
import { offerFiles } from '../../core/checkpoint/gguf-folder.ts';
import { describeGguf } from '../../core/models/from-gguf/gguf-model.ts';
import { plainRecipe } from '../../core/recipe/canonical.ts';
import { recipeFaults } from '../../core/recipe/faults.ts';
import { type Layout, outputLike } from '../../core/recipe/like.ts';
import type { Source } from '../../ports/index.ts';
import { runFaults } from '../shared/faults.ts';
import { type Origin, repositoryOf } from '../shared/source-origin.ts';
import { type DescribedSource, type DescribePorts, describeSource } from './describe-source.ts';
import { listGgufFolder, openGguf } from './open-gguf.ts';

interface LayoutPorts extends DescribePorts {
  readonly openSource: (
    source: string,
    options: Pick<QuantizeRequest, 'hub' | 'base' | 'dryRun'> & { signal: AbortSignal },
  ) => Promise<Source>;
}

/** @throws FaultError if FILE or the source cannot be read, or they are of different models */
export async function withLayout(
  request: RunRequest,
  ports: LayoutPorts,
  onNotice: (text: string) => void,
  signal: AbortSignal,
): Promise<RunRequest> {
  if (request.kind !== 'quantize' && request.kind !== 'release') return request;
  const { like, hub, best } = request;
  if (like === undefined) return request;
  if (request.recipe !== undefined) throw new FaultError(recipeFaults.layoutAndRecipe);
  const layout = await withHeaders(
    await ports.openSource(like.path, { hub, signal, dryRun: true }),
    (source) => readLayout(source, like.given, signal),
  );
  const described = await describeHeaders(request, ports, signal);
  const { output, notices } = outputLike(described, layout, best === true);
  for (const text of notices) onNotice(text);
  return { ...request, recipe: { plain: plainRecipe({ outputs: [output] }) } };
}

/** Describes the source of a request, and reads no weights. */
export async function describeHeaders(
  request: QuantizeRequest | ReleaseRequest,
  ports: LayoutPorts,
  signal: AbortSignal,
): Promise<DescribedSource & { readonly origin: Origin }> {
  const { source: place, hub, base } = request;
  const planned: QuantizeRequest = { ...request, kind: 'quantize', dryRun: true };
  return await withHeaders(
    await ports.openSource(place, { hub, base, signal, dryRun: true }),
    async (source) => ({
      ...(await describeSource(source, planned, { ...ports, skipsWeights: true }, signal)),
      origin: repositoryOf(source.merged?.adapter ?? source),
    }),
  );
}

async function withHeaders<Result>(
  source: Source,
  read: (source: Source) => Promise<Result>,
): Promise<Result> {
  try {
    return await read(source);
  } finally {
    await source.remote?.forget(true);
    await source.close();
  }
}

/** A hub's source downloads each header twice, and the parser checks that the tensors fill the file. */
async function readLayout(source: Source, given: string, signal: AbortSignal): Promise<Layout> {
  const { named, remote } = source;
  if (named === undefined || named.endsWith('.safetensors')) {
    const offer = offerFiles(await listGgufFolder(source, given));
    throw new FaultError(offer ? runFaults.noFileNamed : recipeFaults.noGguf, {
      file: given,
      ...offer,
    });
  }
  const model = describeGguf(await openGguf(source, named, signal));
  const fileName = named.slice(named.lastIndexOf('/') + 1);
  return { model, given, fileName, repository: remote?.repository };
}
