/**
 * Builds a folder that is ready to upload, with everything needed to reproduce it.
 *
 *   ReleaseRequest ──▶ carry/: what stays of an earlier release ──▶ run.ts makes the rest ──▶ finish-release.ts
 *
 * The lockfile is written last and signed: a folder without one is unfinished, and the same command resumes it.
 * Outputs may stay on other machines. Read next: core/release/lock.ts; docs/release.md.
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { LockedOutput, LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest, ReleaseRequest } from '../../../proto/requests/requests.ts';
import { headFile } from '../../core/plan/mmproj.ts';
import { withUsefulPreset } from '../../core/recipe/best.ts';
import type { Recipe } from '../../core/recipe/recipe.ts';
import type { Entry } from '../../core/release/update/change-types.ts';
import { withMeasuredKeys } from '../../core/release/update/measured-keys.ts';
import { whyOnlyEstimated } from '../../core/run/estimated-mixes.ts';
import { assert } from '../../util/assert.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { inlineRecipe } from '../inputs/open-recipe.ts';
import { requireSpace } from '../runs/disk-space.ts';
import { reportPlan } from '../runs/estimate.ts';
import { openRun, type Run } from '../runs/open-run.ts';
import { releaseDestination } from '../runs/output-paths.ts';
import { recommend } from '../runs/recommend.ts';
import { finishRun, makeOutputs } from '../runs/run.ts';
import type { RunResult } from '../runs/seal.ts';
import {
  checkRequest,
  resolveOptions,
  selectOutputs,
  withPossibleMixes,
} from '../runs/select-outputs.ts';
import { readHeaders, type Session, type SessionContext, withSession } from '../runs/session.ts';
import { outputFaults } from '../shared/faults.ts';
import { doneEvent } from '../shared/progress.ts';
import { AttestationLog } from './attestation-log.ts';
import type { EarlierRelease } from './carry/earlier-release.ts';
import { type PlannedCarrying, planCarrying, type Updating } from './carry/plan-carrying.ts';
import { clearHead, keptHead, type LockedHead, planHead } from './draft-head.ts';
import { explainConflict, joinExisting } from './existing-release.ts';
import { type Delivered, type ReleaseParts, ReleaseWriter } from './finish-release.ts';
import { checkNewFolder } from './guarded-folder.ts';
import { readGiven } from './rebuilders.ts';
import { readOwnCard } from './release-card.ts';
import { checkNames, ReleaseInputs } from './release-inputs.ts';
import type { Making, PreviousRelease, ReleasePorts } from './release-ports.ts';

// Uploads through LFS may still end at 50 GB, although the hub stores larger files.
const HUB_PARTS = { splitMaxBytes: 20_000_000_000, splitAboveBytes: 45_000_000_000 } as const;

const ONLY_Q8_0 =
  'quantd cannot run this model, so the release has only Q8_0; for smaller mixes, add --best --imatrix FILE, with a file from llama-imatrix';

/** A release whose source is open, and whose run is resolved. */
export interface OpenRelease {
  readonly run: Run;
  /** As it was asked for, with the content of its recipe. */
  readonly request: ReleaseRequest;
  /** The release that the folder had before. */
  readonly existing: PureLock | undefined;
  /** Makes the outputs with the machines of the run's ports. */
  makeOutputs(): Promise<RunResult>;
  /** Scores the outputs, writes all other files, and signs. */
  finish(result: RunResult, delivered?: Delivered): Promise<readonly LockedOutput[]>;
}

export interface ReleaseOptions {
  readonly previous?: PreviousRelease;
  readonly updating?: Updating;
  /** Whether to make only as many outputs as the disk has space for. */
  readonly inBatches?: boolean;
}

type ReleaseContext = Omit<SessionContext, 'ports'> &
  Omit<ReleaseOptions, 'inBatches'> & { readonly batch?: number | undefined };

/**
 * @returns the entries that are left for later batches
 * @throws FaultError if the run cannot finish; the same command resumes
 */
export async function release(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  report: Report,
  drain: AbortSignal,
  { inBatches, ...options }: ReleaseOptions = {},
): Promise<readonly Entry[]> {
  const context = { ...options, report, drain };
  const batch = inBatches ? await findBatch(asked, ports, context) : undefined;
  return await withProducer(asked, ports, { ...context, batch }, async (producer) => {
    const { postponed } = producer;
    if (postponed.length > 0) {
      const names = postponed.map(({ name }) => name).join(', ');
      const text = `the disk is too small for all types at once: ${names} will follow after an upload`;
      report({ type: 'notice', text });
    }
    await producer.produce();
    return postponed;
  });
}

/** The number of entries that fit on the disk together; it may exceed their count. */
async function findBatch(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  context: ReleaseContext,
): Promise<number> {
  const updating = context.updating && { ...context.updating, onPlanned: async () => true };
  const quiet = { ...context, updating, report: () => undefined };
  for (let batch = Number.MAX_SAFE_INTEGER; ;) {
    const { entries, fits } = await withProducer(
      { ...asked, dryRun: true },
      ports,
      { ...quiet, batch },
      async (producer) => ({ entries: producer.entries, fits: await producer.fitsOnDisk() }),
    ).catch((error: unknown) => {
      // The run itself reports what is wrong with the request.
      if (error instanceof FaultError) return { entries: 0, fits: true };
      throw error;
    });
    if (fits || entries <= 1) return batch;
    batch = entries - 1;
  }
}

