/** One repository on the loopback hub, its two sources and its two publishers, which the steps of steps.ts act on. */

import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readLock } from '../../../daemon/core/release/read-lock.ts';
import { LOCK_FILE, type PureLock, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { root } from '../../support/built.ts';
import type { Rule } from '../../support/hub/loopback-hub.ts';
import { memoryRepository } from '../../support/hub/repository.ts';
import type { Run } from '../../support/quantd.ts';
import { type Publisher, readFiles, templateWith } from '../publisher.ts';
import type { Command, Failure, PublisherName } from './steps.ts';

const PLAIN = ['--calibration', 'none', '--no-score'];
const WEIGHTS = 'model.safetensors';
const REFUSAL = { kind: 'status', status: 403 } as const;

export class World {
  readonly repository: string;
  readonly secret: string;
  readonly #open: string;
  readonly #me: Publisher;
  readonly #name: string;
  readonly #files = readFiles(join(root, 'fixtures/published/smollm'));
  /** The tests' hub serves only the latest commit, so each is also kept in a directory. */
  readonly #commits = new Map<string, string>();

  constructor(me: Publisher, name: string) {
    this.#me = me;
    this.#name = name;
    this.repository = `me/${name}`;
    this.secret = `secret-${name}/tiny`;
    this.#open = `open-${name}/tiny`;
    this.changeTemplate('Be brief.');
  }

  get hubFiles(): Map<string, Uint8Array> {
    return this.#me.files(this.repository);
  }

  /** Undefined if the repository does not exist. */
  get isPrivate(): boolean | undefined {
    return this.#me.hub.uploads.repositories.get(this.repository)?.private;
  }

  get hubCommit(): string {
    return this.#me.hub.commitOf(this.repository) ?? '';
  }

  get hubLock(): PureLock | undefined {
    const bytes = this.hubFiles.get(LOCK_FILE);
    return bytes && readLock(bytes).lock;
  }

  /** The source of the hub's release, and the place of its commit among all that were served. */
  get hubSource(): { readonly name: string; readonly version: number } | undefined {
    const { repository: name, commit = '' } = this.hubLock?.source ?? {};
    return name === undefined
      ? undefined
      : { name, version: [...this.#commits.keys()].indexOf(commit) };
  }

  folderOf(by: PublisherName): string {
    return join(this.#me.at(`${by}/${this.#name}`), 'tiny-GGUF');
  }

  localFiles(by: PublisherName): Record<string, Uint8Array> {
    return existsSync(this.folderOf(by)) ? readFiles(this.folderOf(by)) : {};
  }

  changeTemplate(prompt: string): void {
    this.#files['chat_template.jinja'] = Buffer.from(templateWith(prompt));
    this.#serveSources();
  }

  changeWeights(step: number): void {
    this.#files[WEIGHTS] = withFlippedBits(this.#files[WEIGHTS], step);
    this.#serveSources();
  }

  /** Commits as somebody who does not use quantd. */
  putOnHub(file: string, text: string): void {
    const access = this.isPrivate ? 'private' : 'open';
    const files = Object.fromEntries(this.hubFiles.set(file, Buffer.from(text)));
    this.#me.hub.serve(memoryRepository(files, { name: this.repository, access }));
  }

  deleteRepository(): void {
    this.#me.hub.deleteRepository(this.repository);
  }

  /** @param text undefined to delete the file */
  putLocally(by: PublisherName, file: string, text: string | undefined): void {
    const path = join(this.folderOf(by), file);
    rmSync(path, { force: true });
    if (text === undefined) return;
    mkdirSync(this.folderOf(by), { recursive: true });
    writeFileSync(path, text);
  }

  /** @param onRace called before the hub sees the command's commit */
  async run(command: Command, onRace: () => void): Promise<Run> {
    const { hub } = this.#me;
    if (command.failure !== undefined) hub.rule(ruleOf(command.failure, onRace));
    const words = [...this.#wordsOf(command), ...command.options, '--yes', '--json'];
    return await this.#me.type(words, this.#me.at(`${command.by}/data`)).finally(() => hub.calm());
  }

  verify(): Promise<Run> {
    return this.#me.type(['verify', this.repository]);
  }

  reproduce(): Promise<Run> {
    const source = this.#commits.get(this.hubLock?.source.commit ?? '') ?? '';
    const out = this.#me.at('rebuilt');
    return this.#me.type(['reproduce', this.repository, '--source', source, '--out', out]);
  }

  #wordsOf({ kind, by, isSecret }: Command): string[] {
    const [folder, { repository }] = [this.folderOf(by), this];
    const out = ['--out', join(folder, '..')];
    if (kind === 'publish') return ['publish', folder, '--repo', repository];
    if (kind === 'release') {
      const source = isSecret ? this.secret : this.#open;
      return ['release', source, ...PLAIN, ...out, '--publish', repository];
    }
    // The publishers trust each other's keys.
    const signature = this.hubFiles.get(SIGNATURE_FILE) ?? this.localFiles(by)[SIGNATURE_FILE];
    const { peer } = JSON.parse(new TextDecoder().decode(signature) || '{}') as { peer?: string };
    const signer = peer === undefined ? [] : ['--signer', peer];
    return ['update', ...(kind === 'update' ? [folder] : [repository, ...out]), ...signer];
  }

  #serveSources(): void {
    for (const name of [this.#open, this.secret]) {
      const access = name === this.secret ? 'private' : 'open';
      const own = name === this.secret && { [WEIGHTS]: withFlippedBits(this.#files[WEIGHTS], 400) };
      const files = { ...this.#files, ...own, 'README.md': '---\nlicense: mit\n---\n' };
      const repository = memoryRepository(files, { name, access });
      this.#me.hub.serve(repository);
      const directory = this.#me.at(`sources/${repository.commit}/tiny`);
      for (const [file, bytes] of Object.entries(files))
        writeFileSync(join(directory, file), bytes);
      this.#commits.set(repository.commit, directory);
    }
  }
}

/** Each offset gives other weights. */
function withFlippedBits(file: Uint8Array | undefined, offset: number): Buffer {
  const bytes = Buffer.from(file ?? []);
  for (let at = bytes.length - 2 * offset; at > bytes.length / 2; at -= 998)
    bytes.writeUInt8(bytes.readUInt8(at) ^ 8, at);
  return bytes;
}

function ruleOf(failure: Failure, onRace: () => void): Rule {
  if (failure === 'download')
    return { at: 'hub', path: '.safetensors', times: 99, trouble: REFUSAL };
  if (failure === 'race')
    return { at: 'hub', path: '/preupload/', trouble: { kind: 'meanwhile', act: onRace } };
  return { at: 'hub', path: `/${failure}/`, times: 99, trouble: REFUSAL };
}
