/** What a computer has for running a model. `GET /v1/computer` answers with it. */

export interface GraphicsCard {
  readonly name: string;
  /** The sum, if there are several cards. */
  readonly vramBytes: number;
}

export interface Computer {
  readonly ramBytes: number;
  /** Absent if none was found. An integrated GPU does not count. */
  readonly card?: GraphicsCard | undefined;
  /** Whether the GPU uses the RAM, as on Apple silicon. */
  readonly hasUnifiedMemory: boolean;
}

// The rest is for the system and other programs.
const FREE_SHARE = 0.75;

/** The part of a computer's RAM that a model may take. */
export function usableRamBytes(ramBytes: number): number {
  return Math.floor(ramBytes * FREE_SHARE);
}
