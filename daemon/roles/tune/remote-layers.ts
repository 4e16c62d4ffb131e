/**
 * Runs layers on another machine, which keeps their weights until they are closed.
 *
 *   tune-layers ──▶ it pulls the weights        tune-pass ──▶ forward        tune-pass with a gradient ──▶ backward
 *
 * Read next: worker/tune-worker.ts, the other end.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { reasonOf } from '../../../proto/fault.ts';
import type { BlobName, Request, ResultOf, RunId } from '../../../proto/peer/peer-messages.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { pieceKey } from '../../core/plan/file-segments.ts';
import type { TuningMachine, TuningStage } from '../../core/tune/placement.ts';
import { rangeSizes, type TunedModel } from '../../core/tune/tuned-model.ts';
import type { Network, Source } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import type { MeasurePorts, Prepared } from '../pass/prepare-measure.ts';
import { FragmentDigests } from '../proof/fragment-digests.ts';
import { partOf } from '../shared/machines.ts';
import { type ChunkJob, type ForwardResult, joinFloats, type TunedLayers } from './layer-stack.ts';
import { NumberBlobs } from './number-blobs.ts';

/** The machine has left or refused; others can take its layers. */
export class MachineLost extends Error {
  readonly machine: TuningMachine;

  constructor(machine: TuningMachine, cause: unknown) {
    super(reasonOf(cause), { cause });
    this.machine = machine;
  }
}

export interface RemoteParts {
  readonly model: TunedModel;
  readonly prepared: Prepared;
  readonly file: Pick<Source, 'read'>;
  readonly ports: Pick<MeasurePorts, 'kernels' | 'clock' | 'sha256' | 'drawNumber'> & {
    readonly network: Network;
  };
}

export class RemoteLayers implements TunedLayers {
  readonly from: number;
  readonly to: number;
  readonly #machine: TuningMachine;
  readonly #parts: RemoteParts;
  readonly #run: RunId;
  readonly #numbers: NumberBlobs;
  readonly #fragments: FragmentDigests;
  readonly #stopServing: () => void;
  readonly #closed = new AbortController();
  #passes = 0;

  constructor(parts: RemoteParts, { machine, from, to }: TuningStage) {
    const { prepared, file, ports } = parts;
    this.from = from;
    this.to = to;
    this.#machine = machine;
    this.#parts = parts;
    // The machine may still be deleting the weights of an earlier placement.
    this.#run = runId(ports.sha256, ['tune', prepared.id, ports.drawNumber()]);
    this.#numbers = new NumberBlobs(ports, this.#run, machine.peer);
    this.#fragments = new FragmentDigests(file, ports.kernels);
    this.#stopServing = ports.network.serve({
      read: async ({ peer }, blob, ...part) =>
        peer === machine.peer && blob.run === this.#run ? this.#read(blob, ...part) : undefined,
    });
  }

  /** Resolves when the machine has the weights. */
  load(): Promise<void> {
    const { prepared, ports } = this.#parts;
    const { from, to } = this;
    return this.#blaming(async () => {
      const description = await ports.kernels.sha256(prepared.description);
      const model = { description, descriptionBytes: prepared.description.length };
      const request = { kind: 'tune-layers', run: this.#run, from, to, ...model } as const;
      await this.#hold(request, this.#closed.signal);
    });
  }

  forward({ factors, activations, inputs, signal, onLayers }: ChunkJob): Promise<ForwardResult> {
    const sizes = rangeSizes(this.#parts.model, this);
    const numbers = this.#numbers;
    const pass = { kind: 'tune-pass', run: this.#run, pass: this.#passes++ } as const;
    const exchange = (input: Float32Array, count: number, withFactors?: Float32Array) =>
      this.#blaming(async () => {
        const request = {
          ...pass,
          input: await numbers.offer(input, signal),
          factors: withFactors && (await numbers.offer(withFactors, signal)),
        };
        const { output } = await this.#hold(request, signal);
        onLayers?.(this.to - this.from);
        return await numbers.pull(output, count, signal);
      });
    const backward: ForwardResult['backward'] = async (gradient) => {
      const both = await exchange(gradient, sizes.before + sizes.factors);
      return { activations: both.subarray(0, sizes.before), factors: both.subarray(sizes.before) };
    };
    const passed = exchange(joinFloats([activations, inputs]), sizes.after, factors);
    return passed.then((after) => ({ activations: after, backward }));
  }

  close(): void {
    this.#closed.abort();
    this.#numbers.close();
    this.#stopServing();
  }

  /** Resolves with the answer. The machine keeps what belongs to it until the signal is aborted. */
  #hold<Asked extends Request>(request: Asked, signal: AbortSignal): Promise<ResultOf<Asked>> {
    return new Promise((resolve, reject) => {
      const use = (answer: ResultOf<Asked>): Promise<void> => {
        resolve(answer);
        return new Deferred<void>(signal).promise;
      };
      this.#parts.ports.network.call(this.#machine.peer, request, { signal, use }).catch(reject);
    });
  }

  #blaming<Result>(work: () => Promise<Result>): Promise<Result> {
    return work().catch((error: unknown) => {
      throw new MachineLost(this.#machine, error);
    });
  }

  async #read(blob: BlobName, offset: number, bytes: number): Promise<Uint8Array | undefined> {
    const { prepared, file } = this.#parts;
    const piecesOf = (from: number, to: number) =>
      prepared.weights
        .slice(Math.max(from, this.from), Math.min(to, this.to))
        .flatMap((weights) => weights.flatMap(({ pieces }) => pieces));
    if (blob.kind === 'description') return partOf(prepared.description, blob.bytes, offset, bytes);
    if (blob.kind === 'layer-fragments') {
      const pieces = piecesOf(blob.layer, blob.layer + 1);
      const digests = await Promise.all(pieces.map((piece) => this.#fragments.of(piece)));
      return partOf(joinBytes(digests.flat()), blob.bytes, offset, bytes);
    }
    if (blob.kind !== 'source') return undefined;
    const piece = piecesOf(this.from, this.to).find(
      (each) => each.offset === blob.offset && pieceKey(each) === pieceKey(blob),
    );
    if (piece === undefined) return undefined;
    const into = new Uint8Array(bytes);
    await file.read(piece.file, piece.offset + offset, into);
    return into;
  }
}
