/** Lets a run that 0.6.0 began apply an adapter as that version did, where it is now refused or read differently. */

import { type Corrections, uncorrectedNotice } from '../../../proto/corrections.ts';
import type { FaultError } from '../../../proto/fault.ts';
import { NewRefusal } from './faults.ts';

export class TargetCorrection {
  readonly #isOn: boolean;
  #makesDifference = false;

  constructor(corrections: Corrections) {
    this.#isOn = corrections.has('adapter-targets');
  }

  /** Refuses what 0.6.0 accepted. */
  refuse(error: FaultError): void {
    if (this.#isOn) throw NewRefusal.from(error);
    this.#makesDifference = true;
  }

  choose<Value>(correct: Value, earlier: Value): Value {
    this.#makesDifference ||= correct !== earlier;
    return this.#isOn ? correct : earlier;
  }

  /** Whether the result differs from 0.6.0's. */
  get isApplied(): boolean {
    return this.#isOn && this.#makesDifference;
  }

  get notices(): string[] {
    return !this.#isOn && this.#makesDifference ? [uncorrectedNotice('adapter-targets')] : [];
  }
}
