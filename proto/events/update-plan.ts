/** What `quantd update` will do to a release, and what that costs. */

export interface UpdatePlan {
  readonly model: string;
  /** The folder in which the release is updated. */
  readonly path: string;
  /** Absent if it has not been published. */
  readonly repository?: string | undefined;
  /** Set if the source is at another commit now. */
  readonly commits?: { readonly from: string; readonly to: string } | undefined;
  /** The files of the source that are new, changed or gone. */
  readonly sourceFiles: readonly string[];
  /** Why the tensors cannot be kept, if they cannot. */
  readonly otherTensors?: string | undefined;
  /** The keys of the headers that change, and the files that have them. */
  readonly keys: readonly string[];
  readonly headers: readonly string[];
  /** The types that are quantized, and those that leave the release. */
  readonly made: readonly string[];
  readonly removed: readonly string[];
  /** The tensors that get a new header but are only on the hub. They are streamed, and never stored. */
  readonly streamedBytes: number;
  /** The new headers. If the hub lacks Xet, the upload takes `changedBytes` instead. */
  readonly headerBytes: number;
  readonly changedBytes: number;
  /** Whether the folder needs no change. */
  readonly isCurrent: boolean;
  /** Whether the folder has changes that the repository lacks. */
  readonly isUnpublished: boolean;
}
