/** A client of Ollama's HTTP API. */

import { request as httpRequest, type IncomingMessage } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { isIPv6 } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { FaultError, reasonOf } from '../../proto/fault.ts';
import type { ChatMessage } from '../../proto/reports/gguf-model.ts';
import { importFaults } from './faults.ts';
import { isWsl } from './wsl.ts';

const DEFAULT_PORT = 11434;
// Only for the first request: loading a large model takes minutes.
const VERSION_TIMEOUT_MS = 10_000;
// The longest answers list a model's tensors.
const ANSWER_BYTES_MAX = 32 * 1024 * 1024;
// The default context may need more memory than the weights.
const TRIAL = { stream: false, options: { num_ctx: 2048, num_predict: 1 } };
const MARK = 'Imported by quantd from sha256:';
const WSL_HINT =
  'start Ollama. To reach one in Windows from WSL, set networkingMode=mirrored in .wslconfig; or expose Ollama to the network in its settings, and set OLLAMA_HOST to the address of Windows (ip route show default)';

/** The digests of a model's GGUF files. */
interface ModelFiles {
  /** As they were uploaded. */
  readonly given: readonly string[];
  /** Ollama 0.30 to at least 0.33 rewrites each file, which may change its digest. */
  readonly stored: readonly string[];
}

/** A GGUF that Ollama has been given. The name tells it which part of a split file this is. */
export interface Upload {
  readonly name: string;
  readonly sha256: string;
}

/** Ollama has answered with an error. */
export class OllamaError extends Error {}

export interface ModelSettings {
  readonly template?: string;
  readonly renderer?: string;
  readonly parser?: string;
  readonly parameters?: { readonly stop: readonly string[] };
}

