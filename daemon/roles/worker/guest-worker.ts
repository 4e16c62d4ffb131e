/**
 * Lets this machine work as a guest for an untrusted coordinator, within what its user has agreed to.
 *
 *   ask ──▶ shown to the user ──▶ agreed ──▶ leases of that repository and commit, within the limits
 *
 * It wraps the methods, the links and the hub of worker.ts, and leaves them as they are while this machine is
 * not a guest.
 */

import type {
  Ask,
  Assign,
  Lease,
  SourceOrigin,
  StageLease,
} from '../../../proto/peer/peer-messages.ts';
import type { AskedView, VisitView } from '../../../proto/reports/guests.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { attestedBytes, signedSums } from '../../core/plan/attestation.ts';
import type { Clock, DurableFiles, Links, Method, Methods, Work } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Mutex } from '../../util/mutex.ts';
import type { OpenOrigin } from '../proof/origin-pieces.ts';

/** The settings chosen by a guest's user. */
export interface GuestOptions {
  /** Repositories that are approved without asking. */
  readonly agreed: readonly string[];
  readonly credit?: string | undefined;
  /** Bytes a second. */
  readonly upload?: number | undefined;
  readonly download?: number | undefined;
}

interface GuestWorkerParts {
  readonly options: GuestOptions;
  readonly isGuest: () => boolean;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly sign: (message: Uint8Array) => Uint8Array;
  /** Keeps the agreements. */
  readonly files: Pick<DurableFiles, 'read' | 'write'>;
  /** @throws FaultError if this machine does not download from that hub */
  readonly checkHub: (origin: SourceOrigin) => void;
}

const FILE = 'agreed';
// A coordinator has few runs at a time, and a person reads each question.
const ASKS_MAX = 4;

const keyOf = ({ hubUrl, repository, commit }: SourceOrigin): string =>
  `${hubUrl}/${repository}@${commit}`;

export class GuestWorker {
  readonly #parts: GuestWorkerParts;
  /** By repository and commit: the bytes that were shown. */
  readonly #agreed: Map<string, number>;
  /** The same: the bytes that were downloaded since the agreement, or since this process began. */
  readonly #fetched = new Map<string, number>();
  readonly #asked = new Set<Ask>();
  /** Called when an agreement comes, or a pause starts or ends. */
  readonly #watchers = new Set<() => void>();
  readonly #writing = new Mutex();
  readonly #up: Pace;
  readonly #down: Pace;
  #pause: string | undefined;

  private constructor(parts: GuestWorkerParts, agreed: Map<string, number>) {
    this.#parts = parts;
    this.#agreed = agreed;
    this.#up = new Pace(parts.clock, parts.options.upload);
    this.#down = new Pace(parts.clock, parts.options.download);
  }

  static async open(parts: GuestWorkerParts): Promise<GuestWorker> {
    const text = new TextDecoder().decode(await parts.files.read(FILE));
    const lines = [...text.matchAll(/^(\d+) (\S+)$/gm)];
    return new GuestWorker(
      parts,
      new Map(lines.map(([, bytes, key = '']) => [key, Number(bytes)])),
    );
  }

  get isGuest(): boolean {
    return this.#parts.isGuest();
  }

