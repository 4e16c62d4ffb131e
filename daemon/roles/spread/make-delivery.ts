/** Executes a request as `quantd release` or `quantd quantize` does, and describes what was computed for it. */

import type { SpreadRequest } from '../../../proto/assignment.ts';
import { type Delivery, delivery as deliverySchema } from '../../../proto/formats/spread-record.ts';
import { readExtentJournal } from '../../core/plan/extent-journal.ts';
import type { Plan } from '../../core/plan/plan.ts';
import { ATTESTATIONS_FILE } from '../../core/release/attestations.ts';
import { assert } from '../../util/assert.ts';
import { withRelease } from '../release/release.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import type { Run } from '../runs/open-run.ts';
import { scoreOutputs } from '../runs/recommend.ts';
import { finishRun, makeOutputs } from '../runs/run.ts';
import { findEvent, type RunResult } from '../runs/seal.ts';
import type { SessionContext } from '../runs/session.ts';
import { withQuantize } from './open-quantize.ts';

interface MadeDelivery {
  readonly delivery: Delivery;
  readonly attestations: { readonly bytes: number; readonly sha256: string };
  /** The paths of the files that these name, by their SHA-256. */
  readonly files: Readonly<Record<string, string>>;
}

type MadeOutput = Omit<Delivery['outputs'][number], 'extents'>;

export function makeDelivery(
  request: SpreadRequest,
  context: SessionContext & { readonly ports: ReleasePorts },
): Promise<MadeDelivery> {
  if (request.kind === 'release') {
    return withRelease(request, context.ports, context, async (release) => {
      const result = await release.makeOutputs();
      const outputs = (await release.finish(result)).map(({ file, sha256, score, overflows }) => ({
        file,
        sha256,
        score: score && { ...score, overflows },
      }));
      return await describeDelivery(release.run, result, outputs);
    });
  }
  return withQuantize(request, context, async (run) => {
    const result = await makeOutputs(run);
    const scores = request.best ? await scoreOutputs(run, result) : undefined;
    await finishRun(run, result);
    const outputs = result.blocks.outputs.map(({ file }) => ({
      file,
      sha256: result.files.sealed.get(file) ?? '',
      score: scores?.outputs.get(file),
    }));
    return await describeDelivery(run, result, outputs, scores?.plainTypes?.slice());
  });
}

async function describeDelivery(
  run: Run,
  result: RunResult,
  outputs: readonly MadeOutput[],
  plainTypes?: Delivery['plainTypes'],
): Promise<MadeDelivery> {
  const { spec, ports } = run;
  const { request, plan } = result.blocks;
  const extents = await readExtentDigests(run, plan);
  const matrix = findEvent(result, 'imatrix');
  const coverage = findEvent(result, 'coverage');
  const perplexity = findEvent(result, 'perplexity');
  const recipe = request.kind === 'quantize' ? request.recipe : undefined;
  const lines = (await ports.openFolder(spec.outDir).read(ATTESTATIONS_FILE)) ?? new Uint8Array();
  const attestations = { bytes: lines.length, sha256: (await ports.kernels.sha256(lines)).toHex() };
  const named = [...outputs, { ...attestations, file: ATTESTATIONS_FILE }];
  const files = Object.fromEntries([
    ...named.map(({ sha256, file }) => [sha256, `${spec.outDir}/${file}`]),
    ...(matrix ? [[matrix.sha256, matrix.path]] : []),
  ]);
  // Parsing sorts the keys: two machines must report the same bytes.
  const delivery = deliverySchema.parse({
    imatrix: matrix && { bytes: matrix.bytes, sha256: matrix.sha256 },
    moments: result.imatrix.moments?.entries,
    probed: result.imatrix.probed,
    coverage: coverage && { floor: coverage.floor, layers: coverage.layers },
    perplexity: perplexity && {
      value: perplexity.value,
      error: perplexity.error,
      tokens: perplexity.tokens,
    },
    recipe: recipe && 'plain' in recipe ? recipe.plain : undefined,
    outputs: outputs.map((output) => ({ ...output, extents: extents.get(output.file) })),
    plainTypes,
  });
  return { delivery, attestations, files };
}

/** By file, from the journals of the sealed outputs. */
async function readExtentDigests({ spec, ports }: Run, plan: Plan): Promise<Map<string, string[]>> {
  const digests = new Map<string, string[]>();
  const directory = await ports.openOutputs(spec.outDir);
  try {
    for (const { file, id, layout, extents } of plan.outputs) {
      const opened = await directory.open(file, layout.fileBytes, { overwrite: false });
      const bytes = await opened.readJournal().finally(() => opened.close());
      const journal = readExtentJournal(ports.sha256, bytes, id, extents.length);
      assert(journal?.extents.size === extents.length, 'a sealed output has all its extents');
      const sorted = [...journal.extents].sort(([a], [b]) => a - b);
      digests.set(
        file,
        sorted.map(([, digest]) => digest.toHex()),
      );
    }
  } finally {
    await directory.close();
  }
  return digests;
}
