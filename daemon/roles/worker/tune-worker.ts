/**
 * Holds layers of a file that another machine tunes, and runs chunks through them. Read next: tune/remote-layers.ts.
 *
 * It keeps nothing that the coordinator could not send again, so losing this machine costs at most one step.
 */

import type { PeerId, RunId, TuneLayers, TunePass } from '../../../proto/peer/peer-messages.ts';
import type { HelpView } from '../../../proto/reports/status.ts';
import { ropeAnglesOf } from '../../core/models/forward/rope-angles.ts';
import { weightSources } from '../../core/plan/layer-source.ts';
import { passOf } from '../../core/score/passes.ts';
import { forTraining, rangeSizes, tunedModel } from '../../core/tune/tuned-model.ts';
import type { Methods, Network, Work } from '../../ports/index.ts';
import type { OpenTuning } from '../../ports/tuning.ts';
import { pullChecked } from '../shared/retry.ts';
import { type ForwardResult, joinFloats, LayerStack } from '../tune/layer-stack.ts';
import { NumberBlobs } from '../tune/number-blobs.ts';
import { Home } from './home.ts';
import { PulledWeights } from './pulled-weights.ts';
import type { PiecePorts } from './source-pieces.ts';

interface TuneWorkerPorts extends PiecePorts {
  readonly network: Pick<Network, 'pull' | 'serve' | 'peers'>;
  readonly openTuning: OpenTuning;
}

interface HeldLayers {
  readonly stack: LayerStack;
  readonly sizes: ReturnType<typeof rangeSizes>;
  readonly numbers: NumberBlobs;
  /** The chunks that have run forward, by the number of their pass. */
  readonly passes: Map<number, ForwardResult>;
  /** The chunks of a step share them. */
  factors?: { readonly name: string; readonly values: Float32Array };
}

export class TuneWorker {
  readonly methods: Methods = {
    // Each has a model's description in memory, and threads of its own.
    'tune-layers': { most: 4, run: (work) => this.#hold(work) },
    'tune-pass': { most: 64, run: (work) => this.#pass(work) },
  };
  readonly #ports: TuneWorkerPorts;
  readonly #held = new Map<string, HeldLayers>();
  /** Includes calls whose weights are still arriving. */
  readonly #calls = new Set<Work<TuneLayers>>();

  constructor(ports: TuneWorkerPorts) {
    this.#ports = ports;
  }

  /** The layers that it holds for each connected coordinator. */
  get helps(): HelpView[] {
    return this.#ports.network.peers().flatMap(({ peer, hello }) => {
      // An earlier placement may still be closing.
      const request = [...this.#calls].findLast(({ caller }) => caller === peer)?.request;
      if (request === undefined) return [];
      const tunedLayers = request.to - request.from;
      return { machine: hello.name, steps: 0, sourceBytes: 0, outputs: 0, tunedLayers };
    });
  }

  async #hold(work: Work<TuneLayers>): Promise<void> {
    const { caller, request, signal } = work;
    const { run, from, to, description: digest, descriptionBytes: bytes } = request;
    const ports = this.#ports;
    const blob = { kind: 'description', run, digest, bytes } as const;
    const pass = passOf(await pullChecked(ports, [caller], blob, digest, signal));
    const model = forTraining(tunedModel(pass.model));
    if (from >= to || to > pass.forward.layers.length)
      throw new Error('the model has no such layers');
    const angles = pass.forward.tables.map((table) => ropeAnglesOf(table, model.positions));
    const home = new Home(run, ports);
    const own = { run, home, sources: [caller], variant: undefined, scored: new Map() };
    const weights = new PulledWeights({ ...ports, ...own });
    const locate = (layer: number) => {
      const wanted = model.layers[layer]?.weights ?? [];
      return weights.locate(layer, weightSources(wanted, pass.tensors, pass.fileDigests), signal);
    };
    const kernels = ports.openTuning();
    const numbers = new NumberBlobs(ports, run, caller);
    const unpin = ports.store.pin(run);
    this.#calls.add(work);
    try {
      const stack = await LayerStack.open({ model, kernels, angles, locate, signal }, request);
      const sizes = rangeSizes(model, request);
      this.#held.set(keyOf(caller, run), { stack, sizes, numbers, passes: new Map() });
      await work.answer({ kind: 'done' });
      stack.close();
    } finally {
      this.#calls.delete(work);
      this.#held.delete(keyOf(caller, run));
      numbers.close();
      kernels.close();
      unpin();
      await ports.store.drop(run);
    }
  }

  async #pass(work: Work<TunePass>): Promise<void> {
    const { caller, request, signal } = work;
    const held = this.#held.get(keyOf(caller, request.run));
    if (held === undefined) throw new Error('it does not hold these layers');
    const { stack, sizes, numbers, passes } = held;
    const answer = async (output: Float32Array): Promise<void> =>
      await work.answer({ kind: 'tune-pass', output: await numbers.offer(output, signal) });

    if (request.factors === undefined) {
      const passed = passes.get(request.pass);
      if (passed === undefined) throw new Error('it has not run this chunk forward');
      const gradient = await numbers.pull(request.input, sizes.after, signal);
      const { activations, factors } = await passed.backward(gradient);
      return await answer(joinFloats([activations, factors]));
    }
    const name = request.factors.toHex();
    const factors =
      held.factors?.name === name
        ? held.factors.values
        : await numbers.pull(request.factors, sizes.factors, signal);
    held.factors = { name, values: factors };
    const both = await numbers.pull(request.input, sizes.before + sizes.inputs, signal);
    const [activations, inputs] = [both.subarray(0, sizes.before), both.subarray(sizes.before)];
    const passed = await stack.forward({ factors, activations, inputs, signal });
    passes.set(request.pass, passed);
    await answer(passed.activations).finally(() => passes.delete(request.pass));
  }
}

const keyOf = (caller: PeerId, run: RunId): string => `${caller} ${run}`;
