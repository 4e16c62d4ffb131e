/**
 * A mock of Ollama 0.30 and newer, written from descriptions of it: the real program has not been run.
 *
 * It rewrites files in `create`, prefers a Go template unless the Jinja one has tools or thinking, and gives Gemma 4 a
 * renderer that depends on the model's name. It reads no GGUF, so a test says what the file is like.
 */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { ModelSettings } from '../../cli/import/ollama-api.ts';
import type { ChatMessage } from '../../proto/reports/gguf-model.ts';

export type Format = (messages: readonly ChatMessage[], think?: boolean) => string;

export interface Behavior {
  readonly version?: string | undefined;
  /** The file's template; by default the bare messages. */
  readonly jinja?: Format;
  readonly hasToolsOrThinking?: boolean;
  /** The Go template that Ollama takes for the file's. */
  readonly guess?: Format;
  readonly isGemma4?: boolean;
  /** Built-in formats by name, of which the first is forced on a model that names none. */
  readonly forced?: Readonly<Record<string, Format>>;
  readonly createError?: string;
  /** The route whose requests get no answer. */
  readonly hangsAt?: string;
}

interface Model extends ModelSettings {
  readonly digests: readonly string[];
  readonly license?: string;
  readonly fileNames?: readonly string[];
}

interface Body extends Omit<Model, 'digests'> {
  readonly model: string;
  readonly from?: string;
  readonly files?: Record<string, string>;
  readonly source?: string;
  readonly destination: string;
  readonly messages: ChatMessage[];
  readonly think?: boolean;
}

type Answer = readonly [status: number, body?: object];

const hash = (content: string | Buffer) => createHash('sha256').update(content).digest('hex');
const bare: Format = (messages) => messages.map(({ content }) => content).join('');

export function renderGemma4(
  messages: readonly ChatMessage[],
  isLarge: boolean,
  think = false,
): string {
  const turns = messages.map(
    ({ role, content }) => `<|turn>${role === 'assistant' ? 'model' : role}\n${content}<turn|>\n`,
  );
  const thought = isLarge && !think ? '<|channel>thought\n<channel|>' : '';
  return `${think ? '<|turn>system\n<|think|>\n<turn|>\n' : ''}${turns.join('')}<|turn>model\n${thought}`;
}

/** Understands only quantd's Go template, which real-ollama.test.ts runs in Go. */
function renderGo(template: string, messages: readonly ChatMessage[]): string {
  const [beforeSystem, beforeUser, system, assistant, last, user] = [
    ...template.matchAll(/\{\{ ("(?:[^"\\]|\\.)*") \}\}/g),
  ].map(([, text = '']) => String(JSON.parse(text)));
  const after = { system, assistant, user };
  const turns = messages.map(
    ({ role, content }, at) => content + (at === messages.length - 1 ? last : after[role]),
  );
  return (messages[0]?.role === 'system' ? beforeSystem : beforeUser) + turns.join('');
}

export class MockOllama {
  behavior: Behavior = {};
  readonly models = new Map<string, Model>();
  readonly blobs = new Set<string>();
  rewrites = 0;
  /** The requests that are still waiting because of `hangsAt`. */
  hanging = 0;
  readonly #server = createServer((request, response) => {
    if (request.url === `/api/${this.behavior.hangsAt}`) {
      this.hanging++;
      request.resume();
      response.once('close', () => this.hanging--);
      return;
    }
    void buffer(request).then((bytes) => {
      const [status, body = {}] = this.#answer(
        request.method,
        request.url?.replace('/api/', '') ?? '',
        bytes,
      );
      response.writeHead(status).end(JSON.stringify(body));
    });
  });

  /** @returns the value for OLLAMA_HOST */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close();
  }

  reset(behavior: Behavior = {}): void {
    this.behavior = behavior;
    this.models.clear();
    this.blobs.clear();
    this.rewrites = 0;
  }

  render(name: string, messages: readonly ChatMessage[], think = true): string {
    const { jinja = bare, guess = jinja, hasToolsOrThinking, isGemma4 } = this.behavior;
    const { renderer = name, template } = this.models.get(name) ?? {};
    if (isGemma4) return renderGemma4(messages, /large|26b|31b/.test(renderer), think);
    const { forced = {} } = this.behavior;
    const builtIn = forced[renderer] ?? Object.values(forced)[0];
    if (builtIn !== undefined) return builtIn(messages, think);
    if (hasToolsOrThinking) return jinja(messages, think);
    return template === undefined ? guess(messages) : renderGo(template, messages);
  }

  #answer(method: string | undefined, path: string, bytes: Buffer): Answer {
    if (path === 'version') return [200, { version: this.behavior.version ?? '0.33.0' }];
    if (path === 'tags')
      return [200, { models: [...this.models.keys()].map((name) => ({ name })) }];
    if (path.startsWith('blobs/')) {
      if (method === 'POST') this.blobs.add(hash(bytes));
      return [this.blobs.has(path.slice(-64)) ? 200 : 404];
    }
    const body: Body = JSON.parse(String(bytes));
    if (body.files !== undefined) return this.#create(body);
    const model = this.models.get(body.from ?? body.source ?? body.model);
    return model === undefined ? [404, { error: 'not found' }] : this.#use(path, model, body);
  }

  #create({ model, files = {}, ...settings }: Body): Answer {
    const { createError: error } = this.behavior;
    if (error !== undefined) return [500, { error }];
    const digests = Object.values(files).map((digest) => hash(`rewritten ${digest}`));
    for (const digest of digests) this.blobs.add(digest);
    this.rewrites += digests.length;
    this.models.set(model, { ...settings, digests, fileNames: Object.keys(files) });
    return [200, { status: 'success' }];
  }

  #use(path: string, found: Model, body: Body): Answer {
    const { model: name, destination, messages, think } = body;
    if (path === 'chat')
      return [200, { _debug_info: { rendered_template: this.render(name, messages, think) } }];
    if (path === 'show') {
      const modelfile = found.digests.map((digest) => `FROM /blobs/sha256-${digest}`).join('\n');
      return [200, { modelfile, license: found.license }];
    }
    if (path === 'create') this.models.set(name, { ...found, ...body });
    if (path === 'copy') this.models.set(destination, found);
    if (path === 'delete') {
      this.models.delete(name);
      const used = [...this.models.values()].flatMap(({ digests }) => digests);
      for (const digest of found.digests) if (!used.includes(digest)) this.blobs.delete(digest);
    }
    return [200, { status: 'success' }];
  }
}
