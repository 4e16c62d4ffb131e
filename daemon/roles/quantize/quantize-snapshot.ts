/** Reports what each machine in a quantization is doing, and the progress of its tensors. */

import type { RunProgress } from '../../../proto/formats/run-record.ts';
import type { Lease, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { MapRow } from '../../../proto/reports/overview.ts';
import { sum } from '../../core/estimate/times.ts';
import type { Activity, Snapshot } from '../../core/overview/snapshot.ts';
import { type MappedTask, tensorMap } from '../../core/overview/tensor-map.ts';
import type { Task } from '../../core/plan/plan.ts';
import { limitTexts } from '../../core/schedule/balance.ts';
import type { Schedule, ScheduleEvent } from '../../core/schedule/schedule.ts';
import { storedBytes } from '../outputs/output-assembler.ts';
import type { Machines } from '../shared/machines.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { CoordinatorParts } from './coordinator-parts.ts';

type Parts = Pick<CoordinatorParts, 'plan' | 'assemblers' | 'proof'>;

export class QuantizeSnapshot implements Snapshot {
  readonly #parts: Parts;
  readonly #schedule: Schedule;
  readonly #machines: Pick<Machines<Lease, unknown>, 'activities' | 'here'>;
  /** Tasks that must still be made; undefined when the schedule must be asked again. */
  #known: Set<number> | undefined;
  #seconds: readonly number[] | undefined;

  constructor(
    parts: Parts,
    schedule: Schedule,
    machines: Pick<Machines<Lease, unknown>, 'activities' | 'here'>,
  ) {
    this.#parts = parts;
    this.#schedule = schedule;
    this.#machines = machines;
  }

  /** Called after the schedule has processed the event. */
  note(event: ScheduleEvent): void {
    if (event.kind === 'extents-lost') this.#known = undefined;
    if (event.kind === 'task-answered') this.#ask(event.task);
    if (event.kind !== 'extents-stored') return;
    const extents = this.#parts.plan.outputs[event.output]?.extents;
    for (const extent of event.extents) this.#ask(extents?.[extent]?.task ?? -1);
  }

  #ask(task: number): void {
    if (this.#known?.has(task) && this.#schedule.wanted(task).length === 0)
      this.#known.delete(task);
  }

  machines(): ReadonlyMap<PeerId, Activity> {
    return this.#machines.activities((peer, calls) => {
      if (calls.length === 0) return { waitsFor: this.#whyIdle() };
      const isLocal = peer === LOCAL_PEER;
      const source = this.#parts.proof ? 'the hub' : isLocal ? 'its disk' : 'the network';
      const waitsFor = calls.every(({ isAnswered }) => isAnswered)
        ? 'its blocks are being written to the files'
        : `the weights for its task are being read from ${source}`;
      return { work: 'quantizing', waitsFor };
    });
  }

  #whyIdle(): string {
    if (this.#schedule.waiting > 0)
      return 'the disk space that it may use is too small for the next task';
    const { limit } = this.#schedule;
    if (limit !== undefined && this.#left.size > 0) return `cannot help: ${limitTexts[limit]}`;
    if (this.#left.size > 0) return 'has finished its share; the others are finishing theirs';
    return 'all blocks are computed; the files are being verified';
  }

  stuck(): string | undefined {
    const { waiting, leases } = this.#schedule;
    if (waiting === 0 || leases > 0) return undefined;
    const why =
      this.#machines.here.size > 1 ? 'no connected worker can take them' : 'none is connected';
    return `${waiting} tasks are waiting for a worker, and ${why}`;
  }

  share(secondsOf: (task: Task) => number, progress: RunProgress): number | undefined {
    if (progress.stage !== 'quantize') return undefined;
    const { tasks, sourceBytes } = this.#parts.plan;
    this.#seconds ??= tasks.map(secondsOf);
    const all = sum(this.#seconds);
    let left = 0;
    for (const task of this.#left) left += this.#seconds[task] ?? 0;
    // Half by the kernels' time, half by bytes, which are read, sent and written whatever their type.
    const bytesLeft = progress.bytesTotal - progress.bytesDone;
    return all > 0 ? 1 - (left / all + bytesLeft / sourceBytes) / 2 : undefined;
  }

  shareRead(): number {
    const { assemblers } = this.#parts;
    const read = sum(assemblers.map(({ bytesReadAhead = 0 }) => bytesReadAhead));
    return Math.min(1, read / Math.max(1, sum(assemblers.map(storedBytes))));
  }

  tensors(): MapRow[] {
    const leased = new Set(
      [...this.#machines.here.values()].flatMap(({ calls }) =>
        [...calls].flatMap(({ request }) => request.tasks.map(({ task }) => task)),
      ),
    );
    const left = this.#left;
    return tensorMap(
      this.#parts.plan.tasks.map(({ tensor }, task): MappedTask => {
        return { tensor: tensor.name, cell: !left.has(task) ? '#' : leased.has(task) ? 'w' : 'o' };
      }),
    );
  }

  outputBytes(): Map<string, number> {
    return new Map(this.#parts.assemblers.map((each) => [each.output.file, storedBytes(each)]));
  }

  get #left(): Set<number> {
    this.#known ??= new Set(
      [...this.#parts.plan.tasks.keys()].filter((task) => this.#schedule.wanted(task).length > 0),
    );
    return this.#known;
  }
}
