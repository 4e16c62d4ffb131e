/**
 * Models what the users of one repository own and have agreed to, and checks the world against that after each step.
 *
 * It knows nothing of quantd's records, and does not predict whether a command succeeds.
 */

import { hostname } from 'node:os';
import { expect } from 'vitest';
import { LOCK_FILE } from '../../../proto/formats/lockfile.ts';
import { parseEvents } from '../../support/quantd.ts';
import {
  type Command,
  fileOf,
  type Happening,
  PUBLISHERS,
  type PublisherName,
  type Step,
  TYPES,
} from './steps.ts';
import type { World } from './world.ts';

const CARD = 'README.md';
const OUTPUTS = TYPES.map(fileOf);

const textOf = (bytes: Uint8Array | undefined): string => new TextDecoder().decode(bytes);

/** In `update`, the option only allows new tensors. */
const replacesRelease = ({ kind, options }: Command): boolean =>
  options.includes('--overwrite') && (kind === 'release' || kind === 'publish');

interface Person {
  /** Local files that the user has written, and that exist nowhere else. */
  readonly own: Map<string, string>;
  /** The outputs that they have asked to drop; a failed command leaves that to a later one. */
  readonly dropped: Set<string>;
  hasPublishedPrivately: boolean;
}

const newPerson = (): Person => ({
  own: new Map(),
  dropped: new Set(),
  hasPublishedPrivately: false,
});

export class Model {
  readonly #world: World;
  readonly #people = { first: newPerson(), second: newPerson() };
  /** The editor's files and sentences on the hub. */
  readonly #edited = new Map<string, string>();
  readonly #sentences = new Set<string>();
  #isSecretShared = false;
  #verified = '';
  #reproduced = '';
  #steps = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** @returns how a command has ended: `done`, or the code of its fault */
  async take(step: Step): Promise<string | undefined> {
    this.#steps++;
    const ending = 'options' in step ? await this.#command(step) : this.#happen(step);
    this.#checkKept();
    this.#checkSecret();
    await this.#checkRelease(ending === 'done');
    return ending;
  }

