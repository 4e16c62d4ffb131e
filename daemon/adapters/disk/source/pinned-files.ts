/**
 * Reads and hashes the files of a source, and fails instead of returning bytes of a file that has changed.
 *
 *   first use ──▶ size, times and inode are pinned ──▶ compared after every read and every hash
 *
 * A write updates the file's times before its bytes, so a check that follows a read vouches for that read. New times may
 * also come from chmod, touch or a backup program, so the file is hashed again, and only another digest counts as a change.
 * But a hash vouches only for the reads that follow it. A read that cannot be repeated makes the run resume.
 */

import { createHash } from 'node:crypto';
import type { BigIntStats } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { FaultError } from '../../../../proto/fault.ts';
import { SourceModified, SourceTouched } from '../../../../proto/source-changed.ts';
import type { Kernels } from '../../../ports/index.ts';
import { DigestCache } from './digest-cache.ts';
import { type FileIdentity, identityOf, isUntouched } from './file-identity.ts';
import { OpenFiles } from './open-files.ts';
import { hasSameCtime } from './own-links.ts';
import { sourceFaults } from './source-faults.ts';
import { faultsOf, readFully, shorter, statOf } from './source-io.ts';

export interface HashOptions {
  /** SHA-256 of the file at an absolute path. */
  readonly hashFile: Kernels['sha256File'];
  /** The JSON file that remembers digests; without it nothing is remembered. */
  readonly digestCache?: string;
  /** Cancels hashing a file again. */
  readonly signal?: AbortSignal | undefined;
}

interface Pin {
  readonly file: string;
  /** Its times advance when a change has proved harmless. */
  identity: FileIdentity;
  /** The digest of the bytes that callers have used, and may have stored results under. */
  digest?: string | undefined;
  /** Concurrent checks share one hash. */
  rehashing?: Promise<string> | undefined;
  /** Stays set when the file is restored, since results from the other bytes may still be in memory. */
  fault?: FaultError;
  /** Whether a caller has got any of its bytes. */
  wasRead?: true;
}

// Few enough for a process that may open 256 files and also has outputs and peers.
const OPEN_FILES_MAX = 32;
// Users may edit these while their model is being quantized; they are read in full beforehand.
const DOCUMENTS = /^(?:README\.md|LICENSE(?:\.\w+)?|COPYING)$/;
// Some file systems round mtime to 2 s: a second change within that time would not show.
const MTIME_GRAIN_MS = 2_000;
// Enough for chown, chmod and a new link in a row. A file whose times keep moving ends the run.
const ATTEMPTS_MAX = 4;

export class PinnedFiles {
  readonly #root: string;
  readonly #options: HashOptions;
  readonly #identify: (file: string) => Promise<FileIdentity>;
  readonly #cache: DigestCache | undefined;
  readonly #open = new OpenFiles(OPEN_FILES_MAX);
  readonly #pins = new Map<string, Pin>();
  readonly #mapped = new Set<string>();

  /** @param identify gives the state that a file must keep; by default, its state at the first use */
  constructor(
    root: string,
    options: HashOptions,
    identify?: (file: string) => Promise<FileIdentity>,
  ) {
    const { digestCache } = options;
    this.#root = root;
    this.#options = options;
    this.#identify = identify ?? (async (file) => identityOf(await this.#stat(file)));
    this.#cache = digestCache === undefined ? undefined : new DigestCache(digestCache);
  }

