/**
 * Passes chunks through the layers at their homes, and through the head on this machine.
 *
 *   chunk ──▶ stage ──▶ stage ──▶ head ──▶ comparison        factors' gradient ◀── stage ◀── stage ◀── head
 *
 * If a machine is lost, the others take its layers and the chunks run again. One that connects gets layers
 * before the next batch. No number depends on where they run.
 */

import { fingerprintOf } from '../../core/membership/peer-id.ts';
import type { Activity, Snapshot } from '../../core/overview/snapshot.ts';
import { STEP_PASSES } from '../../core/tune/estimate.ts';
import { placeLayers, type TuningMachine, type TuningStage } from '../../core/tune/placement.ts';
import { factorSpan, forTraining, type LayerRange } from '../../core/tune/tuned-model.ts';
import { BATCH_CHUNKS } from '../../core/tune/tuning-text.ts';
import type { MeasurePorts } from '../pass/prepare-measure.ts';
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
  { network, offer, sha256 }: MeasurePorts,
  local: TuningMachine,
  lost: ReadonlySet<string> = new Set(),
): TuningMachine[] {
  const others = (network?.peers() ?? [])
    .filter((connected) => isWorking(connected) && !connected.isFar && !lost.has(connected.peer))
    .map(({ peer, hello }) => ({
      peer,
      name: hello.name,
      fingerprint: fingerprintOf(peer, sha256),
      speed: hello.multiplicationsPerSecond,
      bytes: Math.min(hello.ramBytesMax ?? hello.ramBytes, hello.diskBytes),
    }))
    .filter(({ speed, bytes }) => speed > 0 && bytes > 0);
  return offer.multiplicationsPerSecond > 0 || others.length === 0 ? [local, ...others] : others;
}

// A machine that keeps crashing would otherwise stall the run.
const LOSSES_MAX = 3;

interface Opened {
  readonly stages: readonly TunedLayers[];
  readonly head: LayerStack;
}

export class Pipeline {
  readonly #tuning: Tuning;
  readonly #lost = new Set<string>();
  readonly #losses = new Map<string, number>();
  /** Peers that have connected since the last batch began. */
  readonly #arrived = new Set<string>();
  readonly #stopListening: (() => void) | undefined;
  /** Removes the current placement from overviews. */
  #hide: (() => void) | undefined;
  readonly #toClose: TunedLayers[] = [];
  #opened: Opened | undefined;

  constructor(tuning: Tuning) {
    this.#tuning = tuning;
    this.#stopListening = tuning.parts.ports.network?.listen({
      connected: ({ peer }) => this.#arrived.add(peer),
    });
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
    this.#stopListening?.();
    this.#hide?.();
    this.#closeLayers();
  }

  #closeLayers(): void {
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
        this.#admitArrived();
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
        const { peer } = error.machine;
        this.#lost.add(peer);
        this.#losses.set(peer, (this.#losses.get(peer) ?? 0) + 1);
        this.#opened = undefined;
      } finally {
        drain.removeEventListener('abort', stop);
        over.abort();
        await Promise.allSettled(running);
        if (this.#opened === undefined) this.#closeLayers();
      }
    }
  }

  /** Closes the layers if the machines that have connected change their placement. */
  #admitArrived(): void {
    if (this.#arrived.size === 0) return;
    for (const peer of this.#arrived) {
      if ((this.#losses.get(peer) ?? 0) < LOSSES_MAX) this.#lost.delete(peer);
    }
    const takesLayers = this.#place().some(({ machine }) => this.#arrived.has(machine.peer));
    this.#arrived.clear();
    if (takesLayers) this.#closeLayers();
  }

  #place(): TuningStage[] {
    const { prepared, ports } = this.#tuning.parts;
    const layerBytes = prepared.layerBytes.slice(0, -1);
    const local = localMachine(ports, ports.offer.multiplicationsPerSecond || 1);
    return placeLayers(layerBytes, listMachines(ports, local, this.#lost));
  }

  async #open(): Promise<Opened> {
    const { model, prepared, file, ports, report } = this.#tuning.parts;
    const { network } = ports;
    const placed = this.#place();
    const snapshot = snapshotOf(placed);
    this.#hide?.();
    ports.watch?.show(snapshot);
    this.#hide = () => ports.watch?.hide(snapshot);
    if (placed.some(({ machine }) => machine.peer !== LOCAL_PEER)) {
      const stages = placed.map(({ from, to, machine }) => ({ from, to, names: [machine.name] }));
      report({ type: 'layers', stages });
    }
    const openHere = async (range: LayerRange): Promise<LayerStack> => {
      const stack = await this.#tuning.openLayers(forTraining(model), range);
      this.#toClose.push(stack);
      return stack;
    };
    const head = await openHere({ from: model.layers.length - 1, to: model.layers.length });
    const opening = placed.map(async (stage): Promise<TunedLayers> => {
      if (stage.machine.peer === LOCAL_PEER || network === undefined) return await openHere(stage);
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

/** What `quantd status` and the dashboard show for each machine. */
function snapshotOf(placed: readonly TuningStage[]): Snapshot {
  const waitsFor = 'needs its weights or the next chunk to tune';
  const machines = new Map<string, Activity>([[LOCAL_PEER, { work: 'tuning', waitsFor }]]);
  for (const { machine, from, to } of placed) {
    const layers = to - from === 1 ? `layer ${from}` : `layers ${from} to ${to - 1}`;
    machines.set(machine.peer, { work: `tuning ${layers}`, waitsFor });
  }
  return { machines: () => machines, stuck: () => undefined, share: () => undefined };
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
