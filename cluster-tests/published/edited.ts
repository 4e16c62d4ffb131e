/**
 * Edited: a published checkpoint in memory, to be changed as somebody's tools have changed theirs.
 *
 *   folder of fixtures/published ──▶ openPublished ──▶ Edited ──▶ describe, or write to a directory
 *
 * It believes what it reads: for files of the tests only.
 */

import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import type { Model } from '../../daemon/core/models/family.ts';
import type { Source } from '../../daemon/ports/source.ts';
import { describeSource } from '../../daemon/roles/inputs/describe-source.ts';
import { noticeText } from '../../proto/events/notices.ts';
import { readSafetensors, writeSafetensors } from '../support/checkpoints/rewrite-safetensors.ts';
import { published } from './families.ts';

// biome-ignore lint/suspicious/noExplicitAny: the tests change any value of any file
export type Values = Record<string, any>;

export interface Stored {
  readonly dtype: string;
  readonly shape: readonly number[];
  readonly bytes: Uint8Array;
}

const WEIGHTS = 'model.safetensors';
// What transformers 5 saves.
const SAVED = /^(?!golden|official|ids-|.*-4\.json|\d_\w+$|tokenizer-compat$)/;

/** @param overlay a folder whose files replace the model's */
export async function openPublished(name: string, overlay?: string): Promise<Edited> {
  const folder = join(published, name);
  const names = (await readdir(folder, { recursive: true })).filter((file) => SAVED.test(file));
  const read = async (file: string) => [file, await readFile(join(folder, file))] as const;
  const files = new Map<string, Uint8Array>(await Promise.all(names.map(read)));
  for (const file of overlay === undefined ? [] : await readdir(overlay)) {
    files.set(file, await readFile(join(overlay ?? '', file)));
  }
  return new Edited(name, files);
}

export class Edited {
  readonly files: Map<string, Uint8Array>;
  readonly tensors: Map<string, Stored>;
  readonly #name: string;

  constructor(name: string, files: Map<string, Uint8Array>) {
    const weights = Buffer.from(files.get(WEIGHTS) ?? []);
    files.delete(WEIGHTS);
    this.#name = name;
    this.files = files;
    const { tensors } = readSafetensors(weights);
    this.tensors = new Map(tensors.map(({ name, ...tensor }) => [name, tensor]));
  }

  json(file: string): Values {
    return JSON.parse(Buffer.from(this.files.get(file) ?? []).toString('utf8'));
  }

  /** Changes a JSON file, or makes a new one. */
  edit(file: string, change: (values: Values) => unknown): void {
    const values = this.files.has(file) ? this.json(file) : {};
    this.text(file, JSON.stringify(change(values) ?? values));
  }

  text(file: string, content: string): void {
    this.files.set(file, Buffer.from(content));
  }

  /** Puts the tensors into files of other names; `fileOf` gets the number of each. */
  spread(fileOf: (number: number) => string): void {
    const files = new Map<string, Map<string, Stored>>();
    for (const [number, [name, tensor]] of [...this.tensors].entries()) {
      const file = fileOf(number);
      files.set(file, (files.get(file) ?? new Map<string, Stored>()).set(name, tensor));
    }
    for (const [file, tensors] of files) this.files.set(file, safetensorsOf(tensors));
    this.tensors.clear();
  }

  /** Every file, with all tensors in one, unless they are spread. */
  #whole(): ReadonlyMap<string, Uint8Array> {
    if (this.tensors.size === 0) return this.files;
    return new Map([...this.files, [WEIGHTS, safetensorsOf(this.tensors)]]);
  }

  async write(directory: string): Promise<string> {
    const folder = join(directory, this.#name);
    for (const [file, bytes] of this.#whole()) {
      await mkdir(dirname(join(folder, file)), { recursive: true });
      await writeFile(join(folder, file), bytes);
    }
    return folder;
  }

  /** As a directory in memory, which counts the bytes that are read of the weights. */
  source(): Source & { readonly weightsRead: number } {
    return memory(this.#name, this.#whole());
  }

  /** What quantd makes of it, and what it says about it. `options` are fields of the request. */
  async describe(options: object = {}): Promise<Described> {
    const source = this.source();
    const request = {
      kind: 'convert',
      source: '',
      out: '',
      type: 'F16',
      overwrite: false,
      ...options,
    } as const;
    const ports = {
      openTemplate: openChatTemplate,
      parseYaml: async (text: string) => JSON.parse(text) as unknown,
    };
    const { signal } = new AbortController();
    const { model, notices } = await describeSource(source, request, ports, signal);
    const all = [...model.general, ...model.parameters, ...model.vocabulary];
    return {
      model,
      notices: notices.map(noticeText),
      keys: new Map(all.map(({ key, value }) => [key, value.value])),
    };
  }
}

export interface Described {
  readonly model: Model;
  readonly notices: readonly string[];
  readonly keys: ReadonlyMap<string, unknown>;
}

function memory(
  folder: string,
  files: ReadonlyMap<string, Uint8Array>,
): Source & { weightsRead: number } {
  const source = {
    weightsRead: 0,
    place: { folder },
    list: async () => [...files].map(([file, { length }]) => ({ file, bytes: length })),
    read: async (file: string, offset: number, into: Uint8Array) => {
      into.set(files.get(file)?.subarray(offset, offset + into.length) ?? []);
      if (file === WEIGHTS) source.weightsRead += into.length;
    },
    digest: () => Promise.reject(new Error('nothing is hashed')),
    checkUnchanged: async () => undefined,
    close: async () => undefined,
  };
  return source;
}

function safetensorsOf(tensors: ReadonlyMap<string, Stored>): Buffer {
  return writeSafetensors([...tensors].map(([name, tensor]) => ({ name, ...tensor })));
}
