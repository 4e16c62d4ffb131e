/** Describes a pass to the user: its snapshot for the overview, the placement of its layers, and notices. */

import type { Report } from '../../../proto/events/events.ts';
import { layersText } from '../../../proto/events/stage-labels.ts';
import type { PeerId, StageLease } from '../../../proto/peer/peer-messages.ts';
import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { type Pipeline, pipelineShare } from '../../core/estimate/pipeline-share.ts';
import type { Activity, Snapshot } from '../../core/overview/snapshot.ts';
import type { Measurement } from '../../core/schedule/measurement.ts';
import type { MeasurementEffect } from '../../core/schedule/measurement-events.ts';
import { layerOf } from '../../core/schedule/placement.ts';
import type { LinkSpeed } from '../../ports/index.ts';
import type { Machines } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { measureFaults } from './measure-faults.ts';
import type { PassLeases } from './pass-leases.ts';
import type { Measuring } from './prepare-measure.ts';

type Seen = Pick<Machines<StageLease, { steps: number }>, 'activities' | 'here' | 'share'>;

/** Whether the layer of the pass before `to` is the model's head. */
function endsWithHead({ model }: Measuring, to: number): boolean {
  return (
    model.layers[to - 1]?.weights.every(({ tensor }) => layerOf(tensor) === undefined) ?? false
  );
}

export function measureSnapshot(of: Measuring, leases: PassLeases, machines: Seen): Snapshot {
  const { groups, measurement } = leases;
  const nameOf = (peer: PeerId): string =>
    peer === LOCAL_PEER ? 'the coordinator' : machines.share(peer).name;
  const stageOf = (peer: PeerId) => measurement.stages.find(({ peers }) => peers.includes(peer));
  const whyIdle = (peer: PeerId): string => {
    if (measurement.missing === 0) return 'all chunks are done; adding up their sums';
    if (stageOf(peer) === undefined)
      return 'has no layers: other machines are faster or have more space';
    if (machines.share(peer).steps === 0) return 'gets its weights after the earlier layers';
    return 'has run its layers; the others are still running theirs';
  };
  const running = ({ from, to }: { from: number; to: number }): Activity => {
    const before = measurement.stages.find((stage) => stage.to === from)?.peers ?? [];
    const names = before.map(nameOf).join(', ');
    const input = names === '' ? 'chunks' : `the results of layer ${from - 1} from ${names}`;
    return {
      work: `running ${layersText({ from, to, hasHead: endsWithHead(of, to) })}`,
      waitsFor: `needs its weights or ${input}`,
    };
  };
  return {
    machines: () =>
      machines.activities((peer, calls) => {
        const open = calls.find(({ isAnswered }) => !isAnswered);
        return open ? running(stageOf(peer) ?? open.request) : { waitsFor: whyIdle(peer) };
      }),
    share: (_, { stage }) => {
      // The steps of a score are many passes, and say enough.
      if (stage !== 'measure' || of.window !== undefined) return undefined;
      const layers = passedLayers(of, groups, measurement, machines);
      const chunks = groups.reduce((sum, size) => sum + size, 0);
      const starts = [...new Set([0, ...measurement.stages.map(({ from }) => from)])].sort(
        (a, b) => a - b,
      );
      const hint = leases.ubatchHint;
      const ubatchChunks = Math.min(of.options.waveChunks ?? GROUP_CHUNKS, hint ?? GROUP_CHUNKS);
      return pipelineShare({ chunks, ubatchChunks, layers, starts });
    },
    stuck: () => {
      const here = [...machines.here.values()];
      const hasWork = here.some(({ peer, calls }) => calls.size > 0 || stageOf(peer) !== undefined);
      if (hasWork || measurement.missing === 0) return undefined;
      return 'the layers are waiting for a worker with enough threads, memory and disk';
    },
  };
}

/** By the stored sums, and the steps of open calls as if each had one micro-batch. */
function passedLayers(
  { model }: Measuring,
  groups: readonly number[],
  measurement: Measurement,
  machines: Seen,
): Pipeline['layers'] {
  const passed = model.layers.map((_, layer) =>
    groups.map((chunks, group) => (measurement.progressOf(group).hasStored(layer) ? chunks : 0)),
  );
  for (const call of [...machines.here.values()].flatMap(({ calls }) => [...calls])) {
    const { collect, chunks, group } = call.request;
    const steps = call.isAnswered ? Number.POSITIVE_INFINITY : (call.part?.passed ?? 0);
    for (const [at, layer] of collect.entries()) {
      const known = passed[layer] ?? [];
      known[group] = Math.max(
        known[group] ?? 0,
        Math.min(chunks.length, steps - at * chunks.length),
      );
    }
  }
  return model.layers.map(({ multiplications }, layer) => {
    return { multiplications, passed: passed[layer]?.reduce((sum, each) => sum + each, 0) ?? 0 };
  });
}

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

type OfPeer = Extract<MeasurementEffect, { kind: 'slow' | 'broken' | 'far' }>;

/** The text that follows the machine's name. */
function noticeOf(effect: OfPeer): string {
  switch (effect.kind) {
    case 'slow':
      return `is ${effect.times.toFixed(0)} times slower than it announced and gets fewer layers`;
    case 'broken':
      // The usual cause is a switch that drops large packets.
      return 'is left out because its connection keeps dropping: check the cable and MTU';
    case 'far':
      return `${farTexts[effect.gets]} (${linkText(effect.link)})`;
  }
}

const farTexts = {
  groups: 'measures whole groups of chunks, to send less over its internet connection',
  layers: 'measures layers over its internet connection',
  nothing: 'is not used for measuring: the others would wait for its internet connection',
};

function linkText({ toBytesPerSecond, fromBytesPerSecond }: LinkSpeed): string {
  const megabytes = (bytes: number): string => (bytes / 1e6).toFixed(1);
  return `${megabytes(toBytesPerSecond)} MB/s out, ${megabytes(fromBytesPerSecond)} back`;
}
