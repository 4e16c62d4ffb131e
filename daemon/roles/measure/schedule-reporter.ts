/** Tells the user where the schedule has placed the layers of a pass, and why it could not. */

import type { Report } from '../../../proto/events/events.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { MeasurementEffect } from '../../core/schedule/measurement-events.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { measureFaults } from './measure-faults.ts';
import { noticeOf } from './measure-links.ts';
import { endsWithHead } from './measure-snapshot.ts';
import type { Measuring } from './prepare-measure.ts';

type ReportedEffect = Exclude<
  MeasurementEffect,
  { kind: 'lease' | 'inputs' | 'cancel' | 'release' | 'finished' }
>;

interface ReporterParts {
  readonly of: Measuring;
  readonly isCluster: boolean;
  readonly nameOf: (peer: PeerId) => string;
  readonly report: Report;
  readonly onNotice: (text: string) => void;
}

export class ScheduleReporter {
  readonly #parts: ReporterParts;
  #isStuck = false;

  constructor(parts: ReporterParts) {
    this.#parts = parts;
  }

  report(effect: ReportedEffect): void {
    const { of, isCluster, nameOf, report, onNotice } = this.#parts;
    switch (effect.kind) {
      case 'placed': {
        const stages = effect.stages.map(({ from, to, peers }) => ({
          from,
          to,
          ...(endsWithHead(of, to) && { hasHead: true as const }),
          names: peers.map(nameOf),
        }));
        if (isCluster) report({ type: 'layers', stages });
        break;
      }
      case 'stuck': {
        // Workers also decline layers while the hub is down.
        if (of.chains?.isRelaying) break;
        const why = `layers ${effect.from} to ${effect.to - 1} have ${effect.sourceBytes} bytes of weights`;
        // A machine with more space may come later; until then the measurement waits.
        if (!this.#isStuck) onNotice(`${measureFaults.noStage.what}: ${why}`);
        this.#isStuck = true;
        break;
      }
      default: {
        const name = effect.peer === LOCAL_PEER ? 'the coordinator' : nameOf(effect.peer);
        onNotice(`${name} ${noticeOf(effect)}`);
      }
    }
  }
}
