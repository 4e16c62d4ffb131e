/** What to expect of a run's files, as a dry run reports it. */

export interface PreviewedFile {
  /** The end of the file's name, such as Q4_K_M_MIXR. */
  readonly name: string;
  readonly bitsPerWeight: number;
  /** The typical loss of quality, in words. */
  readonly verdict: string;
  /** The estimated speed of generation, where Q4_K_M has 1; absent if the model has no such file. */
  readonly relativeSpeed?: number | undefined;
}

/** A file that suits the given memory better than the planned one. */
export interface Alternative {
  /** One sentence that names its type and its advantage. */
  readonly reason: string;
  /** The arguments of the quantd command that makes it. */
  readonly args: readonly string[];
}

export interface RunPreview {
  readonly files: readonly PreviewedFile[];
  readonly alternatives: readonly Alternative[];
}
