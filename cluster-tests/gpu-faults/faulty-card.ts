/** Gives a daemon the card of faulty-card.cjs. */

import { randomUUID } from 'node:crypto';
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { GpuFault } from '../../daemon/ports/gpu.ts';
import { root } from '../support/built.ts';

export interface Script {
  /** What the card gets wrong, without anybody noticing. */
  readonly wrong?: readonly ('sums' | 'blocks')[];
  /** The script ends when a file in the folder matches this pattern, and the card has had so many more calls. */
  readonly once?: { readonly folder: string; readonly name: string; readonly calls?: number };
  readonly fault?: GpuFault['kind'];
  /** Whether the daemon is then killed, as soon as the fault's listeners have returned. */
  readonly kills?: boolean;
}

export class FaultyCard {
  readonly environment: Readonly<Record<string, string>>;
  readonly #path: string;

  constructor(path: string) {
    const preload = JSON.stringify(join(root, 'cluster-tests/gpu-faults/faulty-card.cjs'));
    this.environment = { NODE_OPTIONS: `--require=${preload}`, CARD: path };
    this.#path = path;
  }

  follow(script: Script): void {
    writeFileSync(`${this.#path}.new`, JSON.stringify({ ...script, id: randomUUID() }));
    renameSync(`${this.#path}.new`, this.#path);
  }

  turnOff(): void {
    rmSync(this.#path, { force: true });
  }
}
