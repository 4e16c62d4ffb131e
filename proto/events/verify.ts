/**
 * The result of a verification. Its findings are `finding` events.
 *
 * daemon/roles/verify/verify-release.ts makes it, cli/views/verify-view.ts shows it.
 */

export interface SpotReport {
  /** Row groups that were recomputed from the source, and the bytes that were compared. */
  readonly groups: number;
  readonly bytes: number;
  readonly seed: number;
}

export interface ReproduceReport {
  readonly model: string;
  readonly isSame: boolean;
  /** Files that were compared. */
  readonly files: number;
  readonly bytes: number;
  readonly tensors: number;
  /** The number of differences; each is a finding. */
  readonly differences: number;
  /** The version that made the release, if it is another. Then only the outputs were compared. */
  readonly madeBy?: string;
  /**
   * The version that wrote other headers, so that only the tensors were
   * compared; absent if the headers were compared too.
   */
  readonly headersBy?: string;
  /** The file in which this machine has signed the result; absent if nobody asked for it. */
  readonly attested?: string;
  /** The path of the result; undefined if it was removed. */
  readonly path?: string;
}

export interface VerifyReport {
  /** The model, and the version that made the release; undefined without a readable lockfile. */
  readonly model?: string;
  readonly madeBy?: string;
  /** The peer id of the signer, if the signature is right. */
  readonly signer?: string;
  readonly files: number;
  /** Bytes that were read and hashed. */
  readonly bytes: number;
  readonly tensors: number;
  /** Units that a machine has signed with a valid signature. */
  readonly attestedUnits: number;
  /** The number of other keys that have reproduced the release; absent without any. */
  readonly rebuilt?: number;
  /** SHA-256 of the file, if a single file was verified. */
  readonly sha256?: string;
  /** What the tensors' types were compared with. */
  readonly types: 'source' | 'lockfile' | 'nothing';
  /** Undefined if nothing was recomputed. */
  readonly spot?: SpotReport;
  /** Outputs on other machines, which were not read; absent without any. */
  readonly left?: number;
  /** Files of a repository of which only the header was read, and the hub's SHA-256 compared; absent without any. */
  readonly listed?: number;
  readonly faults: number;
  readonly warnings: number;
}
