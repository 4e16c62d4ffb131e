/** Opens a GGUF as the layers and the head of a tuning, without a daemon. Each token has fixed experts. */

import { dirname, join } from 'node:path';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import { forwardOf, tensorsOf } from '../../daemon/core/models/families.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import { ropeAnglesOf } from '../../daemon/core/models/forward/rope-angles.ts';
import type { Layer, Operation, Weight } from '../../daemon/core/models/forward.ts';
import { weightSources } from '../../daemon/core/plan/layer-source.ts';
import { OF_SOURCE, scoredModel } from '../../daemon/core/score/passes.ts';
import { inIntegers } from '../../daemon/core/score/precision.ts';
import { FIRST_POSITION } from '../../daemon/core/tune/judge.ts';
import { forTraining, tunedModel } from '../../daemon/core/tune/tuned-model.ts';
import { InputEmbeddings } from '../../daemon/roles/stage/input-embeddings.ts';
import { joinFloats, LayerStack } from '../../daemon/roles/tune/layer-stack.ts';
import { openModel } from '../score/open-model.ts';
import { addonPath } from '../support/built.ts';

interface StackOptions {
  readonly positions: number;
  /** The GGUF whose output matrix the head compares with. Without it the head is only the last norm. */
  readonly source?: string;
  /** Of the layers; the head then has I16, as in `quantd tune`. Default: binary32. */
  readonly precision?: 'I8' | 'I16';
  readonly isa?: string;
  readonly threads?: number;
}

async function openWeights(path: string) {
  const { model, checkpoint } = await openModel(path);
  const tensors = new Map(tensorsOf(checkpoint).map((tensor) => [tensor.name, tensor]));
  const digests = new Map(checkpoint.files.map(({ file }) => [file, '0']));
  const piecesOf = (weight: Weight) =>
    weightSources([weight], tensors, digests)
      .flatMap(({ pieces }) => pieces)
      .map(({ file, offset, rows }) => ({ path: join(dirname(path), file), offset, rows }));
  return { architecture: model.shape.architecture, forward: forwardOf(checkpoint), piecesOf };
}

const PREFERENCE = 'preference';
// Far more than any two logits of these models differ by.
const PREFERRED_LOGIT = 32;

/** Adds an input to a router's logits that decides its choice, so that no small change of a factor makes a jump. */
function withFixedRouting(layer: Layer, positions: number): { layer: Layer; added: Float32Array } {
  const route = layer.operations.find((operation) => operation.kind === 'route');
  if (route === undefined) return { layer, added: new Float32Array(0) };
  const { logits, used } = route;
  const experts = layer.registers.get(logits) ?? 0;
  const add: Operation = { kind: 'add', into: logits, left: logits, right: PREFERENCE };
  const operations = layer.operations.flatMap((each) => (each === route ? [add, each] : [each]));
  const inputs = [...layer.inputs, { register: PREFERENCE, width: experts }];
  const added = Float32Array.from({ length: positions * experts }, (_, at) =>
    (at + Math.floor(at / experts)) % experts < used ? PREFERRED_LOGIT : 0,
  );
  return { layer: { ...layer, operations, inputs }, added };
}

export async function openStack(path: string, options: StackOptions) {
  const { positions, isa, threads = 1 } = options;
  const { architecture, forward, piecesOf } = await openWeights(path);
  const source = options.source === undefined ? undefined : await openWeights(options.source);
  const scored = scoredModel(
    options.precision ? inIntegers('I16', forward) : forward,
    { positions, firstScored: FIRST_POSITION },
    source?.forward,
  );
  const fixed = scored.layers.map((layer) => withFixedRouting(layer, positions));
  const whole = tunedModel({ ...scored, layers: fixed.map(({ layer }) => layer) });
  const model = options.precision === 'I8' ? forTraining(whole) : whole;
  const kernels = loadForward({ addonPath, planRegisters, threads, isa });
  const { signal } = new AbortController();
  const locate = async (layer: number) =>
    model.layers[layer]?.weights.map((weight) =>
      source && weight.tensor.startsWith(OF_SOURCE)
        ? source.piecesOf({ ...weight, tensor: weight.tensor.slice(OF_SOURCE.length) })
        : piecesOf(weight),
    ) ?? [];
  const angles = forward.tables.map((table) => ropeAnglesOf(table, positions));
  const parts = { model, kernels, angles, locate, signal };
  const count = forward.layers.length;

  const { embedding } = forward;
  const locateEmbedding = async (name: string) => {
    const weights = [...embedding.lookups.map(({ table }) => table), ...embedding.layer.weights];
    const weight = weights.find(({ tensor }) => tensor === name) as Weight;
    return { weight, pieces: piecesOf(weight) };
  };
  const embeddings = new InputEmbeddings({
    ...{ forward, model: scored, kernels },
    tokens: () =>
      Int32Array.from({ length: positions }, (_, at) => (at * 7919) % forward.vocabulary),
    findEmbedding: () => ({ embedding, locate: locateEmbedding }),
  });
  const inputs = await Promise.all(forward.layers.map((_, layer) => embeddings.inputs(layer, 0)));
  return {
    ...{ architecture, model, signal, isas: kernels.isas },
    body: await LayerStack.open(parts, { from: 0, to: count }),
    head: await LayerStack.open(parts, { from: count, to: count + 1 }),
    activations: joinFloats(await embeddings.state(0)),
    inputs: joinFloats(
      inputs.flatMap((own, layer) => [...own, ...(fixed[layer] ? [fixed[layer].added] : [])]),
    ),
    close: () => kernels.close(),
  };
}

export type Stack = Awaited<ReturnType<typeof openStack>>;
