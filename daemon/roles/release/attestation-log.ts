/**
 * Keeps the attestations of a run on disk as they arrive.
 *
 *   attest ──▶ a line of attestations.ndjson ──▶ text: one line for each unit of the plan
 *
 * If a run continues after a crash, it still has the earlier lines.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { type Attestation, attestedBytes } from '../../core/plan/attestation.ts';
import type { Plan } from '../../core/plan/plan.ts';
import {
  ATTESTATIONS_FILE,
  encodeAttestation,
  keepAttestations,
  unitsOf,
} from '../../core/release/attestations.ts';
import type { FolderFiles, Identity } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import type { OwnWork } from '../quantize/coordinator.ts';
import { encoded } from './digested-folder.ts';

export class AttestationLog {
  readonly #folder: Pick<FolderFiles, 'append' | 'read'>;
  readonly #key: Identity;
  readonly #self: PeerId;
  /** Lines that are not written yet; the first newline ends a line that a crash may have torn. */
  #lines = '\n';
  readonly #writing = new Mutex();

  /** @param key this machine's key, which signs what it makes itself */
  constructor(folder: Pick<FolderFiles, 'append' | 'read'>, key: Identity) {
    this.#folder = folder;
    this.#key = key;
    this.#self = peerIdOf(key.publicKey);
  }

  attest(attested: Attestation | OwnWork): void {
    const sign = (): Uint8Array => this.#key.sign(attestedBytes(attested.made));
    const line =
      'peer' in attested ? attested : { ...attested, peer: this.#self, signature: sign() };
    this.#lines += encodeAttestation(line);
    void this.#writing.run(() => this.#write());
  }

  /**
   * The file's final text, and how many units of the plan have no signature.
   * @param keepsOthers whether to keep the lines of other units, which carried outputs may have
   */
  async text(
    plan: Plan | undefined,
    keepsOthers = false,
  ): Promise<ReturnType<typeof keepAttestations>> {
    await this.#writing.run(() => this.#write());
    const logged = new TextDecoder().decode(await this.#folder.read(ATTESTATIONS_FILE));
    const units = plan?.tasks.flatMap(({ extents }) => extents.map(({ unit }) => unit)) ?? [];
    const others = keepsOthers ? logged.split('\n').flatMap(unitsOf) : [];
    return keepAttestations(logged, [...others, ...units]);
  }

  async #write(): Promise<void> {
    const lines = this.#lines;
    this.#lines = '';
    if (lines === '') return;
    // Lines that cannot be written do not stop the run; the release reports them as missing.
    await this.#folder.append(ATTESTATIONS_FILE, encoded(lines)).catch(() => undefined);
  }
}
