/** What a computer has for running a model. `GET /v1/computer` answers with it. */

export interface GraphicsCard {
  readonly name: string;
  /** The value of `--vram`; for several cards, that of `combinedVramBytes`. */
  readonly vramBytes: number;
}

export interface Computer {
  /** With the part that is set aside for an integrated GPU, and no more than a container's limit. */
  readonly ramBytes: number;
  /** The part of it that a model may take. */
  readonly usableBytes: number;
  /** Absent if none was found. An integrated GPU does not count. */
  readonly card?: GraphicsCard | undefined;
  /** The name of a card whose size cannot be read, if there is no other. The user has to give it. */
  readonly unknownCard?: string | undefined;
  /** Whether the GPU uses the RAM, as on Apple silicon, Strix Halo and DGX Spark. */
  readonly hasUnifiedMemory: boolean;
}

const MIB = 1024 ** 2;
/** Drivers and desktops are reported to take 0.55 to 1.6 GiB of a card. */
export const DRIVER_BYTES: number = 600 * MIB;
/** The default of llama.cpp's `--fit-target`, which it leaves free on each device. */
export const MARGIN_BYTES: number = 1024 * MIB;

// The rest is for the system and other programs.
const FREE_SHARE = 0.75;

/** The part of a computer's RAM that a model may take. */
export function usableRamBytes(ramBytes: number): number {
  return Math.floor(ramBytes * FREE_SHARE);
}

/** The size of one card that holds as much as these do together: each further card has its own reserves. */
export function combinedVramBytes(sizes: readonly number[]): number {
  const sum = sizes.reduce((total, bytes) => total + bytes, 0);
  return Math.max(...sizes, sum - (sizes.length - 1) * (DRIVER_BYTES + MARGIN_BYTES));
}