/** For a release that another machine makes, and that therefore carries nothing. */
export function withRelease<Result>(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  context: Omit<SessionContext, 'ports'>,
  use: (opened: OpenRelease) => Promise<Result>,
): Promise<Result> {
  return withProducer({ ...asked, replaceTypes: true }, ports, context, async (producer) =>
    use(await producer.openRun()),
  );
}

/** Calls `use` again if the run restarts. */
async function withProducer<Result>(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  context: ReleaseContext,
  use: (producer: ReleaseProducer) => Promise<Result>,
): Promise<Result> {
  const { report, drain, previous, updating, execution } = context;
  const request = await inlineRecipe(asked, ports);
  const isNamed = (previous ?? updating)?.isNamed ?? request.shareCalibration === true;
  if (isNamed && updating === undefined) checkNames(request, ports);
  const key = await ports.identity();
  const given = await readGiven(request, ports);
  const own = await readOwnCard(request, ports);
  const making = { report, drain, key, previous, isNamed, given, own, startMs: ports.clock.now() };
  const command = toQuantize(request, isNamed, ports);
  const { request: quantize, quantization } = await checkRequest(command, ports, false);
  assert(quantize.kind === 'quantize', 'a release quantizes');
  const opening = { ...context, request, command, commandRecipe: quantization?.recipe };
  return await withSession(quantize, { ports, report, drain, execution }, async (session) =>
    use(await ReleaseProducer.open(session, opening, making, ports)),
  );
}

function toQuantize(
  request: ReleaseRequest,
  isNamed: boolean,
  ports: ReleasePorts,
): QuantizeRequest {
  const { imatrix, keepSplit, splitMaxBytes, splitMaxTensors } = request;
  const {
    addRebuilt,
    card,
    mtp,
    replaceTypes,
    publish,
    isPreset,
    dryRun = false,
    ...wanted
  } = request;
  const isAsked = keepSplit || splitMaxBytes !== undefined || splitMaxTensors !== undefined;
  return {
    ...wanted,
    ...(isAsked ? {} : HUB_PARTS),
    kind: 'quantize',
    dryRun,
    shareCalibration: isNamed,
    // The path of the matrix must not change any byte.
    ...(imatrix && { imatrix: { ...imatrix, given: ports.splitPath(imatrix.path).file } }),
  };
}

interface Opening extends ReleaseContext {
  readonly request: ReleaseRequest;
  /** The same as a quantization. */
  readonly command: QuantizeRequest;
  readonly commandRecipe: Recipe | undefined;
}

/** What the folder adds to a command. */
interface Joined {
  readonly request: QuantizeRequest;
  readonly lockFile?: LockFile | undefined;
  /** Set if outputs may be carried. */
  readonly earlier?: EarlierRelease | undefined;
  readonly keptHead?: LockedHead | undefined;
}

/** A reproduction and an update have all they need in their lockfile. */
async function joinFolder(
  session: Session,
  { request: asked, command, previous, updating }: Opening,
  folder: { described: DescribedSource; outDir: string; inputs: ReleaseInputs },
  ports: ReleasePorts,
): Promise<Joined> {
  if (previous !== undefined) return { request: command };
  if (updating !== undefined) {
    const { earlier } = updating;
    const request = withPossibleMixes(command, folder.described, session.report);
    return { request, lockFile: earlier.lockFile, earlier };
  }
  const { described, outDir, inputs } = folder;
  const into = { outDir, replaceTypes: asked.replaceTypes, calibration: command.calibration };
  const canCalibrate = described.measured !== undefined;
  const useful = asked.isPreset ? withUsefulPreset(command, canCalibrate) : command;
  if (command.best && !useful.best && whyOnlyEstimated(described) !== undefined)
    session.report({ type: 'notice', text: ONLY_Q8_0 });
  const implied = await resolveOptions(useful, described, session);
  const { request, lockFile, earlier, here } = await joinExisting(implied, into, ports, session);
  if (lockFile === undefined && !request.overwrite)
    await checkNewFolder(outDir, inputs.copies, ports);
  const hasHead =
    asked.mtp === undefined && lockFile && here?.has(headFile(lockFile.lock.model.name));
  return {
    request,
    lockFile,
    earlier,
    keptHead: hasHead ? await keptHead(lockFile.lock, folder, ports, session.drain) : undefined,
  };
}

/** Only a release that carries outputs, or postpones some, has more than its selection. */
type ReleasePlan = Pick<PlannedCarrying, 'selection'> & Partial<PlannedCarrying>;

class ReleaseProducer {
  readonly #session: Session;
  readonly #opening: Opening;
  readonly #parts: ReleaseParts;
  readonly #plan: ReleasePlan;
  readonly #making: Making;
  readonly #ports: ReleasePorts;

