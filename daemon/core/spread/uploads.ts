/** Estimates when an upload ends. A release can take longer to send than to compute, so uploads queue up. */

export interface Upload {
  readonly machine: string;
  /** Seconds until the files are there to be sent; negative if they are waiting. */
  readonly readyIn: number;
  /** How long it occupies the machine's own link. */
  readonly uploadSeconds: number;
  /** How long it occupies the coordinator's link, which the machines of its home share; 0 for any other machine. */
  readonly inboundSeconds: number;
}

/** Seconds until `upload` has arrived, after those of `others` that are ready before it. */
export function arrivalOf(upload: Upload, others: readonly Upload[]): number {
  const sharesLink = ({ machine, inboundSeconds }: Upload): boolean =>
    machine === upload.machine || (inboundSeconds > 0 && upload.inboundSeconds > 0);
  const earlier = others.filter((other) => other.readyIn <= upload.readyIn && sharesLink(other));
  const queue = [...earlier.toSorted((a, b) => a.readyIn - b.readyIn), upload];
  const own = queue.filter(({ machine }) => machine === upload.machine);
  const shared = upload.inboundSeconds > 0 ? queue.filter((one) => one.inboundSeconds > 0) : [];
  return Math.max(endOfQueue(own, 'uploadSeconds'), endOfQueue(shared, 'inboundSeconds'));
}

function endOfQueue(queue: readonly Upload[], link: 'uploadSeconds' | 'inboundSeconds'): number {
  return queue.reduce((end, upload) => Math.max(end, upload.readyIn) + upload[link], 0);
}
