/**
 * Knows what quantd stores on this machine, and deletes what is no longer needed.
 *
 *   the data directory, work folders, the unfinished outputs of its runs ──▶ roles/runs/clean.ts ──▶ CleanReport, heldBytes
 */

import { join, sep } from 'node:path';
import { mayRetry } from '../../proto/formats/run-record.ts';
import {
  bytesHeld,
  type CleanReport,
  type CleanRequest,
  cleanRequest,
} from '../../proto/reports/held-data.ts';
import { openHeldData } from '../adapters/disk/held-data.ts';
import { readLatestRecords } from '../adapters/disk/run-records.ts';
import type { WorkFolders } from '../adapters/disk/work-folders.ts';
import { CACHE_TRIM_MS, trimSourceCache } from '../adapters/hub/source-cache.ts';
import type { HeldData, Log } from '../ports/index.ts';
import type { RunQueue } from '../roles/queue/run-queue.ts';
import { clean } from '../roles/runs/clean.ts';
import type { RunPorts } from '../roles/runs/run-ports.ts';
import { every } from '../roles/shared/interval.ts';
import { openUnfinishedOutputs } from '../roles/unfinished-outputs.ts';

interface StorageParts {
  readonly ports: RunPorts;
  readonly runs: RunQueue;
  readonly runsDirectory: string;
  readonly workFolders: WorkFolders;
  readonly log: Log;
  /** Whether this machine is working for another. */
  readonly isHelping: () => boolean;
  /** Changes whenever work for another machine begins. */
  readonly workCount: () => number;
}

const LOOK_MS = 1000;
// Listing the files of a large run takes a moment.
const WORKING_LOOKS = 10;
// Nobody comes back to a run after a month.
const ABANDONED_SECONDS = 30 * 24 * 3600;

export class Storage {
  /** In the data directory and the work folders, as of the last seconds. */
  heldBytes = 0;
  readonly #parts: StorageParts;
  readonly #inData: HeldData;
  readonly #held: HeldData;
  #stops: (() => void)[] = [];
  #measuredCount = -1;
  #workingLooks = 0;

  constructor(parts: StorageParts) {
    this.#parts = parts;
    this.#inData = openHeldData(parts.ports.dataDirectory, parts.ports.store);
    this.#held = withWorkFolders(this.#inData, parts.workFolders);
  }

  /** Deletes what has expired, now and for as long as the daemon runs. */
  async start(): Promise<void> {
    const { clock } = this.#parts.ports;
    await this.#dropExpired();
    this.#stops = [
      every(clock, CACHE_TRIM_MS, () => void this.#dropExpired().then(() => this.#measure())),
      every(clock, LOOK_MS, () => this.#look()),
    ];
  }

  close(): void {
    for (const stop of this.#stops) stop();
  }

  /** Also offers the unfinished outputs of runs that were cancelled or have failed. */
  async clean(request: CleanRequest): Promise<CleanReport> {
    const { ports, runs, runsDirectory } = this.#parts;
    const records = await readLatestRecords(runsDirectory);
    const resting = records.filter((record) => mayRetry(record, records));
    const unfinished = openUnfinishedOutputs(resting, runs.awaited, ports);
    return await this.#clean(request, {
      list: async () => [...(await this.#held.list()), ...(await unfinished.list())],
      free: (item) => (item.kind === 'unfinished' ? unfinished : this.#held).free(item),
    });
  }

  cleanData(request: CleanRequest): Promise<CleanReport> {
    return this.#clean(request, this.#inData);
  }

  async #clean(request: CleanRequest, held: HeldData): Promise<CleanReport> {
    const { ports, runs } = this.#parts;
    const awaited = runs.awaited.map((record) => record.request);
    const parts = { held, placements: ports.placements, awaited, records: runs.records };
    const report = await clean(request, parts);
    if (request.dryRun) return report;
    await this.#parts.workFolders.removeEmpty();
    await this.#measure();
    return report;
  }

  async #dropExpired(): Promise<void> {
    const { ports, runs, log, workFolders } = this.#parts;
    const request = cleanRequest.parse({ olderThanSeconds: ABANDONED_SECONDS });
    const held = { ...this.#held, list: () => this.#held.list(ABANDONED_SECONDS) };
    const awaited = runs.awaited.map((record) => record.request);
    const cleaned = clean(request, { held, placements: ports.placements, awaited });
    const { freed = [] } = (await cleaned.catch(() => undefined)) ?? {};
    for (const { path } of freed)
      log.write('info', `${path} was removed: it had not been resumed for a month`);
    const moved = (await workFolders.list()).map(({ path }) => path);
    for (const directory of [ports.dataDirectory, ...moved])
      await trimSourceCache(join(directory, 'hub')).catch(() => false);
    await workFolders.removeEmpty();
  }

  /** Measures now and then during work, and once after it. */
  #look(): void {
    const { runs, isHelping, workCount } = this.#parts;
    const count = workCount() + runs.begunCount;
    if (runs.isRunning || isHelping()) {
      this.#measuredCount = -1;
      if (this.#workingLooks++ % WORKING_LOOKS === 0) void this.#measure();
    } else if (count !== this.#measuredCount) {
      this.#measuredCount = count;
      void this.#measure();
    }
  }

  async #measure(): Promise<void> {
    const items = await this.#held.list().catch(() => undefined);
    if (items !== undefined) this.heldBytes = bytesHeld(items);
  }
}

/** A work folder has the layout of a data directory. */
function withWorkFolders(own: HeldData, workFolders: WorkFolders): HeldData {
  return {
    list: async (idleSecondsMin) => {
      const places = [own, ...(await workFolders.list()).map(({ path }) => openHeldData(path))];
      return (await Promise.all(places.map((place) => place.list(idleSecondsMin)))).flat();
    },
    free: async (item) => {
      const folder = (await workFolders.list()).find(({ path }) =>
        item.path.startsWith(path + sep),
      );
      await (folder ? openHeldData(folder.path) : own).free(item);
    },
  };
}
