/**
 * Passes chunks through the layers at their homes, and through the head on this machine.
 *
 *   chunk ──▶ stage ──▶ stage ──▶ head ──▶ comparison        factors' gradient ◀── stage ◀── stage ◀── head
 *
 * If a machine is lost, the others take its layers and the chunks run again. No number depends on where they run.
 */

import { sourceBytesOf } from '../../core/plan/layer-source.ts';
import { STEP_PASSES } from '../../core/tune/estimate.ts';
import { placeLayers, type TuningMachine } from '../../core/tune/placement.ts';
import { factorSpan, forTraining, type LayerRange } from '../../core/tune/tuned-model.ts';
import { BATCH_CHUNKS } from '../../core/tune/tuning-text.ts';
import type { MeasurePorts } from '../measure/prepare-measure.ts';
import { isWorking, LOCAL_PEER } from '../shared/offers.ts';
import {
  type ChunkJob,
  type ForwardResult,
  joinFloats,
  type LayerStack,
  type TunedLayers,
} from './layer-stack.ts';
import { MachineLost, RemoteLayers } from './remote-layers.ts';
import type { Tuning } from './tuning.ts';

/** This machine, at the given speed. */
export function localMachine(
  { offer, memoryBytesMax }: MeasurePorts,
  speed: number,
): TuningMachine {
  return { peer: LOCAL_PEER, name: LOCAL_PEER, speed, bytes: memoryBytesMax ?? offer.memoryBytes };
}

/** Those that can take layers. Over the internet, a step would wait for its activations. */
export function listMachines(
  { network, offer }: MeasurePorts,
  local: TuningMachine,
  lost: ReadonlySet<string> = new Set(),
): TuningMachine[] {
  const others = (network?.peers() ?? [])
    .filter((connected) => isWorking(connected) && !connected.isFar && !lost.has(connected.peer))
    .map(({ peer, hello }) => ({
      peer,
      name: hello.name,
      speed: hello.multiplicationsPerSecond,
      bytes: Math.min(hello.ramBytesMax ?? hello.ramBytes, hello.diskBytes),
    }))
    .filter(({ speed, bytes }) => speed > 0 && bytes > 0);
  return offer.multiplicationsPerSecond > 0 || others.length === 0 ? [local, ...others] : others;
}

interface Opened {
  readonly stages: readonly TunedLayers[];
  readonly head: LayerStack;
}

export class Pipeline {
  readonly #tuning: Tuning;
  readonly #lost = new Set<string>();
  readonly #toClose: TunedLayers[] = [];
  #opened: Opened | undefined;

  constructor(tuning: Tuning) {
    this.#tuning = tuning;
  }

