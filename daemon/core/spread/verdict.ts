/** Decides whether the results that machines have reported for a run count. */

export interface Reported {
  /** The invite of a guest; undefined for a trusted machine. */
  readonly owner: string | undefined;
  /** Covers its delivery, which has the digests of all files. */
  readonly digest: string;
}

export type Verdict<One extends Reported> =
  /** Another party must report. */
  | { readonly kind: 'open' }
  /** Guests disagree, so only a trusted machine can decide. */
  | { readonly kind: 'disputed' }
  | {
      readonly kind: 'accepted';
      /** The trusted machine, or the guest that has confirmed the first one. */
      readonly decider: One;
      /** With the decider. */
      readonly right: readonly One[];
    };

/** @param reports in the order of their arrival */
export function verdictOf<One extends Reported>(reports: readonly One[]): Verdict<One> {
  const trusted = reports.find(({ owner }) => owner === undefined);
  const [first] = reports;
  if (trusted === undefined && reports.some(({ digest }) => digest !== first?.digest))
    return { kind: 'disputed' };
  const decider = trusted ?? reports.find(({ owner }) => owner !== first?.owner);
  if (decider === undefined) return { kind: 'open' };
  const right = reports.filter(({ digest }) => digest === decider.digest);
  return { kind: 'accepted', decider, right };
}
