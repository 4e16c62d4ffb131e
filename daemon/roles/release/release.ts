/**
 * Builds a folder that is ready to upload, with everything needed to reproduce it.
 *
 *   ReleaseRequest ──▶ run.ts makes the outputs ──▶ digests of every tensor ──▶ card, lockfile, …
 *
 * The lockfile is written last and signed: a folder without one is unfinished, and the same command resumes it.
 * Outputs may stay on other machines. Read next: core/release/lock.ts; docs/release.md.
 */

import type { Build } from '../../../proto/build.ts';
import type { Report } from '../../../proto/events/events.ts';
import { listAccepted } from '../../../proto/events/notices.ts';
import type { CheckedScore } from '../../../proto/events/score.ts';
import type { LockedOutput, LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import type { Makers } from '../../../proto/formats/spread-record.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import type { QuantizeRequest, ReleaseRequest } from '../../../proto/requests/requests.ts';
import { listEmbedderLimits } from '../../core/advice/embedder-limits.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { headFile } from '../../core/plan/mmproj.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type { Recipe } from '../../core/recipe/recipe.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import { rowsOf } from '../../core/release/card/card-rows.ts';
import type { CardParts } from '../../core/release/card/card-text.ts';
import { REBUILT_FILE } from '../../core/release/claims.ts';
import { sharedLabelWarnings } from '../../core/release/hub-labels.ts';
import { GIT_ATTRIBUTES } from '../../core/release/large-files.ts';
import { pureLockOf, requestedOptionsOf } from '../../core/release/lock.ts';
import { pureFiles } from '../../core/release/read-lock.ts';
import { encodeRemoteOutputs } from '../../core/release/remote-outputs.ts';
import { RECIPE_FILE } from '../../core/release/shell.ts';
import type { Verify } from '../../core/release/signature.ts';
import type { FolderFiles, Identity, MergedParts } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { madeEncoders } from '../inputs/open-encoders.ts';
import { inlineRecipe } from '../inputs/open-recipe.ts';
import { referenceOf } from '../measure/measure-source.ts';
import { reportPlan } from '../runs/estimate.ts';
import { openRun, type Run } from '../runs/open-run.ts';
import { releaseDestination } from '../runs/output-paths.ts';
import { recommend } from '../runs/recommend.ts';
import { finishRun, makeOutputs } from '../runs/run.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { findEvent, type RunResult, type SealedOutputs } from '../runs/seal.ts';
import { checkRequest, resolveOptions, selectOutputs } from '../runs/select-outputs.ts';
import { readHeaders, type Session, type SessionContext, withSession } from '../runs/session.ts';
import { Progress } from '../shared/progress.ts';
import { AttestationLog } from './attestation-log.ts';
import { digestTensors } from './digest-tensors.ts';
import { DigestedFolder } from './digested-folder.ts';
import {
  clearHead,
  keptHead,
  type LockedHead,
  makeHead,
  type PlannedHead,
  planHead,
} from './draft-head.ts';
import { type ExistingPorts, joinExisting } from './existing-release.ts';
import { gatherComparisons } from './gather-comparisons.ts';
import { checkNewFolder, guardFolder } from './guarded-folder.ts';
import { type Origin, repositoryOf } from './origin.ts';
import { putOllama } from './put-ollama.ts';
import { gatherClaims, readGiven } from './rebuilders.ts';
import { putCard, readOwnCard, readSourceCard } from './release-card.ts';
import { explainOtherGpu, recordGpus } from './release-gpu.ts';
import { checkNames, type InputPorts, ReleaseInputs } from './release-inputs.ts';
import { RemoteOutputReader } from './remote-output-reader.ts';
import { scoreOutputs, withScores } from './score-outputs.ts';
import { writeLock } from './write-lock.ts';

export interface ReleasePorts extends RunPorts, InputPorts, ExistingPorts {
  /** The key of this machine; made if there is none. */
  readonly identity: () => Promise<Identity>;
  readonly build: Build;
  readonly programUrl?: Build['url'];
  readonly verify: Verify;
}

// Lockfile, signature, digests, attestations, the publisher's claim, README.md and REPRODUCE.md.
const RUN_FILES = 7;
// Uploads through LFS may still end at 50 GB, although the hub stores larger files.
const HUB_PARTS = { splitMaxBytes: 20_000_000_000, splitAboveBytes: 45_000_000_000 } as const;
const PRIVATE_TEXT_NOTICE =
  'the release includes neither your calibration text nor its name: --share-calibration adds both';

/** What `reproduce` takes from the old lockfile, since nothing here determines it. */
export interface PreviousRelease {
  /** The origin of a source whose files all match the old lockfile. */
  readonly origin: Origin;
  /** That of an adapter's base model. */
  readonly base?: Origin | undefined;
  /** That of the MTP head. */
  readonly head: Origin | undefined;
  /** They name the graphics cards that its mixes were made for. */
  readonly outputs: readonly LockedOutput[];
  /** The number of keys that the card mentions. */
  readonly rebuilt: number;
  /** Whether it contains the texts, and the names of texts and matrix. */
  readonly isNamed: boolean;
}

/** What other machines have computed besides the files, if they have made the release (roles/spread). */
export interface Delivered extends Omit<Makers, 'names'> {
  /** By the first file of each output. */
  readonly scores: ReadonlyMap<string, CheckedScore | undefined>;
  readonly moments: PureLock['moments'];
}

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

/** @throws FaultError if the run cannot finish; the same command resumes */
export function release(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  report: Report,
  drain: AbortSignal,
  previous?: PreviousRelease,
): Promise<void> {
  return withRelease(asked, ports, { report, drain, previous }, async (opened) => {
    if (asked.dryRun) await reportPlan(opened.run);
    else {
      const result = await opened.makeOutputs().catch((error: unknown) => {
        throw explainOtherGpu(error, asked, opened.existing);
      });
      await opened.finish(result);
    }
  });
}

type ReleaseContext = Omit<SessionContext, 'ports'> & Pick<Making, 'previous'>;

/** Calls `use` again if the run restarts. */
export async function withRelease<Result>(
  asked: ReleaseRequest,
  ports: ReleasePorts,
  { report, drain, previous, execution }: ReleaseContext,
  use: (opened: OpenRelease) => Promise<Result>,
): Promise<Result> {
  const request = await inlineRecipe(asked, ports);
  const isNamed = previous?.isNamed ?? request.shareCalibration === true;
  if (isNamed) checkNames(request, ports);
  const key = await ports.identity();
  const given = await readGiven(request, ports);
  const own = await readOwnCard(request, ports);
  const making = { report, drain, key, previous, isNamed, given, own };
  const producer = new ReleaseProducer(request, ports, making);
  const { request: quantize, quantization } = await checkRequest(producer.quantize, ports, false);
  assert(quantize.kind === 'quantize', 'a release quantizes');
  return await withSession(quantize, { ports, report, drain, execution }, async (session) =>
    use(await producer.open(session, quantization?.recipe)),
  );
}

interface Making {
  readonly report: Report;
  readonly drain: AbortSignal;
  /** This machine's key. */
  readonly key: Identity;
  readonly previous?: PreviousRelease | undefined;
  readonly isNamed: boolean;
  /** What others have signed. */
  readonly given: Awaited<ReturnType<typeof readGiven>>;
  /** The file of `--card`. */
  readonly own: CardParts | undefined;
}

class ReleaseProducer {
  readonly quantize: QuantizeRequest;
  readonly #request: ReleaseRequest;
  readonly #ports: ReleasePorts;
  readonly #making: Making;
  readonly #inputs: ReleaseInputs;
  readonly #startMs: number;
  readonly #self: PeerId;
  /** The release that the folder had before. */
  #lockFile: LockFile | undefined;
  #offloaded: readonly Comparison[] = [];
  #head: PlannedHead | undefined;
  /** The head that the folder has, if none is asked for. */
  #kept: LockedHead | undefined;

  constructor(request: ReleaseRequest, ports: ReleasePorts, making: Making) {
    this.#self = peerIdOf(making.key.publicKey);
    this.#request = request;
    this.#ports = ports;
    this.#making = making;
    this.#inputs = new ReleaseInputs(request, making.isNamed, ports, making);
    this.#startMs = ports.clock.now();
    const { imatrix, keepSplit, splitMaxBytes, splitMaxTensors } = request;
    const { addRebuilt, card, mtp, replaceTypes, dryRun = false, ...wanted } = request;
    const isAsked = keepSplit || splitMaxBytes !== undefined || splitMaxTensors !== undefined;
    this.quantize = {
      ...wanted,
      ...(isAsked ? {} : HUB_PARTS),
      kind: 'quantize',
      dryRun,
      shareCalibration: making.isNamed,
      // The path of the matrix must not change any byte.
      ...(imatrix && { imatrix: { ...imatrix, given: ports.splitPath(imatrix.path).file } }),
    };
  }

  async open(session: Session, commandRecipe: Recipe | undefined): Promise<OpenRelease> {
    const ports = this.#ports;
    await this.#inputs.readFirst(session.source);
    const described = await readHeaders(session);
    const destination = releaseDestination(this.#request.out, described.name);
    const { outDir } = destination;
    this.#inputs.noteModel(described);
    const checked = await checkRequest(await this.#complete(session, outDir, described), ports);
    const selection = await selectOutputs(session, described, destination, checked, commandRecipe);
    const log = new AttestationLog(ports.openFolder(outDir), this.#making.key);
    const head = this.#head;
    const run = await openRun(session, selection, { head, onAttested: log.attest.bind(log) });
    return {
      run,
      request: this.#request,
      existing: this.#existing,
      // Once it has a plan, a resumed run overwrites nothing. The head is built much later.
      makeOutputs: () => makeOutputs(run, async () => head && (await clearHead(head, ports))),
      finish: async (result, delivered) => {
        const outputs = await this.#finish(run, result, log, delivered);
        const scores = new Map(
          outputs.map(({ file, score, overflows }) => [file, score && { ...score, overflows }]),
        );
        if (this.quantize.best) recommend(run, result, { outputs: scores }, this.quantize.sizes);
        await finishRun(run, result);
        return outputs;
      },
    };
  }

  /** Adds what the folder has already. A release that is reproduced has all it needs in its lockfile. */
  async #complete(
    session: Session,
    outDir: string,
    described: DescribedSource,
  ): Promise<QuantizeRequest> {
    const { previous, report, drain } = this.#making;
    this.#head = await planHead(this.#request, { described, outDir }, this.#ports, this.#making);
    if (previous !== undefined) return this.quantize;
    const { calibration } = this.quantize;
    const into = { outDir, replaceTypes: this.#request.replaceTypes, calibration };
    const implied = await resolveOptions(this.quantize, described, session);
    const { request, lockFile, files } = await joinExisting(implied, into, this.#ports, report);
    this.#lockFile = lockFile;
    if (lockFile === undefined && !request.overwrite)
      await checkNewFolder(outDir, this.#inputs.copies, this.#ports);
    const lock = lockFile?.lock;
    if (this.#head === undefined && lock !== undefined && files?.has(headFile(lock.model.name))) {
      this.#kept = await keptHead(lock, { described, outDir }, this.#ports, drain);
    }
    return request;
  }

  async #finish(
    run: Run,
    result: RunResult,
    log: AttestationLog,
    delivered: Delivered | undefined,
  ): Promise<readonly LockedOutput[]> {
    const { spec, described, source, report } = run;
    const { outDir } = spec;
    const { request, plan } = result.blocks;
    assert(request.kind === 'quantize', 'a release quantizes');
    const { kernels, build, selfTests, sha256, clock } = this.#ports;
    const folder = new DigestedFolder(
      guardFolder(outDir, this.#lockFile, report, this.#ports),
      kernels,
    );
    const calibration = await this.#inputs.putTexts(
      request.calibration,
      findEvent(result, 'calibration'),
      folder,
    );
    if (calibration?.privateTexts !== undefined && this.#making.previous === undefined)
      report({ type: 'notice', text: PRIVATE_TEXT_NOTICE });
    const written = findEvent(result, 'imatrix');
    const imatrix = await this.#inputs.putMatrix(written, described.name, folder);
    const licenseFile = await this.#inputs.putLicense(folder);
    const head = await this.#makeHead();
    const outputs = [...(await this.#digestTensors(run, result)), ...(head?.outputs ?? [])];
    const rebuilt = await this.#gatherClaims(outputs, folder.raw);
    const options = await this.#putOptions(request, described, result, folder);
    const lock = pureLockOf({
      version: build.version,
      reference: referenceOf(described),
      selfTests,
      sha256,
      calibration,
      imatrix,
      moments: delivered?.moments ?? result.imatrix.moments?.entries.slice(),
      probed: result.imatrix.probed,
      outputs,
      rebuilt: rebuilt.keys,
      model: described.model,
      checkpoint: calibration === undefined ? undefined : described.measured?.(),
      options,
      source: {
        ...(this.#making.previous?.origin ?? repositoryOf(source.merged?.adapter ?? source)),
        files: await this.#inputs.sourceFiles(source, plan, licenseFile),
      },
      base: source.merged && (await this.#lockBase(source.merged, licenseFile)),
    });
    if (head !== undefined) lock.mtp = head.source;
    lock.outputs = delivered
      ? withScores(result, lock, delivered.scores)
      : await scoreOutputs(run, result, lock, this.#existing);
    Object.assign(lock, recordGpus(lock, spec, this.#request, this.#earlier));
    for (const text of sharedLabelWarnings(rowsOf(lock).map(({ name }) => name)))
      report({ type: 'notice', text });
    const compared = delivered?.comparisons ?? run.ports.offloading?.standing ?? [];
    this.#offloaded = await gatherComparisons(plan, compared, [this.#existing, lock], folder.raw);
    const card = await this.#putCard(lock, licenseFile, run, result, folder);
    const where = { folder, report: this.#making.report };
    await putOllama(described.model, where, this.#ports);
    await folder.put('.gitattributes', GIT_ATTRIBUTES);
    const whole = { ...lock, card, files: folder.files };
    await this.#writeRemoteOutputs(result.files, folder.raw);
    const attestations = await this.#attestations(plan, log);
    const seconds = (clock.now() - this.#startMs) / 1000 + (delivered?.seconds ?? 0);
    const facts = { seconds, attestations, rebuilt: rebuilt.text, offloaded: this.#offloaded };
    const signing = {
      ...this.#making,
      ...facts,
      model: described.model,
      peers: result.files.peers,
    };
    await writeLock(whole, signing, folder.raw, this.#ports);
    await this.#inputs.setAside(this.#existing, whole, outDir);
    this.#reportRelease(whole, outDir, result.files, rebuilt.text !== '');
    // The release is complete, without that line.
    if (rebuilt.refused !== undefined) throw rebuilt.refused;
    return lock.outputs;
  }

  get #existing(): PureLock | undefined {
    return this.#lockFile?.lock;
  }

  /** The release that this one reproduces or extends. */
  get #earlier(): PreviousRelease | PureLock | undefined {
    return this.#making.previous ?? this.#existing;
  }

  async #putOptions(
    request: QuantizeRequest,
    described: DescribedSource,
    { blocks }: RunResult,
    folder: DigestedFolder,
  ): Promise<PureLock['options']> {
    // This is what the user has asked for, not the default that follows from it.
    const { shareCalibration } = this.#request;
    const notices = [described, ...blocks.outputs].flatMap((each) => each.notices);
    const allow = listAccepted(notices, request.allow);
    const options = requestedOptionsOf(
      { ...request, shareCalibration, allow, mmproj: madeEncoders({ request, described }) },
      described,
    );
    if (options.recipe !== undefined)
      await folder.put(RECIPE_FILE, renderRecipe(options.recipe.plain));
    return options;
  }

  #reportRelease(
    whole: PureLock,
    outDir: string,
    { left }: SealedOutputs,
    isRebuilt: boolean,
  ): void {
    const others = RUN_FILES + (isRebuilt ? 1 : 0) + (this.#offloaded.length === 0 ? 0 : 1);
    const count = pureFiles(whole).length + others - left.outputs.length;
    this.#making.report({ type: 'release', path: outDir, files: count, peer: this.#self });
  }

  /** The head that was asked for, else the one that the folder has already. */
  async #makeHead(): Promise<LockedHead | undefined> {
    if (this.#head === undefined) return this.#kept;
    return await makeHead(this.#head, this.#ports, this.#making, async (run, result, files) => {
      const { repository, commit } = this.#making.previous?.head ?? repositoryOf(run.source);
      return {
        source: { repository, commit, files },
        outputs: await this.#digestTensors(run, result),
      };
    });
  }

  async #lockBase(merged: MergedParts, licenseFile: string | undefined): Promise<PureLock['base']> {
    const { repository, commit } = this.#making.previous?.base ?? repositoryOf(merged.base);
    return { repository, commit, files: await this.#inputs.baseFiles(merged, licenseFile) };
  }

  async #putCard(
    lock: Omit<PureLock, 'files'>,
    licenseFile: string | undefined,
    { described, source, spec: { outDir } }: Run,
    result: RunResult,
    folder: DigestedFolder,
  ): Promise<string> {
    const { own, report, drain } = this.#making;
    const facts = {
      lock,
      licenseFile,
      programUrl: this.#ports.programUrl,
      model: described.model,
      source: await readSourceCard(source, described, this.#request, lock, drain),
      sentenceSettings: described.checkpoint?.sentenceSettings,
      differences: listEmbedderLimits(described.model, described.checkpoint),
      coverage: findEvent(result, 'coverage'),
      perplexity: findEvent(result, 'perplexity'),
    };
    const where = {
      folder,
      outDir,
      existing: this.#existing,
      own,
      report,
      guests: this.#offloaded,
    };
    return await putCard(facts, where, this.#ports);
  }

  /** If all outputs are here now, the record of an earlier run is deleted. */
  async #writeRemoteOutputs({ left }: SealedOutputs, folder: FolderFiles): Promise<void> {
    const count = left.outputs.length;
    if (count === 0) {
      await folder.remove(REMOTE_OUTPUTS_FILE);
      return;
    }
    await folder.write(REMOTE_OUTPUTS_FILE, encodeRemoteOutputs(left));
    const which =
      count === 1 ? 'one output is on another machine' : `${count} outputs are on other machines`;
    const text = `${which}, see ${REMOTE_OUTPUTS_FILE}: quantd publish uploads from there`;
    this.#making.report({ type: 'notice', text });
  }

  async #gatherClaims(
    outputs: readonly LockedOutput[],
    folder: FolderFiles,
  ): Promise<Pick<Awaited<ReturnType<typeof gatherClaims>>, 'text' | 'keys' | 'refused'>> {
    const { previous, given, report } = this.#making;
    if (previous !== undefined) return { text: '', keys: previous.rebuilt, refused: undefined };
    const ports = { ...this.#ports, own: this.#self };
    const found = await gatherClaims(given, outputs, folder, ports);
    if (given.length > 0) {
      const who = found.keys === 1 ? '1 key' : `${found.keys} keys`;
      const own = found.hasOwn ? '; the line signed by this machine does not count' : '';
      report({ type: 'notice', text: `${REBUILT_FILE} has lines from ${who}${own}` });
    }
    if (found.outdated > 0) {
      const text = `${found.outdated} lines of ${REBUILT_FILE} refer to earlier files and are left out`;
      report({ type: 'notice', text });
    }
    return found;
  }

  async #attestations(plan: Plan, log: AttestationLog): Promise<string> {
    const { text, missing } = await log.text(plan);
    if (missing > 0) {
      const reported = `${missing} units were computed earlier, and their signatures are no longer available`;
      this.#making.report({ type: 'notice', text: reported });
    }
    return text;
  }

  async #digestTensors({ spec }: Run, result: RunResult): Promise<LockedOutput[]> {
    const { outputs } = result.blocks;
    const { sealed, left: record } = result.files;
    const { openOutputs, network: networkOf, clock, startDigest } = this.#ports;
    const directory = await openOutputs(spec.outDir);
    const ports = { network: networkOf(), clock };
    const left = record.outputs.map((output) => {
      return { output, reader: new RemoteOutputReader(output, record.release, ports) };
    });
    const { report, drain: signal } = this.#making;
    const progress = new Progress(clock, report);
    try {
      const files = { outputs, sealed, directory, left };
      return await digestTensors({ ...files, startDigest, progress, signal });
    } finally {
      await directory.close();
    }
  }
}