  async read(file: string, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void> {
    const pin = await this.#pin(file);
    const { bytes } = pin.identity;
    if (offset + into.length > bytes) throw shorter(file, offset + into.length, bytes);
    const path = join(this.#root, file);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const before = pin.identity;
      let found = before;
      await faultsOf(file, () =>
        this.#open.use(path, async (handle) => {
          try {
            await readFully(handle, { file, offset, into, signal });
          } finally {
            // A change is also the better explanation for a failed read.
            found = await this.#check(pin, await handle.stat({ bigint: true }));
          }
        }),
      );
      // The file was replaced by a copy, and the handle still has the old one.
      if (!isUntouched(pin.identity, found)) await this.#open.closeFile(path);
      // A new hash only vouches for the reads that follow it.
      else if (isSame(pin.identity, before)) return noteRead(pin, into);
    }
    throw fail(pin, new FaultError(sourceFaults.sourceChanged, { file }));
  }

  /** Call it before a file is mapped. Such reads cannot be repeated, so any new time then interrupts the run. */
  noteMapped(file: string): void {
    this.#mapped.add(file);
  }

  async digest(
    file: string,
    signal?: AbortSignal,
    onDone?: (bytes: number) => void,
  ): Promise<string> {
    return await this.#hash(await this.#pin(file), signal, onDone);
  }

  /** Whether the cache has the file's digest. */
  async hasDigest(file: string): Promise<boolean> {
    const cached = await this.#cache?.find(await this.#resolve(file), await this.#identify(file));
    return cached !== undefined;
  }

  /** Checks one file, which pins it, or all files that have been used. */
  async checkUnchanged(only?: string): Promise<void> {
    const files = only ? [only] : [...this.#pins.keys()].filter((file) => !DOCUMENTS.test(file));
    for (const file of files) await this.#check(await this.#pin(file), await this.#stat(file));
  }

  /** Call it before the file is deleted or replaced on purpose. Its next use pins it again. */
  async unpin(file: string): Promise<void> {
    this.#pins.delete(file);
    await this.#open.closeFile(join(this.#root, file));
  }

  close(): Promise<void> {
    return this.#open.close();
  }

  async #pin(file: string): Promise<Pin> {
    const identity = this.#pins.get(file)?.identity ?? (await this.#identify(file));
    const pin = this.#pins.get(file) ?? { file, identity };
    this.#pins.set(file, pin);
    return pin;
  }

  async #check(pin: Pin, found: BigIntStats): Promise<FileIdentity> {
    const identity = compare(pin, found);
    if (isSame(pin.identity, identity)) return identity;
    if (pin.digest === undefined) {
      this.#advance(pin, identity);
      return identity;
    }
    pin.rehashing ??= this.#hash(pin, this.#options.signal).finally(() => {
      pin.rehashing = undefined;
    });
    await pin.rehashing;
    return identity;
  }

  /** Hashes the file while its times stand still, and pins those times with the digest. */
  async #hash(pin: Pin, signal?: AbortSignal, onDone?: (bytes: number) => void): Promise<string> {
    const { file } = pin;
    const path = await this.#resolve(file);
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const before = compare(pin, await this.#stat(file));
      const cached = await this.#cache?.find(path, before);
      const hashFile = () => this.#options.hashFile(path, signal, onDone);
      const digest = cached ?? (await faultsOf(file, hashFile)).toHex();
      if (pin.digest !== undefined && digest !== pin.digest)
        throw fail(pin, new SourceModified(file));
      if (!isSame(before, compare(pin, await this.#stat(file)))) continue;
      // A run that resumes finds the digest here.
      if (cached === undefined && isSettled(before))
        await this.#cache?.remember(path, before, digest);
      this.#advance(pin, before);
      pin.digest = digest;
      return digest;
    }
    throw fail(pin, new FaultError(sourceFaults.sourceChanged, { file }));
  }

  /** Accepts new times, unless bytes are in use for which no hash can vouch. */
  #advance(pin: Pin, identity: FileIdentity): void {
    const isUnproven = this.#mapped.has(pin.file) || (pin.wasRead && pin.digest === undefined);
    if (isUnproven && !isSame(pin.identity, identity)) throw fail(pin, new SourceTouched(pin.file));
    pin.identity = identity;
  }

  #stat(file: string): Promise<BigIntStats> {
    return statOf(join(this.#root, file), file, sourceFaults.sourceChanged);
  }

  #resolve(file: string): Promise<string> {
    return faultsOf(file, () => realpath(join(this.#root, file)));
  }
}

/** @throws FaultError QD-6208 unless the file is unchanged, or a new hash can tell */
function compare(pin: Pin, found: BigIntStats): FileIdentity {
  const { file } = pin;
  const identity = identityOf(found);
  if (pin.fault !== undefined) throw pin.fault;
  if (!found.isFile() || identity.bytes !== pin.identity.bytes)
    throw fail(pin, new SourceModified(file));
  // No result is stored before its source has a digest, so the outputs may stay.
  if (pin.digest === undefined && !isUntouched(pin.identity, identity))
    throw fail(pin, new FaultError(sourceFaults.sourceChanged, { file }));
  return identity;
}

function fail(pin: Pin, fault: FaultError): FaultError {
  pin.fault = fault;
  return fault;
}

function isSame(before: FileIdentity, after: FileIdentity): boolean {
  return isUntouched(before, after) && hasSameCtime(before, after);
}

function noteRead(pin: Pin, bytes: Uint8Array): void {
  pin.wasRead = true;
  // Configs and tokenizers are read whole, and nobody asks for their digests.
  if (pin.digest === undefined && bytes.length === pin.identity.bytes)
    pin.digest = createHash('sha256').update(bytes).digest('hex');
}

function isSettled({ mtimeNs }: FileIdentity): boolean {
  return Date.now() - Number(mtimeNs / 1_000_000n) > MTIME_GRAIN_MS;
}
