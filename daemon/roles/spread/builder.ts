/**
 * Computes whole runs for coordinators, one at a time, with the ordinary engine and no other machine.
 *
 *   Assign ──▶ a run in a folder of the data directory ──▶ Delivery ──▶ its files are pulled ──▶ Unassign
 *
 * The folder outlives calls and daemons, so the same assignment resumes. Read next: make-delivery.ts.
 */

import type { Assignment } from '../../../proto/assignment.ts';
import type { EventOf, RunEvent } from '../../../proto/events/events.ts';
import type {
  Assign,
  AssignedBlob,
  AssignProgress,
  AssignResult,
  PeerId,
  RunId,
  SourceOrigin,
} from '../../../proto/peer/peer-messages.ts';
import type { HelpView } from '../../../proto/reports/status.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { cleanName } from '../../core/membership/names.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import {
  assignmentId,
  encodeJson,
  hashResult,
  readAssignment,
  requestOf,
  signedDelivery,
} from '../../core/spread/assignment.ts';
import type {
  BlobProvider,
  ConnectedPeer,
  DurableFolders,
  Links,
  Methods,
  Work,
} from '../../ports/index.ts';
import { KeyedMutex } from '../../util/keyed-mutex.ts';
import { Mutex } from '../../util/mutex.ts';
import type { Attempt, GpuGuard } from '../gpu/gpu-guard.ts';
import { readBytes } from '../inputs/read-file.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { onCpuOnly } from '../shared/cpu-only.ts';
import { pullChecked } from '../shared/retry.ts';
import { makeDelivery } from './make-delivery.ts';

export interface BuilderPorts extends ReleasePorts {
  readonly assignments: Pick<DurableFolders, 'open' | 'path'> & {
    /** Until the returned function is called, `quantd clean` leaves the folder alone. */
    readonly pin: (id: string) => () => void;
    /** The folders that no run has pinned, the one that changed last first. */
    readonly listIdle: () => Promise<readonly string[]>;
  };
}

/** How one assignment reaches its inputs. */
export interface Access {
  readonly hub: HubAccess | undefined;
  /** In place of the machine's own. */
  readonly ports: Partial<Pick<ReleasePorts, 'openSource' | 'freeSpaceOf'>>;
}

interface Order extends Access {
  readonly caller: PeerId;
  readonly assign: Assign;
  readonly readText: (text: Assignment['texts'][number]) => Promise<Uint8Array>;
  readonly onProgress: (progress: AssignProgress) => void;
  readonly signal: AbortSignal;
}

export interface Calls {
  readonly links: Pick<Links, 'pull'>;
  /** @throws if this machine does not take that run now */
  readonly accessTo: (origin: SourceOrigin, assignment: Assignment) => Promise<Access>;
}

type UnsignedResult = Omit<AssignResult, 'signature'>;

/** What a finished assignment has on the disk. */
interface Finished {
  readonly result: UnsignedResult;
  /** The path of each file that may be pulled, by its SHA-256. */
  readonly files: Readonly<Record<string, string>>;
}

const FINISHED_FILE = 'finished';
const DELIVERY_FILE = 'delivery';
// A run that was stopped takes a moment to end, while the next one waits.
const CALLS_MAX = 4;
// Other runs whose files stay on the disk. A finished one may still be waiting to be collected.
const UNFINISHED_MAX = 2;
const FINISHED_MAX = 16;
const PROGRESS_MS = 1000;

/** The machine may take the run later. */
export class Busy extends Error {}

export class Builder {
  readonly #ports: BuilderPorts;
  readonly #gpuGuard: GpuGuard;
  readonly #computing = new Mutex();
  readonly #folders = new KeyedMutex();
  #current: Pick<Order, 'caller' | 'assign' | 'signal'> | undefined;

  constructor(ports: BuilderPorts, gpuGuard: GpuGuard) {
    this.#ports = ports;
    this.#gpuGuard = gpuGuard;
  }

