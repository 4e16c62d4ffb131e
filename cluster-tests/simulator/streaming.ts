/**
 * Streams the source of a simulated run through the real windows, on a disk that holds only the segments that were fetched.
 *
 *   model + scenario ──▶ Streaming.open ──▶ Source; a Violation if a weight is read while its segment is not there
 */

import type { SourceRange } from '../../daemon/core/checkpoint/checkpoint.ts';
import { contains, endOf } from '../../daemon/core/run/byte-ranges.ts';
import type { LayerWindow } from '../../daemon/core/run/windows.ts';
import type { PartialFiles, RemoteFiles, Source } from '../../daemon/ports/index.ts';
import { within } from '../../daemon/roles/runs/costs.ts';
import type { RunPorts } from '../../daemon/roles/runs/run-ports.ts';
import { CheckedFiles } from '../../daemon/roles/windows/checked-files.ts';
import type { Windows } from '../../daemon/roles/windows/windows.ts';
import { hashInPieces } from '../support/hub/chain-hash.ts';
import { OUT, SOURCE } from './fakes/coordinator-files.ts';
import { downloadedRemote, ORIGIN } from './fakes/hub.ts';
import type { GeneratedModel } from './model.ts';
import type { Scenario, StreamScenario } from './scenario.ts';
import { Violation } from './violation.ts';
import type { Process, World } from './world.ts';

const FETCH_MS_MAX = 500;

export class Streaming {
  readonly #world: World;
  readonly #files: ReadonlyMap<string, Uint8Array>;
  #windows: readonly LayerWindow[] = [];
  /** What the coordinator's disk holds, over all its lives. */
  #stored: SourceRange[] = [];
  #record: Uint8Array | undefined;
  #hasBadBlocks = false;
  /** Whether tasks are repeated yet. */
  isChecked: boolean;

  constructor(world: World, model: Pick<GeneratedModel, 'files'>, scenario: StreamScenario) {
    this.#world = world;
    this.#files = model.files;
    this.isChecked = !scenario.isCaughtLate;
  }

  /** Called when the damaged machine has written blocks. */
  seeBadBlocks(): void {
    this.#hasBadBlocks = true;
  }

  /** Headers can always be read. */
  #seeRead(range: SourceRange): undefined {
    const isWeight = this.#windows.some(({ ranges }) =>
      ranges.some(({ file, offset }) => file === range.file && offset <= range.offset),
    );
    if (isWeight && !this.#isStored(range))
      this.#world.fail(
        new Violation(`${range.file} is read at ${range.offset}, which is not on the disk`),
      );
  }

  #isStored(range: SourceRange): boolean {
    return this.#stored.some((segment) => contains(segment, range));
  }

  /** Traces the sweeps through the windows that the run has planned. */
  observe(windows: Windows): Windows {
    this.#windows = windows.all;
    return within(windows, {
      fetch: (...sweep) => {
        this.#world.tell(() => 'coordinator begins a download');
        return windows.fetch(...sweep);
      },
    });
  }

  /** @param hub serves the ranges that do not come as segments, some of them with a wrong bit */
  open(process: Process, source: Source, hub: RemoteFiles | undefined): Source {
    const read: Source['read'] = async (file, offset, into, signal) => {
      signal?.throwIfAborted();
      this.#seeRead({ file, offset, bytes: into.length });
      await source.read(file, offset, into, signal);
    };
    const missingBytes = async (files: readonly string[]) =>
      files.reduce((sum, file) => sum + (this.#files.get(file)?.length ?? 0), 0);
    const readUnverified = hub?.readUnverified ?? source.read;
    const remote = { ...downloadedRemote, missingBytes, read: source.read, readUnverified };
    const partial = this.#openPartial(process);
    const discard = async (): Promise<void> => {
      this.#record = undefined;
    };
    return { ...source, read, remote, partial: hub ? { ...partial, discard } : partial };
  }

  #openPartial(process: Process): PartialFiles {
    const refuse = (what: string) => async () => this.#world.fail(new Violation(what));
    return {
      fetchSegments: async (segments, signal) => {
        for (const segment of segments.filter((each) => !this.#isStored(each))) {
          signal.throwIfAborted();
          this.#world.tell(() => `${process.name} downloads from the hub`);
          const ms = this.#world.rng.skewed(1, FETCH_MS_MAX);
          await process.later(ms, `fetch ${segment.file}`, () => this.#stored.push(segment));
        }
      },
      copySegment: async (segment, from, signal) => {
        this.#world.tell(() => `${process.name} copies a segment`);
        await from.read(segment.file, segment.offset, new Uint8Array(segment.bytes), signal);
        await process.later(1, 'copy a segment', () => this.#stored.push(segment));
      },
      hashSegment: (segment, state) =>
        process.later(1, 'hash a segment', () => {
          this.#seeRead(segment);
          const file = this.#files.get(segment.file) ?? new Uint8Array(0);
          return hashInPieces(state, file.subarray(segment.offset, endOf(segment)), []);
        }),
      deleteSegment: (segment) =>
        process.later(1, 'end of a window', () => {
          this.#stored = this.#stored.filter((each) => !contains(segment, each));
          if (this.#hasBadBlocks) this.isChecked = true;
        }),
      listSegments: async () => this.#stored.map((each) => ({ ...each, allocatedBytes: 0 })),
      locate: (range) => this.#seeRead(range),
      evict: async () => undefined,
      readRecord: async () => this.#record,
      writeRecord: (record) =>
        process.later(1, 'write the record', () => {
          this.#record = record;
        }),
      prefetch: refuse('a streamed source is downloaded whole'),
      discard: refuse('a correct download is rejected'),
    };
  }
}

/** Stores the window size as an interrupted run would have, since so small a model always fits in one window. */
export async function presetWindows(
  { stream, storedWindowLayers, sharesSweeps }: Scenario,
  ports: RunPorts,
): Promise<void> {
  const layers = stream?.layers ?? storedWindowLayers;
  if (layers === undefined) return;
  const folder = stream ? [ORIGIN.repository, ORIGIN.commit, OUT] : [SOURCE, OUT];
  // Each command has a folder of its own.
  const state = await CheckedFiles.open([...folder, ports.command?.planDigest ?? ''], ports);
  await state.writeJson('window layers', layers);
  if (stream) await state.writeJson('prefetches', stream.prefetches);
  else if (sharesSweeps) await state.writeJson('shares sweeps', true);
}
