/** What a streamed run keeps from its first stage to its last. */

import type { RunEstimate } from '../../../proto/events/estimate.ts';
import type { PeerWork } from '../../../proto/events/events.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import type { WrittenPart } from '../../core/estimate/disk-space.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import type { OutputRequest } from '../../core/plan/plan.ts';
import type { Source } from '../../ports/index.ts';
import type { PeerShare } from '../quantize/coordinator.ts';
import type { CheckedFiles } from './checked-files.ts';
import { copyJob } from './copy-job.ts';
import type { SourceStream, StreamJob } from './source-stream.ts';

type Outputs = readonly Pick<OutputRequest, 'file' | 'layout'>[];

interface StreamingParts {
  readonly stream: SourceStream;
  /** Its state, which is empty unless it resumes. */
  readonly files: CheckedFiles;
  readonly summary: NonNullable<RunEstimate['stream']>;
  /** All that it puts on the disk besides the outputs. */
  readonly parts: readonly WrittenPart[];
  /** Of those, the bytes on the disk of the outputs. */
  readonly workBytes: number;
  readonly source: Source;
  readonly sha256: Sha256;
}

const COUNTS = ['leases', 'tasks', 'units', 'sourceBytes', 'resultBytes'] as const;

const keyOf = ({ file, offset, bytes }: SourceRange): string => `${offset} ${bytes} ${file}`;

export class Streaming {
  readonly stream: SourceStream;
  readonly files: CheckedFiles;
  readonly parts: readonly WrittenPart[];
  readonly summary: StreamingParts['summary'];
  readonly workBytes: number;
  readonly #source: Source;
  readonly #sha256: Sha256;
  readonly #peers = new Map<PeerId, PeerWork>();

  constructor({ stream, files, parts, summary, workBytes, source, sha256 }: StreamingParts) {
    this.stream = stream;
    this.files = files;
    this.parts = parts;
    this.summary = summary;
    this.workBytes = workBytes;
    this.#source = source;
    this.#sha256 = sha256;
  }

  /** Whether it has opened these outputs before: then `--overwrite` has had its effect. */
  hasBegun(outputs: Outputs): boolean {
    return this.files.has(this.#keyOf(outputs));
  }

  /** @param release the id of their folder on other machines. @returns the one that was recorded before */
  async begin(outputs: Outputs, release: string): Promise<string> {
    const before = await this.files.readJson(this.#keyOf(outputs), release);
    await this.files.writeJson(this.#keyOf(outputs), release);
    return before;
  }

  /** Keeps these ranges for `excerpts`. */
  excerptJob(ranges: readonly SourceRange[]): StreamJob {
    const byKey = new Map(ranges.map((range) => [keyOf(range), range]));
    const missing = [...byKey.values()].filter((range) => !this.files.has(keyOf(range)));
    const keep = (range: SourceRange, bytes: Uint8Array) => this.files.write(keyOf(range), bytes);
    return copyJob(missing, this.stream.steps, this.#source, keep);
  }

  /** Reads the ranges that were kept. A run that had no reason to stream asks the hub for them. */
  readonly excerpts: Pick<Source, 'read'> = {
    read: async (file, offset, into, signal) => {
      const key = keyOf({ file, offset, bytes: into.length });
      if (this.files.has(key)) into.set(await this.files.read(key));
      else await this.#source.remote?.read(file, offset, into, signal);
    },
  };

  count(shares: readonly PeerShare[]): void {
    for (const { peer, ...work } of shares) {
      const before = this.#peers.get(peer);
      for (const key of COUNTS) work[key] += before?.[key] ?? 0;
      this.#peers.set(peer, work);
    }
  }

  /** The work of each machine in all steps so far. */
  totals(): { unitsMade: number; peers: PeerWork[] } {
    const peers = [...this.#peers.values()];
    return { unitsMade: peers.reduce((sum, { units }) => sum + units, 0), peers };
  }

  #keyOf(outputs: Outputs): string {
    return String(outputs.map(({ file, layout }) => `${file} ${hex(this.#sha256(layout.header))}`));
  }
}
