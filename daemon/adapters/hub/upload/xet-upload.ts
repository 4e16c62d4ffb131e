/**
 * Uploads a file whose tensors the hub has already, as an edit of that file, with the hub's own Xet client.
 *
 *   the earlier form (earlier-form.ts) + the new header ──▶ the chunks that differ ──▶ the storage (xet-service.ts)
 *
 * The library uploads only as part of a commit. It is stopped before that, since a release is one commit (commit.ts).
 */

import { FaultError, reasonOf } from '../../../../proto/fault.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import type { SentFile, StageOptions } from '../../../ports/index.ts';
import type { Read } from '../connection/disk-blob.ts';
import { orAborted } from '../hub-body.ts';
import { hubFaults } from '../hub-faults.ts';
import type { HubTransport } from '../hub-transport.ts';
import { EarlierForm } from './earlier-form.ts';
import { KnownChunks } from './known-chunks.ts';
import { findXetTokenUrl, throughEndpoint } from './lfs-batch.ts';
import { XetService } from './xet-service.ts';

interface XetContext extends StageOptions {
  readonly transport: HubTransport;
  /** The commit or branch that has the earlier form. */
  readonly parent: string;
}

/**
 * @returns false if the file is left to LFS: the storage has it already, the hub does not offer Xet for it, or Xet has failed
 * @throws FaultError otherBytes, a fault of the hub, or an error of reading
 */
export async function uploadAsEdit(file: SentFile, context: XetContext): Promise<boolean> {
  const tokenUrl = await findXetTokenUrl(context.transport, file, context.signal);
  return tokenUrl !== undefined && (await new XetEdit(file, tokenUrl, context).send());
}

class XetEdit {
  readonly #file: SentFile;
  readonly #context: XetContext;
  readonly #service: XetService;
  /** Ends the attempt at its first error, which the library may swallow or turn into a text. */
  readonly #failed = new AbortController();
  readonly #signal: AbortSignal;
  /** Set if the file itself is at fault, so that LFS would fail too. */
  #isUnusable = false;
  #sent = 0;
  #skipped = 0;

  constructor(file: SentFile, tokenUrl: string, context: XetContext) {
    this.#file = file;
    this.#context = context;
    this.#signal = AbortSignal.any([context.signal, this.#failed.signal]);
    this.#service = new XetService(tokenUrl, { ...context, signal: this.#signal });
  }

  async send(): Promise<boolean> {
    const { transport, notify, signal } = this.#context;
    const { file, bytes } = this.#file;
    try {
      return await orAborted(this.#edit(), this.#signal);
    } catch (error) {
      this.#failed.abort(error);
      signal.throwIfAborted();
      if (this.#isUnusable) throw error;
      this.#show(0, 0);
      const reason = (error instanceof FaultError && error.detail.why) || reasonOf(error);
      // The library quotes signed addresses.
      const why = transport.mask(reason).replace(/\?\S+/g, '').slice(0, 300);
      notify(`Xet has failed for ${file} (${why}), so all its ${sizeText(bytes)} go through LFS`);
      return false;
    }
  }

  async #edit(): Promise<boolean> {
    const { transport, parent } = this.#context;
    const { file: path, bytes } = this.#file;
    const earlier = await EarlierForm.open(
      { ...this.#file, read: this.#read },
      { transport, parent, signal: this.#signal, onChecked: this.#skip },
    );
    if (earlier === undefined) return false;
    const { commitIter } = await import('@huggingface/hub');
    const known = new KnownChunks(earlier.content);
    const steps = commitIter({
      repo: { type: 'model', name: transport.repository },
      hubUrl: transport.hubUrl,
      title: '',
      operations: [await earlier.describeEdit(path)],
      abortSignal: this.#signal,
      fetch: (url, init) => this.#orFail(this.#answer(String(url), init ?? {}, earlier, known)),
    });
    for await (const step of steps) {
      if (step.event === 'phase' && step.phase === 'committing') break;
    }
    this.#show(this.#sent, bytes - this.#sent);
    return true;
  }

  /** Answers a request of the library, which names a token only to the Xet service. */
  async #answer(url: string, init: RequestInit, earlier: EarlierForm, known: KnownChunks) {
    const { transport } = this.#context;
    const { authorization, ...headers } = Object.fromEntries(new Headers(init.headers));
    const request = { method: init.method, headers, body: init.body, signal: this.#signal };
    if (url.endsWith('/info/lfs/objects/batch')) this.#checkDigests(String(init.body), earlier);
    if (authorization === undefined)
      return await transport.sendWhole(throughEndpoint(url, transport.hubUrl), request);
    if (url.includes('/v1/chunks/')) return new Response(await known.toShard());
    const response = await this.#service.ask(
      url,
      { ...request, file: this.#file.file },
      authorization,
    );
    if (init.body instanceof Uint8Array) this.#show(this.#sent + init.body.length, this.#skipped);
    await known.learn(url, response);
    return response;
  }

  /** The library has read all tensors, and names the digest that it has computed, before it sends any byte. */
  #checkDigests(batchRequest: string, earlier: EarlierForm): void {
    const { file, sha256 } = this.#file;
    if (!batchRequest.includes(sha256)) {
      this.#isUnusable = true;
      const why = `with its new header it does not have the lockfile's SHA-256, ${sha256}`;
      throw new FaultError(hubFaults.otherBytes, { file, why });
    }
    earlier.checkTensors();
  }

  readonly #read: Read = async (offset, into) => {
    this.#signal.throwIfAborted();
    const reading = this.#file.read(offset, into, this.#signal).catch((error: unknown) => {
      this.#isUnusable ||= !this.#signal.aborted;
      throw error;
    });
    await this.#orFail(reading);
  };

  #orFail<Result>(work: Promise<Result>): Promise<Result> {
    work.catch((error: unknown) => this.#failed.abort(error));
    return work;
  }

  readonly #skip = (bytes: number): void => {
    if (!this.#signal.aborted) this.#show(this.#sent, this.#skipped + bytes);
  };

  /** Reports new totals, which together never exceed the file. */
  #show(sent: number, skippedMax: number): void {
    const skipped = Math.min(skippedMax, this.#file.bytes - sent);
    this.#context.onSkipped(skipped - this.#skipped);
    this.#context.onBytes(sent - this.#sent);
    [this.#sent, this.#skipped] = [sent, skipped];
  }
}
