/** Groups small tasks into leases: each call and signature costs the coordinator's main thread time. */

import { FRAME_BYTES_MAX, mostOf } from '../../../proto/peer/peer-codec.ts';
import type { Digested } from '../importance/channel-scales.ts';
import { ROW_GROUP_BYTES_MAX } from '../models/row-groups.ts';
import type { WantedTask } from './leased-task.ts';
import type { Plan, Task } from './plan.ts';

// With these limits, a single task fits in a frame.
const INLINE_COLUMNS_MAX = 3072;
const INLINE_PIECES_MAX = 4;
// The rest is for the fields that all tasks share, mostly the ids of assemblers.
const MESSAGE_BYTES_MAX = FRAME_BYTES_MAX - 8 * 1024;
// Upper bounds of the encoded parts of a task, without their names.
const TASK_BYTES = 512;
const PIECE_BYTES = 128;
const PLACEMENT_BYTES = 128;
const UTF8_BYTES_MAX = 3;

interface Batch {
  readonly tasks: WantedTask[];
  readonly extents: number;
  readonly sourceBytes: number;
  readonly messageBytes: number;
}

/** Keeps the order. A batch has no more source bytes than one large task. */
export function batchTasks(plan: Plan, wanted: readonly WantedTask[]): WantedTask[][] {
  const batches: Batch[] = [];
  for (const each of wanted) {
    const task = plan.tasks[each.task];
    if (task === undefined) throw new Error(`the plan has no task ${each.task}`);
    const single: Batch = {
      tasks: [each],
      extents: each.extents.length,
      sourceBytes: task.group.sourceBytes,
      messageBytes: estimateMessageBytes(task),
    };
    const last = batches.at(-1);
    const joined = last && joinBatches(last, single);
    if (joined && fitsLease(joined)) batches[batches.length - 1] = joined;
    else batches.push(single);
  }
  return batches.map(({ tasks }) => tasks);
}

/** The column weights and channel factors of a task. */
export function listVectors({ importance, means, factors }: Task): Digested[] {
  return [importance, means, factors?.columns, factors?.rows].filter(
    (vector) => vector !== undefined,
  );
}

/** An expert's vectors go with its lease: a pull would cost the main thread more than their bytes do. */
export function listInlineVectors(task: Task): Digested[] {
  const isExpert = task.tensor.shape.length > 2;
  if (!isExpert || task.group.ranges.length > INLINE_PIECES_MAX) return [];
  return listVectors(task).filter(({ values }) => values.length <= INLINE_COLUMNS_MAX);
}

function estimateMessageBytes(task: Task): number {
  let bytes = TASK_BYTES + UTF8_BYTES_MAX * task.tensor.name.length;
  for (const { file } of task.group.ranges) bytes += PIECE_BYTES + UTF8_BYTES_MAX * file.length;
  for (const { placements } of task.extents) bytes += PLACEMENT_BYTES * placements.length;
  for (const { values } of listInlineVectors(task)) bytes += values.byteLength;
  return bytes;
}

function joinBatches(first: Batch, second: Batch): Batch {
  return {
    tasks: [...first.tasks, ...second.tasks],
    extents: first.extents + second.extents,
    sourceBytes: first.sourceBytes + second.sourceBytes,
    messageBytes: first.messageBytes + second.messageBytes,
  };
}

function fitsLease({ tasks, extents, sourceBytes, messageBytes }: Batch): boolean {
  return (
    tasks.length <= mostOf('Lease', 'tasks') &&
    extents <= mostOf('LeaseAnswer', 'made') &&
    sourceBytes <= ROW_GROUP_BYTES_MAX &&
    messageBytes <= MESSAGE_BYTES_MAX
  );
}
