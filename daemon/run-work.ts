/**
 * Gives one run the ports that store its downloads and sums: in the data directory, or in a work folder beside its outputs.
 *
 *   roles/runs/disk-space.ts throws MoveWork ──▶ RunWork.move ──▶ the run starts again with other ports
 */

import { existsSync } from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import type { Report } from '../proto/events/events.ts';
import { exitCodes, FaultError } from '../proto/fault.ts';
import { isTrial, placeOf } from '../proto/formats/run-record.ts';
import { freeSpaceOn, remedies } from '../proto/remedy.ts';
import type { RunRequest } from '../proto/requests/requests.ts';
import { systemFault, systemFaults } from '../proto/system-faults.ts';
import { openDurableFolders } from './adapters/disk/durable-files.ts';
import { DiskFragmentStore } from './adapters/disk/fragment-store.ts';
import { diskFaults } from './adapters/disk/output-faults.ts';
import { outputFreeSpace } from './adapters/disk/output-files.ts';
import { withWeights } from './adapters/disk/weights-file.ts';
import type { WorkFolder, WorkFolders } from './adapters/disk/work-folders.ts';
import { isDownloadFull, trimSourceCache } from './adapters/hub/source-cache.ts';
import { type MapFile, pageOutTo } from './adapters/native/page-out.ts';
import type { DurableFolders } from './ports/index.ts';
import { DiskTooSmall, type MoveWork } from './roles/runs/disk-space.ts';
import { outputFaults } from './roles/shared/faults.ts';
import type { StartPorts } from './roles/start-run.ts';

export interface WorkParts {
  readonly ports: Pick<StartPorts, 'dataDirectory' | 'measurements'>;
  readonly workFolders: WorkFolders;
  readonly mapFile: MapFile;
}

const outOf = (request: RunRequest): string | undefined =>
  'out' in request ? request.out : undefined;

const keyOf = (request: RunRequest): string => JSON.stringify([placeOf(request), outOf(request)]);

export class RunWork {
  readonly #parts: WorkParts;
  readonly #request: RunRequest;
  readonly #release: () => void;
  #folder: WorkFolder | undefined;

  private constructor(
    parts: WorkParts,
    request: RunRequest,
    { folder, release }: Awaited<ReturnType<WorkFolders['use']>>,
  ) {
    this.#parts = parts;
    this.#request = request;
    this.#folder = folder;
    this.#release = release;
  }

  /** A resumed run finds the folder that it has begun in. */
  static async open(parts: WorkParts, request: RunRequest): Promise<RunWork> {
    return new RunWork(parts, request, await parts.workFolders.use(keyOf(request)));
  }

  /** The folder of all downloads. */
  get downloads(): string {
    const { dataDirectory } = this.#parts.ports;
    return join(this.#folder?.hasDownloads ? this.#folder.path : dataDirectory, 'hub');
  }

  /** It follows a move, since the undo log wraps it only once. */
  get measurements(): DurableFolders {
    const current = (): DurableFolders =>
      this.#folder
        ? openDurableFolders(join(this.#folder.path, 'measurements'))
        : this.#parts.ports.measurements;
    return {
      open: (id) => current().open(id),
      list: () => current().list(),
      readInto: (...wanted) => current().readInto(...wanted),
      path: (id, name) => current().path(id, name),
    };
  }

  /** The ports for one start of the run. */
  async place(ports: StartPorts): Promise<StartPorts> {
    if (this.#folder === undefined) return { ...ports, movedWork: 'nothing' };
    const { path, hasDownloads } = this.#folder;
    const { downloads } = this;
    return {
      ...ports,
      movedWork: hasDownloads ? 'all' : 'sums',
      dataDirectory: path,
      openSource: (source, options) => ports.openSource(source, { ...options, downloads }),
      // Opening a store tidies it, which a plan must not do beside the run.
      store: isTrial(this.#request)
        ? ports.store
        : await DiskFragmentStore.open(join(path, 'leaves'), Number.POSITIVE_INFINITY),
      pageOut: pageOutTo(path, this.#parts.mapFile),
      withWeights: (bytes, use) => withWeights(path, bytes, use),
    };
  }

  async move({ parent, hasDownloads, message }: MoveWork, report: Report): Promise<void> {
    const { workFolders } = this.#parts;
    const { folder, isPrivate } = await workFolders.add(keyOf(this.#request), parent, hasDownloads);
    this.#folder = folder;
    report({ type: 'notice', text: `${message}, in ${folder.path}` });
    if (isPrivate) return;
    const text = `other users of this machine can read ${folder.path}, since its drive has no permissions`;
    report({ type: 'notice', text });
  }

  /** Names the drive that is full, or the output folder that was deleted with the work folder in it. Other errors pass unchanged. */
  async explain(error: unknown): Promise<unknown> {
    const fault = error instanceof FaultError ? error : systemFault(error);
    const path = this.#folder?.path;
    if (fault?.kind.exit === exitCodes.environment && path !== undefined && !existsSync(path))
      return new FaultError(diskFaults.deleted, { file: dirname(path) }, { cause: error });
    if (fault === undefined || !lacksDrive(fault)) return error;
    const places = isDownloadFull(fault) ? [this.downloads] : this.#listPlaces(fault);
    const spaces = await Promise.all(places.map((place) => outputFreeSpace(place, [])));
    const [fullest] = spaces
      .filter((space) => space !== undefined)
      .sort((one, other) => one.freeBytes - other.freeBytes);
    if (fullest === undefined) return error;
    const { why, hint, remedies: earlier = [] } = fault.toMessage();
    const detail = {
      ...fault.detail,
      why: [`on the drive ${fullest.drive}`, why].filter(Boolean).join(', '),
      hint,
      remedies: earlier.map((one) =>
        one === remedies.freeSpace ? freeSpaceOn(fullest.drive) : one,
      ),
    };
    return new FaultError(fault.kind, detail, { cause: error });
  }

  /** The system names no path if a write fails. */
  #listPlaces({ detail: { file } }: FaultError): string[] {
    if (file !== undefined && isAbsolute(file)) return [file];
    const places = [outOf(this.#request), this.#folder?.path, this.#parts.ports.dataDirectory];
    return places.filter((place) => place !== undefined);
  }

  /** A finished run leaves no hidden copy of its source beside the outputs, unless it was asked to keep one. */
  async close(isDone: boolean): Promise<void> {
    this.#release();
    if (this.#folder === undefined || isTrial(this.#request)) return;
    if (isDone) await trimSourceCache(join(this.#folder.path, 'hub'), 0).catch(() => false);
    await this.#parts.workFolders.removeEmpty();
  }
}

/** Whether the fault is about space on this machine, and was found by code that knows no drives. */
function lacksDrive(fault: FaultError): boolean {
  if (fault.kind !== outputFaults.notEnoughDisk)
    return fault.kind === systemFaults.diskFull || isDownloadFull(fault);
  return !(fault instanceof DiskTooSmall) && isAbsolute(fault.detail.file ?? '');
}
