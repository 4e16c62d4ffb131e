/** The limits `--upload` and `--download`, which all transfers of a machine share. */

/** Resolves when this many more bytes may be transferred. */
export type Pace = (bytes: number, signal?: AbortSignal) => Promise<void>;

export interface Bandwidth {
  readonly upload: Pace;
  readonly download: Pace;
}
