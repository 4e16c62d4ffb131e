/**
 * Sends requests to the hub's Xet service, and gives up where LFS may still work.
 *
 * Each new attempt first asks the hub for a new token. That replaces one that has expired, and it waits out an outage
 * of the whole line, so that only failures of the service itself count.
 */

import * as z from 'zod';
import type { StageOptions } from '../../../ports/index.ts';
import { Silence } from '../connection/silence.ts';
import { Passing, StorageRefusal } from '../hub-replies.ts';
import type { HubRequest, HubTransport } from '../hub-transport.ts';
import { parseReply } from './lfs-batch.ts';

interface Context extends Pick<StageOptions, 'notify' | 'signal'> {
  readonly transport: HubTransport;
}

// The waits between these add up to about a minute.
const ATTEMPTS_MAX = 8;
// A refusal of a new token is meant.
const REFUSALS_MAX = 2;
// After the last byte was read, the socket still holds several MiB.
const SILENCE_MS_MAX = 5 * 60_000;
// The service says nothing while it checks every chunk of the file that a shard describes.
const SHARD_SILENCE_MS_MAX = 60 * 60_000;
const SHARD_NOTICE_MS = 60_000;

const tokenReply = z.object({ accessToken: z.string().regex(/^[\x21-\x7e]+$/) });

export class XetService {
  readonly #tokenUrl: string;
  readonly #context: Context;
  /** The library goes on with its own token for as long as that claims to be valid. */
  #renewed: string | undefined;

  constructor(tokenUrl: string, context: Context) {
    this.#tokenUrl = tokenUrl;
    this.#context = context;
  }

  /** @throws FaultError for everything but success */
  ask(url: string, request: HubRequest, authorization: string): Promise<Response> {
    const { transport, signal } = this.#context;
    let [attempts, refusals] = [0, 0];
    return transport.persist(async () => {
      if (attempts++ > 0) await this.#renew();
      try {
        const storageAuthorization = this.#renewed ?? authorization;
        return await this.#askOnce(url, { ...request, storageAuthorization });
      } catch (error) {
        if (error instanceof StorageRefusal) refusals++;
        const isLast = attempts >= ATTEMPTS_MAX || refusals >= REFUSALS_MAX;
        throw error instanceof Passing && isLast ? error.fault : error;
      }
    }, signal);
  }

  async #askOnce(url: string, request: HubRequest): Promise<Response> {
    const { transport, notify, signal } = this.#context;
    const isShard = url.endsWith('/shards');
    const silence = new Silence(signal, isShard ? SHARD_SILENCE_MS_MAX : SILENCE_MS_MAX);
    const tell = () => notify(`the hub is still checking ${request.file}, which can take long`);
    const notice = isShard ? setTimeout(tell, SHARD_NOTICE_MS) : undefined;
    try {
      return await transport.exchange(url, request, silence);
    } finally {
      clearTimeout(notice);
      silence.end();
    }
  }

  async #renew(): Promise<void> {
    const { transport, signal } = this.#context;
    const reply = await transport.sendWhole(this.#tokenUrl, { signal });
    this.#renewed = `Bearer ${(await parseReply(reply, tokenReply, 'Xet token')).accessToken}`;
  }
}
