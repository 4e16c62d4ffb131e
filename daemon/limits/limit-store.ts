/** Keeps a machine's limits and pauses in its data directory (proto/formats/limits-file.ts). */

import { UPGRADE } from '../../proto/build.ts';
import { exitCodes, FaultError, type FaultKind, reasonOf } from '../../proto/fault.ts';
import {
  anyLimitsFile,
  LIMITS_FILE,
  LIMITS_FILE_VERSION,
  type LimitsFile,
} from '../../proto/formats/limits-file.ts';
import {
  changeLimits,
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
    hint: 'delete this file in the data directory, and set them again: quantd limits --help',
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
  #writtenDownloadBytes = 0;

  private constructor(files: Files, stored: LimitsFile) {
    this.#files = files;
    this.#stored = stored;
    this.#limits = parseLimits(stored.options);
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

  get limits(): Limits {
    return this.#limits;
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
