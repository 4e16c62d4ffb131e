/** What a graphics card has done during a run. Runs at the same time count each other's work. */

/** How one kind of work was divided. */
export interface GpuShare {
  readonly gpu: number;
  /** What the card could not take. */
  readonly cpu: number;
  /** The part of `gpu` that the CPU has repeated. */
  readonly checked: number;
}

export interface GpuWork {
  readonly name: string;
  /** Tokens times layers. */
  readonly layers: GpuShare;
  /** Refined weights. */
  readonly weights: GpuShare;
}
