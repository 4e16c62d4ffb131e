/**
 * Draft head: makes the MTP head of a release, from a source of its own.
 *
 *   --mtp ──▶ planHead: does it fit the model ──▶ makeHead: a run of its own ──▶ its lines for the lockfile
 */

import type { EventOf, Report, RunEvent } from '../../../proto/api.ts';
import { assert } from '../../../proto/assert.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/lockfile.ts';
import {
  type QuantizeRequest,
  quantizeRequest,
  type ReleaseRequest,
} from '../../../proto/requests.ts';
import { hex } from '../../core/ids/unit-id.ts';
import { checkHead } from '../../core/models/gemma4-assistant.ts';
import { describeGguf } from '../../core/models/gguf-model.ts';
import { planOutputs } from '../../core/plan/outputs.ts';
import { headFile } from '../../core/plan/towers.ts';
import { makeFaults } from '../../core/release/make-faults.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { type FinishedRun, run } from '../runs/run.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { ExistingPorts } from './existing-release.ts';
import { evenPieces, hashPieces } from './hash-pieces.ts';
import { withFile } from './release-documents.ts';
import { type InputPorts, ReleaseInputs } from './release-inputs.ts';

export interface PlannedHead {
  readonly request: QuantizeRequest;
  readonly output: EventOf<'plan'>['outputs'][number];
}

export interface LockedHead {
  readonly source: PureLock['source'];
  readonly outputs: PureLock['outputs'];
}

/**
 * Reads only headers, so that a wrong head is refused before the model takes its hours.
 * @throws FaultError otherHead, or a fault of the head's source
 */
export async function planHead(
  { mtp, hub, keepSource, overwrite }: ReleaseRequest,
  { described, place }: Pick<FinishedRun, 'described' | 'place'>,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<PlannedHead | undefined> {
  if (mtp === undefined) return undefined;
  const request = quantizeRequest.parse({
    ...{ kind: 'quantize', source: mtp, hub, keepSource, overwrite, out: place },
    // A worse head proposes worse tokens, and this one is small beside its model.
    types: ['Q8_0'],
    // Neither follows from where the head lies.
    name: `${described.name}-assistant`,
    file: headFile(described.name),
  });
  const head = await describeHead(request, ports, signal);
  checkHead(head.model, described.model);
  const { recipe } = await openRecipe(request, ports);
  const options = { ...optionsOf(request), importance: undefined };
  const [plan] = planOutputs(head.model, head.name, recipe.outputs, options);
  assert(plan !== undefined, 'a type has its output');
  const { file, ftype, layout, bitsPerWeight } = plan;
  const sizes = { bytes: layout.fileBytes, bitsPerWeight, bytesDone: 0, fallbacks: 0 };
  return { request, output: { file, ftype: ftype.name, ...sizes } };
}

async function describeHead(
  request: QuantizeRequest,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<DescribedSource> {
  try {
    const source = await ports.openSource(request.source, { ...request, signal });
    try {
      return await describeSource(source, request, ports, signal);
    } finally {
      await source.remote?.forget(true);
      await source.close();
    }
  } catch (cause) {
    if (!(cause instanceof FaultError)) throw cause;
    // The same fault could be one of the model.
    const why = ['of --mtp', cause.detail.why].filter(Boolean).join(': ');
    throw new FaultError(cause.kind, { ...cause.detail, why }, { cause });
  }
}

/** With `--overwrite` deletes the head that is there. Never rejects: `makeHead` meets the same fault. */
export async function clearHead(
  { request, output: { file } }: PlannedHead,
  { openFolder }: Pick<RunPorts, 'openFolder'>,
): Promise<void> {
  if (!request.overwrite) return;
  const folder = openFolder(request.out);
  await Promise.allSettled([folder.remove(file), folder.remove(`${file}.part`)]);
}

/** @param lockOf gives the lines of the sealed file, while its source is still open */
export async function makeHead(
  { request }: PlannedHead,
  ports: RunPorts & InputPorts,
  telling: { readonly report: Report; readonly drain: AbortSignal },
  lockOf: (made: FinishedRun, files: PureLock['source']['files']) => Promise<LockedHead>,
): Promise<LockedHead> {
  const { report, drain } = telling;
  const inputs = new ReleaseInputs({ ...request, kind: 'release' }, false, ports, telling);
  // The release has one plan and one end.
  const tell: Report = (event) => {
    if (['output', 'progress', 'notice', 'mismatch'].includes(event.type)) report(event);
  };
  let lines: LockedHead | undefined;
  await run(request, ports, tell, drain, {
    finish: async (made) => {
      lines = await lockOf(made, await inputs.sourceFiles(made, undefined));
    },
  });
  assert(lines !== undefined, 'a run that ends has been finished');
  return lines;
}

/** An event of the model's run, as one of the whole release. */
export function withHead(event: RunEvent, head: PlannedHead | undefined): RunEvent {
  if (head === undefined) return event;
  if (event.type === 'plan') return { ...event, outputs: [...event.outputs, head.output] };
  return event.type === 'done' && event.outputs ? { ...event, outputs: event.outputs + 1 } : event;
}

/**
 * The head of a release stays in it until its maker deletes the file.
 * @param lock of a folder that has that file, finished or not
 * @throws FaultError keptHead if it is not the file of the lockfile, or does not fit the model
 */
export async function keptHead(
  lock: PureLock,
  { described, place }: Pick<FinishedRun, 'described' | 'place'>,
  ports: RunPorts & ExistingPorts,
  signal: AbortSignal,
): Promise<LockedHead | undefined> {
  const file = headFile(lock.model.name);
  const output = lock.outputs.find((each) => each.file === file);
  if (lock.mtp === undefined || output === undefined) return undefined;
  const folder = await ports.openRelease(place);
  if (!(await folder.list()).some((entry) => entry.file === file)) {
    throw new FaultError(makeFaults.keptHead, { file: `${file}.part`, why: 'it is unfinished' });
  }
  const telling = { onBytes: () => undefined, signal };
  const digest = await withFile(folder, file, (it) => hashPieces(it, evenPieces(it.bytes), telling));
  if (hex(digest) !== output.sha256) {
    throw new FaultError(makeFaults.keptHead, { file, why: 'it is not the one of the lockfile' });
  }
  // With --overwrite the model may be another one.
  const source = await ports.openSource(`${place}/${file}`, { signal });
  try {
    checkHead(describeGguf(await openGguf(source, file, signal)), described.model);
  } catch (cause) {
    if (!(cause instanceof FaultError)) throw cause;
    throw new FaultError(makeFaults.keptHead, { file, why: cause.detail.why }, { cause });
  } finally {
    await source.close();
  }
  return { source: lock.mtp, outputs: [output] };
}
