/** The answer to `GET /v1/status`: a daemon's build, resources and runs. */

import type { Build } from '../build.ts';
import type { LimitOptions } from '../requests/limit-options.ts';

/** What a machine has done for the current runs of another machine. */
export interface HelpView {
  /** The name of the other machine. */
  readonly machine: string;
  /** Chunks × layers that it has measured. */
  readonly steps: number;
  /** Source bytes that it has quantized. */
  readonly sourceBytes: number;
  /** Outputs that it writes. */
  readonly outputs: number;
  /** Layers that it holds for a tuning. */
  readonly tunedLayers?: number | undefined;
  /** The repository of a whole run that it computes. */
  readonly repository?: string | undefined;
}

export interface Status extends Build {
  readonly pid: number;
  readonly dataDirectory: string;
  readonly name: string;
  readonly uptimeSeconds: number;
  readonly isa: string;
  readonly isas: readonly string[];
  readonly threads: number;
  readonly ramBytes: number;
  /** Without `--ram`: the memory that a layer may take if it needs more than `ramBytes`. */
  readonly ramBytesMax?: number | undefined;
  readonly diskBytes: number | null;
  readonly residentBytes: number;
  /** The options of a daemon that a command has started and that ends by itself. */
  readonly manner?: string;
  /** The limits that the machine remembers. A daemon that was started before an upgrade reports none. */
  readonly limits?: LimitOptions;
  /** Why this machine is paused, in words that follow "paused". */
  readonly pause?: string | undefined;
  /** One for each machine that this one works for. */
  readonly helps: readonly HelpView[];
  /** 99th percentile of the event loop's delay since the last request. */
  readonly eventLoopDelayMs: number;
  readonly runs: readonly {
    readonly run: number;
    readonly kind: string;
    readonly source: string;
    readonly stage: string;
    readonly bytesDone: number;
    readonly bytesTotal: number;
    readonly secondsLeft?: number;
    /** Of a spread run: the machines that have it. */
    readonly machines?: readonly string[] | undefined;
  }[];
}