  /** The numbers of the `compare` operation, for each chunk. */
  async compare(factors: Float32Array, chunks: readonly number[]): Promise<Float32Array[]> {
    const compared: Float32Array[] = [];
    for (let first = 0; first < chunks.length; first += BATCH_CHUNKS) {
      const batch = chunks.slice(first, first + BATCH_CHUNKS);
      const results = await this.#each(batch, factors, async (chunk, { head }) => {
        const { activations } = await chunk.forward();
        return (await head.forward(await chunk.jobOf(head, activations))).activations;
      });
      compared.push(...results);
    }
    return compared;
  }

  /** Of the sum of the chunks' KL divergences. */
  async gradient(factors: Float32Array, chunks: readonly number[]): Promise<Float32Array> {
    const gradients = await this.#each(chunks, factors, async (chunk, { head }) => {
      const { activations, passed } = await chunk.forward();
      let gradient = await head.differentiateLoss(await chunk.jobOf(head, activations));
      const parts = [gradient.factors];
      for (const stage of passed.toReversed()) {
        gradient = await stage.backward(gradient.activations);
        parts.unshift(gradient.factors);
      }
      return joinFloats(parts);
    });
    return gradients.reduce((sum, own) => sum.map((value, at) => value + (own[at] ?? 0)));
  }

  close(): void {
    this.#opened = undefined;
    for (const layers of this.#toClose.splice(0)) layers.close();
  }

  /** Runs the chunks side by side, so that each machine has one of them while the next has another. */
  async #each<Result>(
    chunks: readonly number[],
    factors: Float32Array,
    work: (chunk: ChunkPass, opened: Opened) => Promise<Result>,
  ): Promise<Result[]> {
    const { drain, report } = this.#tuning.parts;
    for (;;) {
      const over = new AbortController();
      const stop = (): void => {
        over.abort(drain.reason);
        // Only that ends the wait for a machine that pulls its weights.
        for (const layers of this.#toClose) if (layers instanceof RemoteLayers) layers.close();
      };
      drain.throwIfAborted();
      drain.addEventListener('abort', stop);
      let running: Promise<Result>[] = [];
      try {
        const opened = this.#opened ?? (await this.#open());
        this.#opened = opened;
        const shared = { tuning: this.#tuning, factors, signal: over.signal, ...opened };
        running = chunks.map((chunk) => work(new ChunkPass(shared, chunk), opened));
        return await Promise.all(running);
      } catch (error) {
        drain.throwIfAborted();
        if (!(error instanceof MachineLost)) throw error;
        const text = `${error.machine.name} no longer takes part, and its layers move: ${error.message}`;
        report({ type: 'notice', text });
        this.#lost.add(error.machine.peer);
        this.#opened = undefined;
      } finally {
        drain.removeEventListener('abort', stop);
        over.abort();
        await Promise.allSettled(running);
        if (this.#opened === undefined) this.close();
      }
    }
  }

  async #open(): Promise<Opened> {
    const { model, prepared, file, ports, report } = this.#tuning.parts;
    const { network } = ports;
    const layerBytes = prepared.weights.slice(0, -1).map(sourceBytesOf);
    const local = localMachine(ports, ports.offer.multiplicationsPerSecond || 1);
    const placed = placeLayers(layerBytes, listMachines(ports, local, this.#lost));
    if (placed.some(({ machine }) => machine !== local)) {
      const stages = placed.map(({ from, to, machine }) => ({ from, to, names: [machine.name] }));
      report({ type: 'layers', stages });
    }
    const openHere = async (range: LayerRange): Promise<LayerStack> => {
      const stack = await this.#tuning.openLayers(forTraining(model), range);
      this.#toClose.push(stack);
      return stack;
    };
    const head = await openHere({ from: layerBytes.length, to: layerBytes.length + 1 });
    const opening = placed.map(async (stage): Promise<TunedLayers> => {
      if (stage.machine === local || network === undefined) return await openHere(stage);
      const parts = { model, prepared, file, ports: { ...ports, network } };
      const remote = new RemoteLayers(parts, stage);
      this.#toClose.push(remote);
      await remote.load();
      return remote;
    });
    await Promise.allSettled(opening);
    return { stages: await Promise.all(opening), head };
  }
}

interface SharedByChunks extends Opened {
  readonly tuning: Tuning;
  readonly factors: Float32Array;
  readonly signal: AbortSignal;
}

class ChunkPass {
  readonly #shared: SharedByChunks;
  readonly #chunk: number;
  /** Of a layer that it passes now, in forward passes. */
  #cost = 1;

  constructor(shared: SharedByChunks, chunk: number) {
    this.#shared = shared;
    this.#chunk = chunk;
  }

  /** Through all layers but the head. */
  async forward(): Promise<{ activations: Float32Array; passed: ForwardResult[] }> {
    let activations = await this.#shared.tuning.embed(this.#chunk);
    const passed: ForwardResult[] = [];
    for (const stage of this.#shared.stages) {
      const result = await stage.forward(await this.jobOf(stage, activations));
      activations = result.activations;
      passed.push(result);
    }
    this.#cost = STEP_PASSES - 1;
    return { activations, passed };
  }

  async jobOf(range: LayerRange, activations: Float32Array): Promise<ChunkJob> {
    const { tuning, factors, signal } = this.#shared;
    const { model, progress } = tuning.parts;
    const { start, end } = factorSpan(model, range);
    const isHead = range.to === model.layers.length;
    return {
      factors: factors.subarray(start, end),
      activations,
      inputs: await tuning.inputsOf(range, this.#chunk),
      signal,
      onLayers: isHead ? undefined : (count) => progress.add(count * this.#cost),
    };
  }
}
