/** Measure sight: tells what the machines of a measurement do, or wait for. */

import type { PeerId, StageLease } from '../../../proto/peer-messages.ts';
import type { Doing, Sight } from '../../core/overview/sight.ts';
import type { Measurement } from '../../core/schedule/measurement.ts';
import type { Machines } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';

export function measureSight(
  measurement: Measurement,
  machines: Pick<Machines<StageLease, unknown>, 'doings' | 'here' | 'share'>,
): Sight {
  const nameOf = (peer: PeerId): string =>
    peer === LOCAL_PEER ? 'the coordinator' : machines.share(peer).name;
  const stageOf = (peer: PeerId) => measurement.stages.find(({ peers }) => peers.includes(peer));
  const whyIdle = (peer: PeerId): string => {
    if (measurement.missing === 0) return 'all chunks have passed; their sums are being added';
    if (stageOf(peer) === undefined) return 'has no layers: others are faster, or have more room';
    return 'has run its layers; the others are still running theirs';
  };
  const running = ({ from, to }: { from: number; to: number }): Doing => {
    const before = measurement.stages.find((stage) => stage.to === from)?.peers ?? [];
    const names = before.map(nameOf).join(', ');
    const input = names === '' ? 'chunks' : `the results of layer ${from - 1} from ${names}`;
    return {
      work: to - from === 1 ? `running layer ${from}` : `running layers ${from} to ${to - 1}`,
      waitsFor: `needs its weights or ${input}`,
    };
  };
  return {
    machines: () =>
      machines.doings((peer, calls) => {
        const open = calls.find(({ isAnswered }) => !isAnswered);
        return open ? running(stageOf(peer) ?? open.request) : { waitsFor: whyIdle(peer) };
      }),
    stuck: () => {
      const here = [...machines.here.values()];
      const hasWork = here.some(({ peer, calls }) => calls.size > 0 || stageOf(peer) !== undefined);
      if (hasWork || measurement.missing === 0) return undefined;
      return 'the layers wait for a worker with threads, memory and disk for them';
    },
  };
}