/** The address in OLLAMA_HOST, which may lack the scheme, the host or the port. */
export function parseOllamaHost(variable = ''): URL {
  const text = variable.trim().replace(/^["']|["']$/g, '');
  const [, host = '', port = `:${DEFAULT_PORT}`, path = ''] = isIPv6(text)
    ? ['', `[${text}]`]
    : (/^([^/]*?)(:\d+)?(\/.*)?$/.exec(text) ?? []);
  const address = text.includes('://') ? text : `http://${host || '127.0.0.1'}${port}${path}`;
  if (!/^https?:\/\//.test(address) || !URL.canParse(address)) {
    const why = 'OLLAMA_HOST is not an address';
    throw new FaultError(importFaults.noOllama, { why, hint: 'set it to HOST:PORT, or unset it' });
  }
  return new URL(address.replace(/\/*$/, '/'));
}

export class OllamaApi {
  readonly #url: URL;
  readonly #signal: AbortSignal | undefined;

  constructor(url: URL, signal?: AbortSignal) {
    this.#url = url;
    this.#signal = signal;
  }

  /** @throws FaultError if no Ollama is there */
  static async readVersion(url: URL, timeoutMs = VERSION_TIMEOUT_MS): Promise<string> {
    const api = new OllamaApi(url, AbortSignal.timeout(timeoutMs));
    const { text } = await api.#send('GET', 'version');
    const { version } = parseObject(text);
    if (typeof version === 'string' && /^\d+\.\d+\.\d+/.test(version)) return version;
    throw new FaultError(importFaults.noOllama, { why: `${url.origin} is another program` });
  }

  /** Undefined if there is no such model. */
  async listFiles(model: string): Promise<ModelFiles | undefined> {
    const answer = await this.#send('POST', 'show', { model });
    if (answer.status === 404) return undefined;
    const { modelfile, license } = checked(answer);
    const find = (text: unknown, pattern: RegExp): string[] =>
      [...String(text).matchAll(pattern)].map(([, hex = '']) => hex);
    const stored = find(modelfile, /^FROM .*sha256[-:]([0-9a-f]{64})$/gm);
    const marked = find(license, new RegExp(`^${MARK}([0-9a-f]{64})$`, 'gm'));
    return { stored, given: marked.length > 0 ? marked : stored };
  }

  async listModels(): Promise<string[]> {
    const { models } = checked(await this.#send('GET', 'tags'));
    return Array.isArray(models) ? models.map((model) => String(model?.name)) : [];
  }

  async hasBlob(sha256: string): Promise<boolean> {
    return (await this.#send('HEAD', `blobs/sha256:${sha256}`)).status === 200;
  }

  /** Ollama checks the bytes against the digest. */
  async putBlob(sha256: string, bytes: AsyncIterable<Buffer>): Promise<void> {
    checked(await this.#exchange('POST', `blobs/sha256:${sha256}`, bytes));
  }

  /**
   * Replaces any model of that name.
   * @param isMarked whether to record the digests in its license, the only free text that changes no answer
   */
  create(model: string, uploads: readonly Upload[], isMarked: boolean): Promise<void> {
    const files = Object.fromEntries(uploads.map(({ name, sha256 }) => [name, `sha256:${sha256}`]));
    const license = isMarked ? uploads.map(({ sha256 }) => MARK + sha256).join('\n') : undefined;
    return this.#create({ model, files, license });
  }

  /** The same from another model, whose files it shares and whose settings it inherits. */
  derive(model: string, from: string, settings: ModelSettings): Promise<void> {
    return this.#create({ model, from, ...settings });
  }

  async #create(request: object): Promise<void> {
    const answer = await this.#send('POST', 'create', { ...request, stream: false });
    if (checked(answer)['status'] !== 'success') throw new OllamaError('it did not report success');
  }

  async copy(source: string, destination: string): Promise<void> {
    checked(await this.#send('POST', 'copy', { source, destination }));
  }

  async copyIfThere(source: string, destination: string): Promise<void> {
    const answer = await this.#send('POST', 'copy', { source, destination });
    if (answer.status !== 404) checked(answer);
  }

  /** Also unloads the model, and deletes the files that no other model uses. */
  async delete(model: string): Promise<void> {
    await this.#send('POST', 'generate', { model, keep_alive: 0 });
    await this.#send('DELETE', 'delete', { model });
  }

  /** Loads a model and computes one token, or one embedding. */
  async tryOut(model: string, task: 'generate' | 'embed'): Promise<void> {
    const input = task === 'embed' ? { input: 'Hello' } : { prompt: 'Hello', raw: true };
    checked(await this.#send('POST', task, { model, ...input, ...TRIAL }));
  }

  /** The prompt that the model would get; undefined if this version does not tell. */
  async renderPrompt(
    model: string,
    messages: readonly ChatMessage[],
    think?: false,
  ): Promise<string | undefined> {
    const request = { model, messages, think, _debug_render_only: true, ...TRIAL };
    const debug = checked(await this.#send('POST', 'chat', request))['_debug_info'];
    const prompt = (debug as { rendered_template?: unknown } | undefined)?.rendered_template;
    return typeof prompt === 'string' ? prompt : undefined;
  }

  #send(method: string, path: string, body?: object): Promise<Answer> {
    return this.#exchange(method, path, body && Buffer.from(JSON.stringify(body)));
  }

  async #exchange(
    method: string,
    path: string,
    body: Buffer | AsyncIterable<Buffer> | undefined,
  ): Promise<Answer> {
    const url = new URL(`api/${path}`, this.#url);
    const send = url.protocol === 'https:' ? httpsRequest : httpRequest;
    const headers = Buffer.isBuffer(body) ? { 'content-length': body.length } : {};
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        const request = send(url, { method, headers, agent: false, signal: this.#signal }, resolve);
        request.on('error', reject);
        if (body === undefined || Buffer.isBuffer(body)) request.end(body);
        else pipeline(body, request).catch(reject);
      });
      return { status: response.statusCode ?? 0, text: await readText(response) };
    } catch (error) {
      const isTimeout = this.#signal?.reason?.name === 'TimeoutError';
      const reason = isTimeout ? 'no answer in time' : reasonOf(error);
      throw new FaultError(importFaults.noOllama, {
        why: `${url.origin}: ${reason}`,
        hint: isWsl() ? WSL_HINT : undefined,
      });
    }
  }
}

interface Answer {
  readonly status: number;
  readonly text: string;
}

async function readText(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response) {
    bytes += chunk.length;
    if (bytes > ANSWER_BYTES_MAX) throw new Error(`an answer of over ${ANSWER_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

/** @throws OllamaError */
function checked({ status, text }: Answer): Record<string, unknown> {
  const answer = parseObject(text);
  if (status < 300 && answer['error'] === undefined) return answer;
  const [reason = ''] = String(answer['error'] ?? `HTTP status ${status}`).split('\n');
  throw new OllamaError(reason.slice(0, 300));
}

function parseObject(text: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return {};
  }
}
