/** Stores what a run in several windows needs to resume, besides the results of its passes. */

import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { OutputRequest } from '../../core/plan/plan.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { Source } from '../../ports/index.ts';
import { once } from '../../util/once.ts';
import type { KnownRanges } from '../proof/known-ranges.ts';
import type { Provenance } from '../shared/provenance.ts';
import type { CheckedFiles } from './checked-files.ts';
import { copyRanges } from './copy-ranges.ts';
import type { WindowTask } from './sweep.ts';

type OutputFiles = readonly Pick<OutputRequest, 'file' | 'layout'>[];

interface HashedSource {
  readonly source: Source;
  readonly fileDigests: ReadonlyMap<string, string>;
}

export class WindowState {
  readonly #files: CheckedFiles;
  readonly #openSamples: () => Promise<CheckedFiles>;
  readonly #sha256: Sha256;

  /** Sampled rows may be unverified, so they have a folder of their own. */
  constructor(files: CheckedFiles, openSamples: () => Promise<CheckedFiles>, sha256: Sha256) {
    this.#files = files;
    this.#openSamples = once(openSamples);
    this.#sha256 = sha256;
  }

  /** Whether an unfinished run has opened outputs with these headers. Only their journals identify its inputs. */
  hasBegun(outputs: OutputFiles): boolean {
    return this.#files.has(this.#outputsKey(outputs));
  }

  /** @param release the id of their folder on other machines. @returns the id that was recorded before */
  async begin(outputs: OutputFiles, release: string, provenance: Provenance): Promise<string> {
    const key = this.#outputsKey(outputs);
    const before = await this.#files.readJson(key, release);
    await this.#files.writeJson(key, release);
    provenance.noteResult(() => this.#files.remove(key));
    return before;
  }

  /** The task copies small ranges of a streamed source, so that they can be read between sweeps. */
  async keepRanges(
    from: HashedSource,
    ranges: SourceRange[],
    all: readonly LayerWindow[],
  ): Promise<WindowTask> {
    const samples = await this.#openSamples();
    const byKey = new Map(ranges.map((range) => [rangeKey(from, range), range]));
    const missing = [...byKey].flatMap(([key, range]) => (samples.has(key) ? [] : range));
    return copyRanges(missing, all, from.source, (range, bytes) =>
      samples.write(rangeKey(from, range), bytes),
    );
  }

  /** Reads the copied ranges, and notes their digests. A run that had no reason to sweep reads known ranges from the hub. */
  openRanges(from: HashedSource, known: KnownRanges): Pick<Source, 'read'> {
    return {
      read: async (file, offset, into, signal) => {
        const range = { file, offset, bytes: into.length };
        const key = rangeKey(from, range);
        const samples = await this.#openSamples();
        if (!samples.has(key)) return await known.read(range, into, signal);
        into.set(await samples.read(key));
        known.note(range, into);
      },
    };
  }

  async drop(): Promise<void> {
    await (await this.#openSamples()).drop();
    await this.#files.drop();
  }

  #outputsKey(outputs: OutputFiles): string {
    return String(
      outputs.map(({ file, layout }) => `${file} ${this.#sha256(layout.header).toHex()}`),
    );
  }
}

/** The folder is named after a commit, which identifies the files of a base model but not merged ones. */
function rangeKey({ source, fileDigests }: HashedSource, range: SourceRange): string {
  const { file, offset, bytes } = range;
  return `${offset} ${bytes} ${source.merged ? fileDigests.get(file) : file}`;
}
