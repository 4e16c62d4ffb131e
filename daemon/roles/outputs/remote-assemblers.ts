/**
 * Remote assemblers: all outputs of a run that other machines write.
 *
 *   output + machine ──▶ RemoteAssemblers.add ──▶ RemoteAssembler ◀── messages ──▶ assembly-holder.ts
 *
 * Another machine may pull the map of an output that it writes, and extents for it that were
 * made here. Read next: remote-assembler.ts (one output).
 */

import { FaultError } from '../../../proto/fault.ts';
import type { Assemble, BlobName, PeerId, RunId } from '../../../proto/peer-messages.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import { assemblyMap, assemblyMapBytes, type MappedOutput } from '../../core/plan/assembly-map.ts';
import { heldName } from '../../core/plan/shards.ts';
import type { BlobProvider, Clock, ConnectedPeer, Network } from '../../ports.ts';
import { every } from '../shared/every.ts';
import { introduce } from '../shared/introduce.ts';
import { assemblyFaults } from './assembly-faults.ts';
import type { PlacedOn } from './placement-record.ts';
import { RemoteAssembler } from './remote-assembler.ts';

interface RemoteAssemblersParts {
  readonly network: Network;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly run: RunId;
  /** The id of the plan, the same for all its outputs. */
  readonly release: RunId;
  readonly firstOpening: number;
}

export type BegunThere = Pick<Assemble, 'formers' | 'whereBegun'>;

interface Offered {
  readonly content: Uint8Array;
  /** How many outputs still need it. */
  count: number;
}

const TICK_MS = 1000;
/** By network and run: who sends messages about its outputs. */
const speaking = new WeakMap<Network, Map<RunId, RemoteAssemblers>>();

export class RemoteAssemblers {
  readonly #parts: RemoteAssemblersParts;
  /** By output and machine: an output that has moved has two. */
  readonly #assemblers = new Map<string, RemoteAssembler>();
  /** Outputs by the digest of their map. */
  readonly #outputs = new Map<string, MappedOutput>();
  /** The map of the last request: its blocks are requested one after the other. */
  #lastMap: { readonly digest: string; readonly bytes: Uint8Array } | undefined;
  readonly #offered = new Map<string, Offered>();
  /** By machine: those whose addresses it has got. */
  readonly #met = new Map<PeerId, Set<PeerId>>();
  #stops: (() => void)[] = [];

  constructor(parts: RemoteAssemblersParts) {
    this.#parts = parts;
  }

  start(): void {
    const { network, clock, run } = this.#parts;
    this.#stops = [
      network.serve(this.#provider()),
      network.listen({
        connected: ({ peer }) => {
          this.#met.delete(peer);
          for (const assembler of this.#of(peer)) assembler.connected();
        },
        disconnected: (peer) => {
          for (const assembler of this.#of(peer)) assembler.disconnected();
        },
        message: ({ peer }, message) => {
          if (!('output' in message) || message.run !== run) return;
          this.#assemblers.get(`${message.output}/${peer}`)?.hear(message);
        },
      }),
    ];
    this.#stops.push(
      every(clock, TICK_MS, () => {
        for (const assembler of this.#assemblers.values()) assembler.tick();
      }),
    );
  }

  stop(): void {
    const { network, run } = this.#parts;
    if (speaking.get(network)?.get(run) === this) speaking.get(network)?.delete(run);
    for (const stop of this.#stops) stop();
    this.#stops = [];
  }

  /**
   * Gives an output to a machine, which begins when it is connected.
   * @throws FaultError `underWay` if another run of this daemon writes the same outputs
   */
  add(
    index: number,
    output: MappedOutput,
    { peer, name }: PlacedOn,
    begun: BegunThere = { formers: [], whereBegun: false },
  ): RemoteAssembler {
    const { network, clock, run, release, firstOpening, sha256 } = this.#parts;
    this.#claimRun();
    const map = sha256(assemblyMap(output));
    this.#outputs.set(hex(map), output);
    const { id, layout, extents, arithmetic } = output;
    const file = heldName(output.file);
    const claim: Assemble = {
      ...{ kind: 'assemble', run, output: index, opening: firstOpening, release, file, id, map },
      fileBytes: layout.fileBytes,
      headerBytes: layout.header.length,
      extentCount: extents.length,
      arithmetic,
      ...begun,
    };
    const assembler = new RemoteAssembler({
      ...{ network, clock, peer, name, output, claim },
      offer: (unit, content) => this.#offer(unit, content),
      introduce: (maker) => {
        const met = this.#met.get(peer) ?? new Set();
        this.#met.set(peer, met);
        introduce(network, peer, maker, met);
      },
    });
    this.#assemblers.set(`${index}/${peer}`, assembler);
    if (network.peers().some((other) => other.peer === peer)) assembler.connected();
    return assembler;
  }

  /** Answers name only run and output, so two runs would mistake each other's. */
  #claimRun(): void {
    const { network, run } = this.#parts;
    const speakers = speaking.get(network) ?? new Map<RunId, RemoteAssemblers>();
    speaking.set(network, speakers);
    if ((speakers.get(run) ?? this) !== this) throw new FaultError(assemblyFaults.underWay);
    speakers.set(run, this);
  }

  #of(peer: PeerId): RemoteAssembler[] {
    return [...this.#assemblers.values()].filter((assembler) => assembler.peer === peer);
  }

  #offer(unit: string, content: Uint8Array): () => void {
    const offered = this.#offered.get(unit) ?? { content, count: 0 };
    offered.count++;
    this.#offered.set(unit, offered);
    return () => {
      if (--offered.count === 0) this.#offered.delete(unit);
    };
  }

  #provider(): BlobProvider {
    return {
      read: async (to, blob, offset, bytes) =>
        blob.run === this.#parts.run && this.#of(to.peer).length > 0
          ? this.#blob(to, blob)?.subarray(offset, offset + bytes)
          : undefined,
    };
  }

  #blob(to: ConnectedPeer, blob: BlobName): Uint8Array | undefined {
    if (blob.kind === 'extent') {
      const content = this.#offered.get(blob.unit)?.content;
      return content?.length === blob.bytes ? content : undefined;
    }
    if (blob.kind !== 'assembly-map') return undefined;
    const digest = hex(blob.digest);
    const output = this.#outputs.get(digest);
    const isIts = this.#of(to.peer).some((assembler) => assembler.output === output);
    if (output === undefined || !isIts) return undefined;
    const { layout, extents } = output;
    if (assemblyMapBytes(layout.header.length, extents.length) !== blob.bytes) return undefined;
    if (this.#lastMap?.digest !== digest) this.#lastMap = { digest, bytes: assemblyMap(output) };
    return this.#lastMap.bytes;
  }
}
