/**
 * Improves a placement by moving single layers from one stage to another.
 *
 *   stages + the time of a run with them ──▶ the best move, while one saves time ──▶ stages
 */

import type { Stage, StageRequest } from './stages.ts';

// The model of a run is no more exact than this, and even shares are the safer choice.
const GAIN_MIN = 0.01;

export function moveLayers(
  request: StageRequest,
  stages: readonly Stage[],
  secondsOf: (stages: readonly Stage[]) => number,
): readonly Stage[] {
  let [best, least] = [stages, (1 - GAIN_MIN) * secondsOf(stages)];
  for (const moved of movesOf(stages)) {
    const seconds = moved.every((stage) => isPossible(request, stage)) ? secondsOf(moved) : least;
    if (seconds < least) [best, least] = [moved, seconds];
  }
  return best === stages ? stages : moveLayers(request, best, secondsOf);
}

/** One stage gets a layer more and another one less; those between them shift. An empty stage is left out. */
function* movesOf(stages: readonly Stage[]): Generator<Stage[]> {
  for (const taker of stages.keys()) {
    for (const giver of stages.keys()) {
      const shift = (at: number): number => Number(at > taker) - Number(at > giver);
      if (taker === giver) continue;
      yield stages
        .map(({ from, to, peers }, at) => ({
          from: from + shift(at),
          to: to + shift(at + 1),
          peers,
        }))
        .filter(({ from, to }) => from < to);
    }
  }
}

function isPossible({ layers, mayCut, peers }: StageRequest, stage: Stage): boolean {
  const bytes = layers.slice(stage.from, stage.to).reduce((sum, each) => sum + each.sourceBytes, 0);
  const fits = peers.every(
    ({ peer, isLocal, spaceBytes }) =>
      isLocal || bytes <= spaceBytes || !stage.peers.includes(peer),
  );
  return fits && (stage.from === 0 || mayCut(stage.from));
}
