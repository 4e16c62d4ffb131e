/** Corrects the estimates of a queue by the runs that have finished. An estimate from headers alone can be off by a factor of two or more. */

export class Paces {
  readonly #byMachine = new Map<string, number>();
  #ofTrusted = 1;

  /** The seconds that a machine takes for one estimated second. Until it has finished a run, those of the last trusted machine. */
  of(machine: string): number {
    return this.#byMachine.get(machine) ?? this.#ofTrusted;
  }

  /** @param owner the invite of a guest, which could answer without computing */
  record(
    { peer, owner }: { readonly peer: string; readonly owner: string | undefined },
    pace: number,
  ): void {
    if (!(pace > 0 && Number.isFinite(pace))) return;
    this.#byMachine.set(peer, pace);
    if (owner === undefined) this.#ofTrusted = pace;
  }
}
