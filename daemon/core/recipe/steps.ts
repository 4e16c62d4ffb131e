/**
 * The three steps that improve an output. docs/internals/refine.md describes them.
 *
 *   _MIX: search        _R: refine        -MR: search, refine        _MIXR: search, scale, refine
 *   _EST: search with a table, and refine if the imatrix has the inputs' means
 */

export interface Steps {
  /** Whether a search has chosen its types. */
  readonly searched?: boolean | undefined;
  /** Whether its channels are scaled, so that LoRA adapters of the original no longer fit. */
  readonly scale?: boolean | undefined;
  /** Whether its blocks are refined with the Gram matrices of their inputs. */
  readonly refine?: boolean | undefined;
}

/** A run with such an output has a quick calibration, and scores its files as `--best` does. */
export function isImproved({ searched, scale, refine }: Steps): boolean {
  return searched === true || scale === true || refine === true;
}
