/**
 * Lets this machine work as a guest for an untrusted coordinator, within what its user has agreed to.
 *
 *   ask ──▶ shown to the user ──▶ agreed ──▶ leases of that repository and commit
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
import { isAgreedInAdvance, type Limits } from '../../../proto/requests/limit-options.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { attestedBytes, signedSums } from '../../core/plan/attestation.ts';
import type { DurableFiles, Links, Method, Methods, Work } from '../../ports/index.ts';
import { Deferred } from '../../util/deferred.ts';
import { Mutex } from '../../util/mutex.ts';
import { Watchers } from '../../util/watchers.ts';
import type { OpenOrigin } from '../proof/origin-pieces.ts';
import { delegateLinks } from '../shared/delegate-links.ts';

interface GuestWorkerParts {
  readonly limits: () => Pick<Limits, 'agreed' | 'credit' | 'dailyDownloadBytes'>;
  /** Counts a download under a standing agreement. @returns false if it exceeds the limit of the day */
  readonly spendDownload: (bytes: number) => boolean;
  readonly isGuest: () => boolean;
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
  /** To be notified when the standing agreements have changed. */
  readonly agreements = new Watchers();
  readonly #parts: GuestWorkerParts;
  /** By repository and commit: the bytes that were shown. */
  readonly #agreed: Map<string, number>;
  /** The same: the bytes that were downloaded since the agreement, or since this process began. */
  readonly #fetched = new Map<string, number>();
  readonly #asked = new Set<Ask>();
  readonly #writing = new Mutex();

  private constructor(parts: GuestWorkerParts, agreed: Map<string, number>) {
    this.#parts = parts;
    this.#agreed = agreed;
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
    return { asked: open.map(({ origin, bytes }) => ({ ...origin, bytes })) };
  }

  /** Agrees to exactly what was shown. */
  async agree(asked: AskedView): Promise<void> {
    this.#agreed.set(keyOf(asked), asked.bytes);
    this.#fetched.delete(keyOf(asked));
    await this.#keepAgreed();
    this.agreements.notify();
  }

  #keepAgreed(): Promise<void> {
    const lines = (): string => [...this.#agreed].map(([key, n]) => `${n} ${key}\n`).join('');
    return this.#writing.run(() =>
      this.#parts.files.write(FILE, new TextEncoder().encode(lines())),
    );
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

  /** A guest receives no addresses, forwards no gossip, and exchanges neither weights nor outputs. */
  links(links: Links): Links {
    const { isGuest } = this.#parts;
    return {
      ...delegateLinks(links),
      meet: (peer, addresses) => isGuest() || links.meet(peer, addresses),
      hint: (message) => isGuest() || links.hint(message),
      pull: async (sources, blob, into, options) => {
        // These would bypass the download that its user has agreed to.
        if (isGuest() && blob.kind === 'source')
          throw new Error('a guest takes weights only from the hub');
        await links.pull(sources, blob, into, options);
      },
      serve: (provider) =>
        links.serve({
          ...provider,
          read: async (to, blob, ...part) =>
            isGuest() && blob.kind === 'output' ? undefined : provider.read(to, blob, ...part),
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
          if (isGuest()) await this.download(origin, into.length);
          await reader.read(file, offset, into, stop);
        },
      };
    };
  }

  /**
   * Counts a download. An agreement to one commit ends with the bytes that were shown, so the next ask is shown again.
   * @throws if its user has not agreed to this many more bytes
   */
  async download(origin: SourceOrigin, bytes: number): Promise<void> {
    const key = keyOf(origin);
    if (!this.#agreed.has(key) && isAgreedInAdvance(this.#parts.limits(), origin.repository)) {
      if (this.#parts.spendDownload(bytes)) return;
      throw new Error('that is more than its user has agreed to for one day');
    }
    const fetched = (this.#fetched.get(key) ?? 0) + bytes;
    if (fetched > (this.#agreed.get(key) ?? 0)) {
      if (this.#agreed.delete(key)) await this.#keepAgreed();
      throw new Error('that is more than its user has agreed to');
    }
    this.#fetched.set(key, fetched);
  }

  /** A standing agreement does not cover a model that is larger than the limit of a day. */
  #isAgreed({ origin, bytes }: Ask): boolean {
    const limits = this.#parts.limits();
    if (bytes <= (this.#agreed.get(keyOf(origin)) ?? -1)) return true;
    return (
      isAgreedInAdvance(limits, origin.repository) &&
      bytes <= (limits.dailyDownloadBytes ?? Number.POSITIVE_INFINITY)
    );
  }

  /** Answers when the user has agreed. */
  async #answer(work: Work<Ask>): Promise<void> {
    const { request: ask } = work;
    this.#parts.checkHub(ask.origin);
    if (!this.#isAgreed(ask)) {
      const ready = new Deferred<void>(work.signal);
      const stopWatching = this.agreements.add(() => this.#isAgreed(ask) && ready.resolve());
      this.#asked.add(ask);
      work.part({ kind: 'ask' });
      await ready.promise.finally(() => {
        this.#asked.delete(ask);
        stopWatching();
      });
    }
    await work.answer({ kind: 'ask', credit: this.#parts.limits().credit });
  }

  async #work<Asked extends Lease | StageLease | Assign>(method: Method<Asked>, work: Work<Asked>) {
    const { sha256, sign } = this.#parts;
    const request: Lease | StageLease | Assign = work.request;
    const { origin } = request;
    if (origin === undefined || !this.#isAgreed({ kind: 'ask', origin, bytes: 0 })) {
      throw new Error('its user has not agreed to this model');
    }
    // Each may take a gigabyte beyond the offered memory, and no honest coordinator sends one.
    if (request.kind === 'lease' && request.tasks.some(({ moments }) => moments))
      throw new Error('a guest takes no Gram matrices');
    const answer: Work<Asked>['answer'] = (result) => {
      if (request.kind !== 'stage' || !('sums' in result)) return work.answer(result);
      const signature = sign(attestedBytes(signedSums(sha256, request, result.sums)));
      return work.answer({ ...result, signature });
    };
    // Nobody follows the steps of a guest's lease.
    const part = request.kind === 'assign' ? work.part : () => undefined;
    await method.run({ ...work, answer, part });
  }
}
