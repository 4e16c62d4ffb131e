/**
 * Decides whether another machine can execute a request, and describes it for that machine.
 *
 *   SpreadRequest ──▶ the source's headers ──▶ Assign, its estimate, and what an earlier daemon knew of it
 */

import {
  ASSIGNMENT_BYTES_MAX,
  type Assignment,
  type SpreadRequest,
} from '../../../proto/assignment.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  modelStateFile,
  parseSpreadState,
  SPREAD_STATE_FILE,
  SPREAD_STATE_VERSION,
  type SpreadState,
} from '../../../proto/formats/spread-record.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { Ask, Assign, RunId } from '../../../proto/peer/peer-messages.ts';
import { estimating } from '../../core/estimate/estimate-run.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import { bytesOf } from '../../core/mix/targets.ts';
import { headFile } from '../../core/plan/mmproj.ts';
import { totalLoad } from '../../core/schedule/task-costs.ts';
import {
  assignmentId,
  assignmentOf,
  encodeJson,
  pinnedSource,
} from '../../core/spread/assignment.ts';
import { countQuickBytes } from '../../core/spread/quick-blocks.ts';
import type { SoloWork } from '../../core/spread/solo-work.ts';
import { inTurns } from '../../util/in-turns.ts';
import { inlineRecipe } from '../inputs/open-recipe.ts';
import { type OpenRelease, withRelease } from '../release/release.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import { findDisk, requireSpace, unwrittenBytes } from '../runs/disk-space.ts';
import { benchmarkRun, planExpected } from '../runs/estimate.ts';
import { inRunOrder } from '../runs/forecast.ts';
import type { Run } from '../runs/open-run.ts';
import { findExisting } from '../runs/output-records.ts';
import { withQuantize } from './open-quantize.ts';

export interface SpreadPlan {
  readonly kind: 'spread';
  readonly id: RunId;
  readonly assign: Assign;
  /** The source at the commit that was found. */
  readonly source: string;
  /** The path of each of the user's texts, by its SHA-256. */
  readonly texts: ReadonlyMap<string, string>;
  readonly work: SoloWork;
  /** What a guest's user is asked; or why guests cannot help. */
  readonly guests: { readonly ask: Ask } | { readonly why: string };
  readonly outDir: string;
  readonly stateFile: string;
  readonly state: SpreadState;
}

interface Unspread {
  readonly kind: 'ordinary';
  readonly why: string;
}

// Tokenizers, templates and cards are smaller. Weights in other formats, which nobody downloads, are not.
const SMALL_FILE_BYTES = 64 * 1024 * 1024;
// An interrupted download loses its unfinished fragments, for which a guest's user should not be asked again.
const RETRIED_SHARE = 0.1;
const RETRIED_BYTES_MAX = 64 * 1024 * 1024;

/** @throws FaultError for what is wrong with the request or the model, wherever it would run */
export async function planSpread(
  request: SpreadRequest,
  ports: ReleasePorts,
  drain: AbortSignal,
): Promise<SpreadPlan | Unspread> {
  const why = whyOnlyHere(request);
  if (why !== undefined) return { kind: 'ordinary', why };
  const context = { report: () => undefined, drain, execution: 'delegated' } as const;
  // The estimate is for one machine like this one, which can time its kernels even without threads.
  const offer = {
    ...ports.offer,
    bytesPerSecond: 1,
    multiplicationsPerSecond: 1,
    cards: undefined,
  };
  const alone = { ...ports, offer, network: () => undefined, skipsWeights: true };
  if (request.kind === 'release') {
    return await withRelease({ ...request, replaceTypes: true }, alone, context, (release) =>
      planOpened(
        {
          ...release,
          stateFile: SPREAD_STATE_FILE,
          readState: (id) => readReleaseState(release, id, ports),
        },
        ports,
      ),
    );
  }
  const inlined = await inlineRecipe({ ...request, kind: 'release' }, ports);
  const command = { ...inlined, kind: 'quantize', dryRun: false } as const;
  return await withQuantize(command, { ...context, ports: alone }, (run) => {
    const stateFile = modelStateFile(run.described.name);
    const readState = (id: RunId) => readModelState(run, stateFile, id);
    return planOpened({ run, request: command, stateFile, readState }, ports);
  });
}