  get view(): VisitView {
    const open = [...this.#asked].filter((ask) => !this.#isAgreed(ask));
    return { asked: open.map(({ origin, bytes }) => ({ ...origin, bytes })), pause: this.#pause };
  }

  /** Agrees to exactly what was shown. */
  async agree(asked: AskedView): Promise<void> {
    this.#agreed.set(keyOf(asked), asked.bytes);
    this.#fetched.delete(keyOf(asked));
    await this.#keepAgreed();
    for (const look of this.#watchers) look();
  }

  #keepAgreed(): Promise<void> {
    const lines = (): string => [...this.#agreed].map(([key, n]) => `${n} ${key}\n`).join('');
    return this.#writing.run(() =>
      this.#parts.files.write(FILE, new TextEncoder().encode(lines())),
    );
  }

  /** @param why undefined ends the pause */
  pause(why: string | undefined): void {
    this.#pause = why;
    for (const look of this.#watchers) look();
  }

  /** A guest has only these methods; in particular it holds no outputs. */
  methods(all: Methods): Methods {
    const { run, lease, stage, assign, unassign } = all;
    const own: Methods = {
      ask: { most: ASKS_MAX, run: (work) => this.#answer(work) },
      run,
      lease: lease && { ...lease, run: (work) => this.#work(lease, work) },
      stage: stage && { ...stage, run: (work) => this.#work(stage, work) },
      assign: assign && { ...assign, run: (work) => this.#work(assign, work) },
      unassign,
    };
    const get = (_: Methods, kind: keyof Methods) => (this.#parts.isGuest() ? own : all)[kind];
    return new Proxy(all, { get });
  }

  /** Applies the bandwidth limits; a guest receives no addresses and forwards no gossip. */
  links(links: Links): Links {
    const { isGuest } = this.#parts;
    return {
      self: links.self,
      peers: () => links.peers(),
      listen: (listener) => links.listen(listener),
      send: (to, message) => links.send(to, message),
      addressesOf: (peer) => links.addressesOf(peer),
      meet: (peer, addresses) => isGuest() || links.meet(peer, addresses),
      hint: (message) => isGuest() || links.hint(message),
      pull: async (sources, blob, into, options) => {
        // These would bypass the download that its user has agreed to.
        if (isGuest() && blob.kind === 'source')
          throw new Error('a guest takes weights only from the hub');
        if (isGuest()) await this.#down.pass(blob.bytes, options?.signal);
        await links.pull(sources, blob, into, options);
      },
      serve: (provider) =>
        links.serve({
          ...provider,
          read: async (to, blob, ...part) => {
            if (isGuest() && blob.kind === 'output') return undefined;
            const bytes = await provider.read(to, blob, ...part);
            if (isGuest() && bytes !== undefined) await this.#up.pass(bytes.length);
            return bytes;
          },
        }),
    };
  }

  /** @param withoutToken opens a repository anonymously */
  origin(withToken: OpenOrigin, withoutToken: OpenOrigin): OpenOrigin {
    return async (origin, signal) => {
      const { isGuest } = this.#parts;
      const wasGuest = isGuest();
      const reader = await (wasGuest ? withoutToken : withToken)(origin, signal);
      return {
        read: async (file, offset, into, stop) => {
          // A daemon may have been a member of another cluster before.
          if (isGuest() && !wasGuest) throw new Error('it must restart quantd join');
          if (isGuest()) await this.download(origin, into.length, stop);
          await reader.read(file, offset, into, stop);
        },
      };
    };
  }

  /**
   * Resolves when this many more bytes may be downloaded. An agreement ends with the bytes that were shown, so the
   * next ask is shown again.
   */
  async download(origin: SourceOrigin, bytes: number, signal?: AbortSignal): Promise<void> {
    if (this.#pause !== undefined) throw new Error(`it is paused ${this.#pause}`);
    const key = keyOf(origin);
    const fetched = (this.#fetched.get(key) ?? 0) + bytes;
    if (fetched > (this.#agreed.get(key) ?? 0)) {
      if (this.#agreed.delete(key)) await this.#keepAgreed();
      throw new Error('that is more than its user has agreed to');
    }
    this.#fetched.set(key, fetched);
    await this.#down.pass(bytes, signal);
  }

  #isAgreed({ origin, bytes }: Ask): boolean {
    return bytes <= (this.#agreed.get(keyOf(origin)) ?? -1);
  }

  /** Answers when the user has agreed, and the machine is not paused. */
  async #answer(work: Work<Ask>): Promise<void> {
    const { options: requested, checkHub } = this.#parts;
    const { request: ask } = work;
    const { origin, bytes } = ask;
    checkHub(origin);
    if (requested.agreed.includes(origin.repository) && !this.#isAgreed(ask)) {
      await this.agree({ ...origin, bytes });
    }
    const ready = new Deferred<void>(work.signal);
    let wasPaused: boolean | undefined;
    const look = (): void => {
      const isPaused = this.#pause !== undefined;
      if (this.#isAgreed(ask) && !isPaused) ready.resolve();
      else if (isPaused !== wasPaused) work.part({ kind: 'ask', isPaused });
      wasPaused = isPaused;
    };
    this.#asked.add(ask);
    this.#watchers.add(look);
    look();
    await ready.promise.finally(() => {
      this.#asked.delete(ask);
      this.#watchers.delete(look);
    });
    const { credit, upload, download } = requested;
    await work.answer({ kind: 'ask', credit, upload, download });
  }

  /** A pause ends the work with a refusal, unless its result is there. */
  async #work<Asked extends Lease | StageLease | Assign>(method: Method<Asked>, work: Work<Asked>) {
    const { sha256, sign } = this.#parts;
    const request: Lease | StageLease | Assign = work.request;
    if (request.origin === undefined || !this.#agreed.has(keyOf(request.origin))) {
      throw new Error('its user has not agreed to this model');
    }
    // Each may take a gigabyte beyond the offered memory, and no honest coordinator sends one.
    if (request.kind === 'lease' && request.tasks.some(({ moments }) => moments))
      throw new Error('a guest takes no Gram matrices');
    if (this.#pause !== undefined) throw new Error(`it is paused ${this.#pause}`);
    const paused = new Deferred<void>();
    const look = (): void => {
      if (this.#pause !== undefined) paused.reject(new Error(`it is paused ${this.#pause}`));
    };
    this.#watchers.add(look);
    const answer: Work<Asked>['answer'] = (result) => {
      this.#watchers.delete(look);
      if (request.kind !== 'stage' || !('sums' in result)) return work.answer(result);
      const signature = sign(attestedBytes(signedSums(sha256, request, result.sums)));
      return work.answer({ ...result, signature });
    };
    // Nobody follows the steps of a guest's lease.
    const part = request.kind === 'assign' ? work.part : () => undefined;
    const ran = method.run({ ...work, answer, part });
    await Promise.race([ran, paused.promise]).finally(() => this.#watchers.delete(look));
  }
}

/** Rate limiter: each part waits until those before it would have been sent. */
class Pace {
  readonly #clock: Clock;
  readonly #bytesPerSecond: number | undefined;
  #freeMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, bytesPerSecond: number | undefined) {
    this.#clock = clock;
    this.#bytesPerSecond = bytesPerSecond;
  }

  async pass(bytes: number, signal?: AbortSignal): Promise<void> {
    if (this.#bytesPerSecond === undefined) return;
    const nowMs = this.#clock.now();
    const waitMs = Math.max(0, this.#freeMs - nowMs);
    this.#freeMs = nowMs + waitMs + (1000 * bytes) / this.#bytesPerSecond;
    const passed = new Deferred<void>(signal);
    await passed.promise.finally(this.#clock.after(waitMs, passed.resolve));
  }
}
