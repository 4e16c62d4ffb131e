/** The files that publishing a folder would send. */

export interface PublishFile {
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
  /** Whether the repository stores it in LFS, as large files must be. */
  readonly isLarge: boolean;
  /** `same`: the repository has this file with the same bytes, so it is not sent. */
  readonly state: 'new' | 'changed' | 'same';
  /** The machine that has the file, if it is another; it is sent from there. */
  readonly machine?: string;
}

export interface PublishPlan {
  readonly repository: string;
  readonly hubUrl: string;
  /** Undefined if the hub could not be reached. */
  readonly exists?: boolean;
  /** The visibility that the repository has, or that a new one gets. */
  readonly private: boolean;
  /** Sorted by name. */
  readonly files: readonly PublishFile[];
  /** Files of the folder that are not sent. */
  readonly leftOut?: readonly string[];
  /** Files of the repository that quantd did not upload. They stay. */
  readonly foreign?: readonly string[];
  /** Files that quantd has uploaded before but that are no longer in the release, and whether they are deleted. */
  readonly stale?: { readonly files: readonly string[]; readonly prune: boolean };
  /** Problems in the card's front matter; with a fault nothing is sent. */
  readonly card: readonly CardFinding[];
}

export interface CardFinding {
  readonly severity: 'fault' | 'warning';
  /** A key of the front matter; absent if the finding is about all of it. */
  readonly key?: string;
  readonly text: string;
  /** How to fix it. */
  readonly hint?: string;
}
