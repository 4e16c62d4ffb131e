/** Keeps a machine's limits and pauses in its data directory (proto/formats/limits-file.ts). */

import { UPGRADE } from '../../proto/build.ts';
import { exitCodes, FaultError, type FaultKind, reasonOf } from '../../proto/fault.ts';
import {
  anyLimitsFile,
  LIMITS_FILE,
  LIMITS_FILE_VERSION,
  type LimitsFile,
} from '../../proto/formats/limits-file.ts';
import { inTerminal } from '../../proto/remedy.ts';
import {
  CLUSTER_NAMES,
  type ClusterOptions,
  changeLimits,
  DEFAULT_VALUE,
  type LimitOptions,
  type Limits,
  parseLimits,
} from '../../proto/requests/limit-options.ts';
import type { DurableFiles } from '../ports/index.ts';
import { Mutex } from '../util/mutex.ts';
import { Watchers } from '../util/watchers.ts';

const limitFaults = {
  unreadable: {
    code: 'QD-6120',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'the stored limits of this machine cannot be read',
    remedies: [
      inTerminal(
        'delete this file in the data directory, and set them again: quantd limits --help',
      ),
    ],
  },
} as const satisfies Record<string, FaultKind>;

type Files = Pick<DurableFiles, 'read' | 'write'>;

// A restart forgets at most this fraction of the day's downloads.
const DOWNLOAD_WRITES_PER_DAY = 100;
const NO_LIMITS: LimitsFile = { version: LIMITS_FILE_VERSION, options: {}, pauses: [] };

export class LimitStore {
  readonly changes = new Watchers();
  /** Notified whenever the owner gives `--gpu`, also with the value that it has. */
  readonly gpuRequests = new Watchers();
  readonly #files: Files;
  readonly #writing = new Mutex();
  #stored: LimitsFile;
  #limits: Limits;
  #clusterLimits: Limits;
  #writtenDownloadBytes = 0;

  private constructor(files: Files, stored: LimitsFile) {
    this.#files = files;
    this.#stored = stored;
    this.#limits = parseLimits(stored.options);
    this.#clusterLimits = parseLimits(stored.cluster?.options ?? {});
  }

  /** @throws FaultError if the file is damaged, since the machine would otherwise work without its limits */
  static async open(files: Files): Promise<LimitStore> {
    const bytes = await files.read(LIMITS_FILE);
    if (bytes === undefined) return new LimitStore(files, NO_LIMITS);
    let json: { readonly version?: number } | null | undefined;
    try {
      json = JSON.parse(new TextDecoder().decode(bytes));
      return new LimitStore(files, anyLimitsFile.parse(json));
    } catch (error) {
      const isNewer = (json?.version ?? 0) > LIMITS_FILE_VERSION;
      const detail = isNewer
        ? { why: 'a newer quantd has written them', hint: UPGRADE }
        : { why: reasonOf(error).slice(0, 200) };
      throw new FaultError(limitFaults.unreadable, { file: LIMITS_FILE, ...detail });
    }
  }

  get stored(): LimitsFile {
    return this.#stored;
  }

  /** The owner's limits. */
  get limits(): Limits {
    return this.#limits;
  }

  /** The limits that coordinators have added. */
  get clusterLimits(): Limits {
    return this.#clusterLimits;
  }

  /** The speeds to other machines, which keep to both kinds of limits. */
  get clusterSpeeds(): Pick<Limits, 'upload' | 'download'> {
    const lower = (a?: number, b?: number) => (a && b ? Math.min(a, b) : (a ?? b));
    return {
      upload: lower(this.#limits.upload, this.#clusterLimits.upload),
      download: lower(this.#limits.download, this.#clusterLimits.download),
    };
  }

  /** @param by the coordinator's name */
  async changeForCluster(change: ClusterOptions, by: string): Promise<void> {
    const options = changeLimits(this.#stored.cluster?.options ?? {}, change);
    const overtime = { ...this.#stored.overtime };
    if (change.hours !== undefined) delete overtime.cluster;
    const isEmpty = Object.keys(options).length === 0;
    await this.update({ cluster: isEmpty ? undefined : { by, options }, overtime });
  }

  /**
   * As `change`, but the owner has the last word: a limit that they name replaces the coordinator's too, and new
   * hours end `resume --for`.
   */
  async overrule(change: LimitOptions): Promise<void> {
    await this.change(change);
    const { cluster, overtime } = this.#stored;
    if (change.hours !== undefined && overtime) await this.update({ overtime: undefined });
    const named = CLUSTER_NAMES.filter((name) => change[name] && cluster?.options[name]);
    if (cluster === undefined || named.length === 0) return;
    const removed = Object.fromEntries(named.map((name) => [name, DEFAULT_VALUE]));
    await this.changeForCluster(removed, cluster.by);
  }

  /** @throws FaultError for an invalid value, and then changes nothing */
  async change(change: LimitOptions): Promise<void> {
    const options = changeLimits(this.#stored.options, change);
    if (change.gpu !== undefined) await this.#changeWithGpu(options);
    else if (JSON.stringify(options) !== JSON.stringify(this.#stored.options))
      await this.update({ options });
  }

  /** Only `--gpu on` or an index gives a card another chance after a mismatch; `default` does not. */
  async #changeWithGpu(options: LimitOptions): Promise<void> {
    const { gpu = 'off' } = parseLimits(options);
    const gpuMismatch = gpu === 'off' ? this.#stored.gpuMismatch : undefined;
    const written = this.update({ options, gpuMismatch });
    this.gpuRequests.notify();
    await written;
  }

  /** The change takes effect at once, also if the disk refuses it. */
  async update(change: Partial<LimitsFile>): Promise<void> {
    if (change.options !== undefined) this.#limits = parseLimits(change.options);
    if ('cluster' in change) this.#clusterLimits = parseLimits(change.cluster?.options ?? {});
    this.#stored = { ...this.#stored, ...change };
    this.changes.notify();
    await this.#write();
  }

  countDownload(downloaded: NonNullable<LimitsFile['downloaded']>): void {
    this.#stored = { ...this.#stored, downloaded };
    const step = (this.#limits.dailyDownloadBytes ?? 0) / DOWNLOAD_WRITES_PER_DAY;
    if (Math.abs(downloaded.bytes - this.#writtenDownloadBytes) < step) return;
    this.#writtenDownloadBytes = downloaded.bytes;
    this.#write().catch(() => undefined);
  }

  #write(): Promise<void> {
    return this.#writing.run(() =>
      this.#files.write(LIMITS_FILE, Buffer.from(`${JSON.stringify(this.#stored)}\n`)),
    );
  }
}
