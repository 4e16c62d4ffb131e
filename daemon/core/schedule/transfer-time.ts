/**
 * Estimates the time that transfers to a machine across the internet add to a measurement.
 *
 *   layers + speed of a link ──▶ seconds that activations, sums and weights are on their way ──▶ stages.ts
 */

/** The measured speed of a link. */
export interface LinkSpeed {
  readonly toBytesPerSecond: number;
  readonly fromBytesPerSecond: number;
}

/** Bytes to transfer for one token if a machine runs this layer and no neighbouring one. */
export interface LayerTravel {
  /** Its input activations. */
  readonly state: number;
  /** Inputs that are computed from the tokens alone. */
  readonly inputs: number;
  /** Its sums: they are sent once for a group of chunks; this is the share of one token. */
  readonly sums: number;
}

type Layers = readonly { readonly travel?: LayerTravel }[];

/** The time for one token through the layers [from, to), while the machine computes others. */
export function travelSeconds(link: LinkSpeed, layers: Layers, from: number, to: number): number {
  let arriving = layers[from]?.travel?.state ?? 0;
  let leaving = layers[to]?.travel?.state ?? 0;
  for (const { travel } of layers.slice(from, to)) {
    arriving += travel?.inputs ?? 0;
    leaving += travel?.sums ?? 0;
  }
  return Math.max(arriving / link.toBytesPerSecond, leaving / link.fromBytesPerSecond);
}