interface OpenRequest {
  readonly run: Run;
  /** With the content of its recipe. */
  readonly request: SpreadRequest;
  readonly stateFile: string;
  /** Undefined if the folder has anything that only an ordinary run can resume or extend. */
  readonly readState: (id: RunId) => Promise<SpreadState | undefined>;
}

async function planOpened(
  { run, request, stateFile, readState }: OpenRequest,
  ports: ReleasePorts,
): Promise<SpreadPlan | Unspread> {
  const { spec, source, text } = run;
  const { remote, named: file, merged } = source;
  if (merged !== undefined || remote === undefined)
    return { kind: 'ordinary', why: 'its source is an adapter' };
  if (remote.folder !== undefined)
    return { kind: 'ordinary', why: 'its source is a folder of a repository' };
  const given = request.calibration?.files ?? [];
  const texts = given.map(({ path, given: _, ...options }, at): Assignment['texts'][number] => {
    const { bytes = 0, sha256 = '' } = text?.files[at] ?? {};
    return { ...options, name: ports.splitPath(path).file, bytes, sha256 };
  });
  const { hubUrl, repository, commit } = remote;
  const assign: Assign = {
    kind: 'assign',
    origin: { hubUrl, repository, commit },
    description: encodeJson(assignmentOf(request, { file, texts })),
  };
  if (assign.description.length > ASSIGNMENT_BYTES_MAX)
    return { kind: 'ordinary', why: `its recipe takes more than ${ASSIGNMENT_BYTES_MAX} bytes` };
  const id = assignmentId(assign, ports.sha256);
  const state = await readState(id);
  if (state === undefined)
    return { kind: 'ordinary', why: 'its folder has outputs of another run' };
  if (!request.dryRun) await requireOutputSpace(run, ports);
  return {
    kind: 'spread',
    id,
    assign,
    state,
    stateFile,
    outDir: spec.outDir,
    source: pinnedSource(assign.origin, file),
    texts: new Map(texts.map(({ sha256 }, at) => [sha256, given[at]?.path ?? ''])),
    work: await estimateWork(run),
    guests: await offerToGuests(run, assign, texts.length > 0),
  };
}

function whyOnlyHere(request: SpreadRequest): string | undefined {
  const { source, imatrix, hub, assembly, keepSource, keepMoments, stream } = request;
  if (!source.startsWith(HUB_PREFIX)) return 'its source is not on a hub';
  if (hub?.offline === true) return 'the hub is switched off';
  if (imatrix !== undefined) return 'it is given an imatrix';
  if (request.like !== undefined) return 'it takes its types from another file';
  if (request.file !== undefined) return '--out names a file';
  const isPlaced = assembly !== undefined || keepSource || keepMoments || stream;
  return isPlaced ? 'its options say where files are kept' : undefined;
}

async function requireOutputSpace({ spec }: Run, ports: ReleasePorts): Promise<void> {
  const outputs = [...spec.expected.named, ...spec.expected.mixes.flat()];
  const bytes = await unwrittenBytes(spec.outDir, outputs, ports);
  requireSpace([{ name: 'outputs', bytes, disk: await findDisk(spec.outDir, ports) }]);
}

/** Files of other models and types are no obstacle. */
async function readModelState(
  { spec, described, ports }: Run,
  stateFile: string,
  id: RunId,
): Promise<SpreadState | undefined> {
  const stored = await ports.openFolder(spec.outDir).read(stateFile);
  const state = stored && parseState(stored);
  if (state?.run === id) return state;
  const matrix = spec.calibration ? [{ file: matrixName(described.name) }] : [];
  const existing = await findExisting(spec.outDir, [...spec.expected.files, ...matrix], ports);
  return existing.size > 0 && !spec.request.overwrite
    ? undefined
    : { v: SPREAD_STATE_VERSION, run: id, shares: {} };
}