  /** The run that it computes for one of these coordinators. */
  helps(peers: readonly ConnectedPeer[]): HelpView[] {
    const { caller, assign } = this.#current ?? {};
    return peers
      .filter(({ peer }) => peer === caller)
      .map(({ hello }) => ({
        ...{ machine: cleanName(hello.name), steps: 0, sourceBytes: 0, outputs: 0 },
        repository: assign?.origin.repository,
      }));
  }

  methods(calls: Calls): Methods {
    return {
      assign: {
        most: CALLS_MAX,
        name: (assign) => assignmentId(assign, this.#ports.sha256),
        run: (work) => this.#answer(work, calls),
      },
      unassign: {
        most: CALLS_MAX,
        run: async (work) => {
          await this.remove(work.caller, work.request.run);
          await work.answer({ kind: 'done' });
        },
      },
    };
  }

  /** Only the coordinator of an assignment can pull its files. */
  get provider(): BlobProvider {
    return {
      read: async ({ peer }, blob, offset, bytes) =>
        blob.kind === 'assigned' ? await this.read(peer, blob, offset, bytes) : undefined,
    };
  }

  async read(
    caller: PeerId,
    blob: AssignedBlob,
    offset: number,
    bytes: number,
  ): Promise<Uint8Array | undefined> {
    const path = (await this.#finished(this.#folderOf(caller, blob.run)))?.files[blob.fileDigest];
    const file = path && (await this.#ports.openFile(path).catch(() => undefined));
    if (!file) return undefined;
    try {
      if (blob.offset + blob.bytes > file.bytes) return undefined;
      return await readBytes(file, blob.offset + offset, bytes);
    } finally {
      await file.close();
    }
  }

  /** Waits until the assignment has stopped. */
  remove(caller: PeerId, run: RunId): Promise<void> {
    return this.#drop(this.#folderOf(caller, run));
  }

  /** Resolves at once if an earlier call has finished it. */
  async build(order: Order): Promise<AssignResult> {
    const { sha256, identity } = this.#ports;
    const run = assignmentId(order.assign, sha256);
    const result = await this.#findOrMake(this.#folderOf(order.caller, run), order);
    const signed = signedDelivery(run, hashResult(result, sha256), sha256);
    return { ...result, signature: (await identity()).sign(attestedBytes(signed)) };
  }

  async #findOrMake(id: string, order: Order): Promise<UnsignedResult> {
    await this.#gpuGuard.settle(order.signal);
    const finished = await this.#finished(id);
    if (finished !== undefined) return finished.result;
    order.signal.throwIfAborted();
    if (this.#current?.signal.aborted === false) throw new Busy('it computes another run');
    this.#current = order;
    const unpin = this.#ports.assignments.pin(id);
    try {
      return await this.#folders.take(id, () => this.#computing.run(() => this.#guard(id, order)));
    } finally {
      unpin();
      if (this.#current === order) this.#current = undefined;
    }
  }

  async #answer(work: Work<Assign>, { links, accessTo }: Calls): Promise<void> {
    const { caller, request: assign, signal } = work;
    const run = assignmentId(assign, this.#ports.sha256);
    const result = await this.build({
      ...(await accessTo(assign.origin, readAssignment(assign))),
      caller,
      assign,
      signal,
      readText: ({ bytes, sha256 }) => {
        const blob = { kind: 'assigned', run, bytes, fileDigest: sha256, offset: 0 } as const;
        const ports = { ...this.#ports, network: links };
        return pullChecked(ports, [caller], blob, Uint8Array.fromHex(sha256), signal);
      },
      onProgress: (progress) => work.part({ kind: 'assign', progress }),
    });
    await work.answer({ kind: 'assign', result });
  }

  /** Starts again if this machine's graphics card miscomputes. */
  #guard(id: string, order: Order): Promise<UnsignedResult> {
    const command = {
      id,
      kind: 'assignment',
      mayOverwrite: false,
      ports: order.assign.isCpuOnly ? onCpuOnly(this.#ports) : this.#ports,
      report: this.#reporter(order),
      drain: order.signal,
    } as const;
    return this.#gpuGuard.carry(command, (attempt) => this.#make(id, order, attempt));
  }

  async #make(
    id: string,
    order: Order,
    { ports: own, report, drain }: Attempt<BuilderPorts>,
  ): Promise<UnsignedResult> {
    const { assignments, clock, sha256 } = own;
    const { assign, hub } = order;
    drain.throwIfAborted();
    const startMs = clock.now();
    const assignment = readAssignment(assign);
    await this.#dropOldest();
    const folder = await assignments.open(id);
    for (const text of assignment.texts)
      await folder.write(text.sha256, await order.readText(text));
    const textPath = (digest: string): string => assignments.path(id, digest);
    const places = { origin: assign.origin, hub, out: assignments.path(id, 'out'), textPath };
    const request = requestOf(assignment, places);
    const names = new Map(request.calibration?.files.map(({ path, given }) => [path, given]));
    const ports: ReleasePorts = {
      ...own,
      ...order.ports,
      network: () => undefined,
      // Texts keep their names in the matrix, whatever their files are called here.
      splitPath: (path) => {
        const split = this.#ports.splitPath(path);
        return { ...split, file: names.get(path) ?? split.file };
      },
    };
    const made = await makeDelivery(request, { ports, report, drain });
    const bytes = encodeJson(made.delivery);
    const digest = sha256(bytes);
    await folder.write(DELIVERY_FILE, bytes);
    const result = {
      delivery: digest.toHex(),
      deliveryBytes: bytes.length,
      attestations: made.attestations.sha256,
      attestationsBytes: made.attestations.bytes,
      seconds: (clock.now() - startMs) / 1000,
    };
    const files = { ...made.files, [result.delivery]: assignments.path(id, DELIVERY_FILE) };
    await folder.write(FINISHED_FILE, encodeJson({ result, files }));
    return result;
  }

  /** A coordinator cannot tell a machine that is paused or offline that a run has been finished elsewhere. */
  async #dropOldest(): Promise<void> {
    const { assignments } = this.#ports;
    const unfinished = [];
    const finished = [];
    for (const id of await assignments.listIdle()) {
      if ((await this.#finished(id)) === undefined) unfinished.push(id);
      else finished.push(id);
    }
    for (const id of [...unfinished.slice(UNFINISHED_MAX), ...finished.slice(FINISHED_MAX)])
      await this.#drop(id);
  }

  #drop(id: string): Promise<void> {
    return this.#folders.take(id, async () => {
      await (await this.#ports.assignments.open(id)).drop();
      await this.#gpuGuard.forget(id);
    });
  }

  #reporter({ onProgress }: Order): (event: RunEvent) => void {
    const { clock } = this.#ports;
    let last: { readonly stage: EventOf<'progress'>['stage']; readonly ms: number } | undefined;
    return (event) => {
      if (event.type !== 'progress') return;
      const { stage, bytesDone: done, bytesTotal: total, bytesPerSecond: perSecond } = event;
      if (stage === last?.stage && clock.now() - last.ms < PROGRESS_MS) return;
      last = { stage, ms: clock.now() };
      onProgress({ stage, done: Math.round(done), total: Math.round(total), perSecond });
    };
  }

  async #finished(id: string): Promise<Finished | undefined> {
    const bytes = await (await this.#ports.assignments.open(id)).read(FINISHED_FILE);
    if (bytes === undefined) return undefined;
    return JSON.parse(new TextDecoder().decode(bytes)) as Finished;
  }

  #folderOf(caller: PeerId, run: RunId): string {
    return runId(this.#ports.sha256, [caller, run]);
  }
}