  private constructor(
    session: Session,
    opening: Opening,
    parts: ReleaseParts,
    plan: ReleasePlan,
    making: Making,
    ports: ReleasePorts,
  ) {
    this.#session = session;
    this.#opening = opening;
    this.#parts = parts;
    this.#plan = plan;
    this.#making = making;
    this.#ports = ports;
  }

  static async open(
    session: Session,
    opening: Opening,
    making: Making,
    ports: ReleasePorts,
  ): Promise<ReleaseProducer> {
    const { request: asked, commandRecipe, updating, batch } = opening;
    const inputs = new ReleaseInputs(asked, making.isNamed, ports, making);
    await inputs.readFirst(session.source);
    const headers = await readHeaders(session);
    const described = { ...headers, whole: withMeasuredKeys(headers.whole, asked.measuredKeys) };
    const outDir = updating?.earlier.outDir ?? releaseDestination(asked.out, described.name).outDir;
    inputs.noteModel(described);
    const head = await planHead(asked, { described, outDir }, ports, making);
    const joined = await joinFolder(session, opening, { described, outDir, inputs }, ports);
    const { earlier, lockFile } = joined;
    const checked = await checkRequest(joined.request, ports);
    const destination = { outDir, isRelease: true };
    const whole = await selectOutputs(session, described, destination, checked, commandRecipe);
    const keepsHead = updating?.keepsHead ?? head === undefined;
    const carrying = { earlier, updating, batch, keepsHead, inputs, commandRecipe };
    const plan: ReleasePlan =
      earlier === undefined && batch === undefined
        ? { selection: whole }
        : await planCarrying(session, checked, whole, carrying, ports).catch((error: unknown) => {
            throw explainConflict(error, asked, lockFile?.lock, outDir);
          });
    const { request } = plan.selection.outputs;
    assert(request.kind === 'quantize', 'a release quantizes');
    const parts = {
      asked,
      request,
      source: session.source,
      described: plan.selection.described,
      outDir,
      existing: lockFile,
      carried: plan.carried,
      weights: plan.weights,
      head,
      keptHead: joined.keptHead,
      inputs,
      log: new AttestationLog(ports.openFolder(outDir), making.key),
    };
    return new ReleaseProducer(session, opening, parts, plan, making, ports);
  }

  /** The number of types and sizes that this batch makes. */
  get entries(): number {
    return this.#plan.work?.made.length ?? 0;
  }

  get postponed(): readonly Entry[] {
    return this.#plan.work?.postponed ?? [];
  }

  async fitsOnDisk(): Promise<boolean> {
    if (this.#plan.work?.hasRun === false) return true;
    try {
      const { disk, stream } = (await this.openRun()).run.strategy;
      requireSpace([...disk.required, ...(stream?.temporary ?? disk.calibration)]);
      return true;
    } catch (error) {
      if (error instanceof FaultError && error.kind === outputFaults.notEnoughDisk) return false;
      throw error;
    }
  }

  async produce(): Promise<void> {
    const { asked, existing, outDir } = this.#parts;
    const { work, isCurrent } = this.#plan;
    const lacksInputs = asked.dryRun && this.#opening.updating?.hasInputs === false;
    if (isCurrent || work?.hasRun === false || lacksInputs) return await this.#finishWithoutRun();
    try {
      const opened = await this.openRun();
      if (asked.dryRun) await reportPlan(opened.run);
      else await opened.finish(await opened.makeOutputs());
    } catch (error) {
      throw explainConflict(error, asked, existing?.lock, outDir);
    }
  }

  async openRun(): Promise<OpenRelease> {
    const { asked, head, log, existing, carried } = this.#parts;
    const [ports, { command }] = [this.#ports, this.#opening];
    const onAttested = log.attest.bind(log);
    const run = await openRun(this.#session, this.#plan.selection, { head, onAttested });
    return {
      run,
      request: asked,
      existing: existing?.lock,
      // Once it has a plan, a resumed run overwrites nothing. The head is built much later.
      makeOutputs: () => makeOutputs(run, async () => head && (await clearHead(head, ports))),
      finish: async (result, delivered) => {
        const parts = { ...this.#parts, source: run.source };
        const made = { run, result, delivered };
        const outputs = await new ReleaseWriter(parts, made, this.#making, ports).write();
        const scores = new Map(
          outputs.map(({ file, score, overflows }) => [file, score && { ...score, overflows }]),
        );
        // The run knows only its own outputs, among which the best file may not be.
        const isWhole = carried === undefined && this.postponed.length === 0;
        if (command.best && isWhole) recommend(run, result, { outputs: scores }, command.sizes);
        await finishRun(run, result);
        return outputs;
      },
    };
  }

  async #finishWithoutRun(): Promise<void> {
    const { source, report, startMs } = this.#session;
    if (!this.#parts.asked.dryRun && !this.#plan.isCurrent)
      await new ReleaseWriter(this.#parts, undefined, this.#making, this.#ports).write();
    await source.remote?.forget(true);
    report(doneEvent(this.#ports.clock, startMs));
  }
}