async function readReleaseState(
  { run: { spec, described }, existing }: OpenRelease,
  id: RunId,
  ports: ReleasePorts,
): Promise<SpreadState | undefined> {
  const stored = await ports.openFolder(spec.outDir).read(SPREAD_STATE_FILE);
  const state = stored && parseState(stored);
  if (state?.run === id) {
    const collected = new Set(state.collected?.delivery.outputs.map(({ sha256 }) => sha256));
    const own = existing?.outputs.filter(({ file }) => file !== headFile(described.name)) ?? [];
    return own.every(({ sha256 }) => collected.has(sha256)) ? state : undefined;
  }
  const folder = await ports.openRelease(spec.outDir).catch((error: unknown) => {
    if (!(error instanceof FaultError)) throw error;
  });
  const hasOutputs = (await folder?.list())?.some(({ file }) => /\.gguf(\.part)?$/.test(file));
  return existing || hasOutputs ? undefined : { v: SPREAD_STATE_VERSION, run: id, shares: {} };
}

function parseState(bytes: Uint8Array): SpreadState | undefined {
  return parseSpreadState(new TextDecoder().decode(bytes));
}

/** The estimate of `quantd plan` for this machine's CPU alone, without its present load. */
async function estimateWork(run: Run): Promise<SoloWork> {
  const { spec, described, strategy, ports } = run;
  const { outputs, plan } = await planExpected(run);
  const { request } = await benchmarkRun(run, { outputs, plan }, spec.passes);
  const estimate = await inTurns(estimating({ ...request, slowdown: undefined }), ports.clock);
  const { bytesPerSecond = 0, multiplicationsPerSecond = 0 } = request.peers[0]?.devices.cpu ?? {};
  const { cardShare = 0 } = request.measuring ?? request.scoring ?? {};
  const { work, refining } = totalLoad(plan.tasks);
  const sourceBytes = described.files.reduce((sum, { bytes }) => sum + bytes, 0);
  const temporary = strategy.disk.temporary.filter(({ name }) => name !== 'download');
  const outputBytes = bytesOf(outputs);
  return {
    stages: inRunOrder(run, estimate.stages).flatMap(({ stage, seconds }) =>
      stage === 'download' || seconds === null ? [] : { stage, seconds },
    ),
    speeds: { bytesPerSecond, multiplicationsPerSecond },
    forCards: { cardShare, refiningShare: refining / Math.max(1, work) },
    sourceBytes,
    outputBytes,
    quickBytes: countQuickBytes(outputs),
    extents: plan.outputs.reduce((sum, { extents }) => sum + extents.length, 0),
    diskBytes: temporary.reduce((sum, { bytes }) => sum + bytes, sourceBytes + outputBytes),
    ramBytes: estimate.peers[0]?.ramBytes ?? 0,
  };
}

async function offerToGuests(
  { source, described, ports }: Run,
  { origin }: Assign,
  hasTexts: boolean,
): Promise<SpreadPlan['guests']> {
  if (hasTexts) return { why: 'they get none of your calibration texts' };
  const [largest] = described.files.toSorted((a, b) => b.bytes - a.bytes);
  const isPublic = await ports.guestAccess?.guestNetwork
    ?.isPublic(origin, largest?.file ?? '')
    .catch(() => false);
  if (!isPublic) return { why: `${origin.repository} is not publicly readable without a token` };
  const weights = new Set(described.files.map(({ file }) => file));
  const entries = (await source.list()).filter(
    ({ file, bytes }) => weights.has(file) || bytes <= SMALL_FILE_BYTES,
  );
  const bytes = entries.reduce((sum, one) => sum + one.bytes, 0);
  const retried = Math.min(RETRIED_BYTES_MAX, Math.ceil(RETRIED_SHARE * bytes));
  return { ask: { kind: 'ask', origin, bytes: bytes + retried } };
}