  #happen(step: Happening): undefined {
    const [world, text] = [this.#world, `Written in step ${this.#steps}.`];
    if (step.kind === 'new template') world.changeTemplate(text);
    if (step.kind === 'new weights') world.changeWeights(this.#steps);
    if (step.kind === 'delete repository') {
      world.deleteRepository();
      this.#edited.clear();
      this.#sentences.clear();
      this.#isSecretShared = false;
    }
    if (step.kind === 'edit card' && world.hubFiles.has(CARD)) {
      world.putOnHub(CARD, `${textOf(world.hubFiles.get(CARD))}\n${text}\n`);
      this.#sentences.add(text);
    }
    if (step.kind === 'put on hub' && world.isPrivate !== undefined) {
      world.putOnHub(step.file, text);
      this.#edited.set(step.file, text);
    }
    if ('by' in step) {
      const isReplaced = step.kind === 'replace local file';
      world.putLocally(step.by, step.file, isReplaced ? text : undefined);
      if (isReplaced) this.#people[step.by].own.set(step.file, text);
      else this.#people[step.by].own.delete(step.file);
    }
  }

  async #command(command: Command): Promise<string> {
    const [world, person] = [this.#world, this.#people[command.by]];
    const before = {
      lock: textOf(world.hubFiles.get(LOCK_FILE)),
      isPrivate: world.isPrivate,
      source: world.hubSource,
      onHub: world.hubLock?.outputs.map(({ file }) => file) ?? [],
      local: OUTPUTS.filter((file) => file in world.localFiles(command.by)),
    };
    const shown = new Set([...this.#edited.values(), ...this.#sentences]);
    const result = await world.run(command, () => this.#happen({ kind: 'edit card' }));
    this.#noteConsent(command, shown);
    const local = world.localFiles(command.by);
    for (const file of [...before.onHub, ...before.local]) {
      const isListed = world.hubLock?.outputs.some((output) => output.file === file);
      const isKept = isListed || (!before.onHub.includes(file) && file in local);
      expect(isKept || person.dropped.has(file), `${file} is lost`).toBe(true);
    }
    if (before.source !== undefined && !replacesRelease(command)) {
      expect(world.hubSource?.name, 'the release of another model').toBe(before.source.name);
      const { version } = before.source;
      expect(world.hubSource?.version, 'an update was undone').toBeGreaterThanOrEqual(version);
    }
    if (before.isPrivate !== undefined) expect(world.isPrivate).toBe(before.isPrivate);
    else if (person.hasPublishedPrivately && !command.options.includes('--public'))
      expect(world.isPrivate, 'a private repository has come back in public').not.toBe(false);
    if (textOf(world.hubFiles.get(LOCK_FILE)) !== before.lock) {
      person.dropped.clear();
      person.hasPublishedPrivately = world.isPrivate === true;
    }
    const last = parseEvents(result).at(-1);
    return result.code === 0 ? 'done' : String(last?.['code'] ?? result.stderr);
  }

  /** @param shown the editor's texts that were there when the command began */
  #noteConsent(command: Command, shown: ReadonlySet<string>): void {
    const { kind, by, options } = command;
    const { dropped } = this.#people[by];
    if (options.includes('--public')) this.#isSecretShared ||= this.#world.isPrivate === false;
    if (options.includes('--remove')) dropped.add(fileOf(options[1] ?? ''));
    if (replacesRelease(command) || options.includes('--prune'))
      for (const file of OUTPUTS) dropped.add(file);
    if (options.includes('--overwrite') && kind !== 'publish') this.#forgetReplaced(by);
    if (replacesRelease(command)) this.#forgetOverwritten(shown);
  }

  #forgetReplaced(by: PublisherName): void {
    const [{ own }, local] = [this.#people[by], this.#world.localFiles(by)];
    for (const [file, text] of own) if (textOf(local[file]) !== text) own.delete(file);
  }

  #forgetOverwritten(shown: ReadonlySet<string>): void {
    const { hubFiles } = this.#world;
    for (const text of shown)
      if (!textOf(hubFiles.get(CARD)).includes(text)) this.#sentences.delete(text);
    for (const [file, text] of this.#edited) {
      const isReplaced = hubFiles.has(file) && textOf(hubFiles.get(file)) !== text;
      if (isReplaced && OUTPUTS.includes(file)) this.#edited.delete(file);
    }
  }

  #checkKept(): void {
    const { hubFiles } = this.#world;
    for (const [file, text] of this.#edited)
      expect(textOf(hubFiles.get(file)) === text, `the editor's ${file} is lost`).toBe(true);
    for (const text of this.#sentences)
      expect(textOf(hubFiles.get(CARD)).includes(text), `the card has lost "${text}"`).toBe(true);
    for (const by of PUBLISHERS) this.#checkOwnFiles(by);
  }

  #checkOwnFiles(by: PublisherName): void {
    const local = this.#world.localFiles(by);
    for (const [file, text] of this.#people[by].own)
      expect(textOf(local[file]) === text, `the ${by} publisher's ${file} is lost`).toBe(true);
  }

  #checkSecret(): void {
    const { isPrivate, hubFiles, secret } = this.#world;
    if (isPrivate !== false) return;
    const hidden = [`"${hostname()}"`, ...(this.#isSecretShared ? [] : [secret])];
    for (const [file, bytes] of hubFiles) {
      const found = hidden.filter((text) => Buffer.from(bytes).includes(text));
      expect(found, `the public ${file} reveals something`).toEqual([]);
    }
  }

  async #checkRelease(isDone: boolean): Promise<void> {
    const world = this.#world;
    const outputs = world.hubLock?.outputs ?? [];
    if (isDone) expect(outputs, 'a command has succeeded without a release').not.toEqual([]);
    const isDamaged = outputs.some(({ file }) => this.#edited.has(file));
    if (isDone) expect(isDamaged, 'a command has accepted a damaged release').toBe(false);
    if (outputs.length === 0 || isDamaged) return;
    const lock = textOf(world.hubFiles.get(LOCK_FILE));
    if (this.#verified !== world.hubCommit) {
      const { code, stdout, stderr } = await world.verify();
      expect(code, stdout + stderr).toBe(0);
      this.#verified = world.hubCommit;
    }
    if (isDone && this.#reproduced !== lock) {
      const { code, stdout, stderr } = await world.reproduce();
      expect(code, stdout + stderr).toBe(0);
      this.#reproduced = lock;
    }
  }
}
