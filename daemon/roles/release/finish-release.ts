/**
 * Writes all files of a release but its outputs, and signs it.
 *
 *   outputs that a run has made + carried outputs ──▶ digests, scores ──▶ card, lockfile, signature
 */

import { listAccepted } from '../../../proto/events/notices.ts';
import type { CheckedScore } from '../../../proto/events/score.ts';
import type { LockedOutput, LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import { REMOTE_OUTPUTS_FILE } from '../../../proto/formats/remote-outputs-record.ts';
import type { Makers } from '../../../proto/formats/spread-record.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Comparison } from '../../../proto/reports/guests.ts';
import type { QuantizeRequest, ReleaseRequest } from '../../../proto/requests/requests.ts';
import { listDifferences } from '../../core/advice/embedder-limits.ts';
import { peerIdOf } from '../../core/membership/peer-id.ts';
import { headFile } from '../../core/plan/mmproj.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import { REBUILT_FILE } from '../../core/release/claims.ts';
import { GIT_ATTRIBUTES } from '../../core/release/large-files.ts';
import { measuredOf, pureLockOf, requestedOptionsOf } from '../../core/release/lock.ts';
import { pureFiles } from '../../core/release/read-lock.ts';
import { encodeRemoteOutputs } from '../../core/release/remote-outputs.ts';
import { RECIPE_FILE, TEMPLATE_FILE } from '../../core/release/shell.ts';
import { orderOutputs } from '../../core/release/update/order-outputs.ts';
import { whyOtherInputs } from '../../core/run/compare-inputs.ts';
import type { FolderFiles, MergedParts, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { madeEncoders } from '../inputs/open-encoders.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { referenceOf } from '../pass/measure-source.ts';
import type { Run } from '../runs/open-run.ts';
import { findEvent, type RunResult } from '../runs/seal.ts';
import { Progress } from '../shared/progress.ts';
import { repositoryOf } from '../shared/source-origin.ts';
import type { AttestationLog } from './attestation-log.ts';
import { keepMeasurement, type Measurement, putEarlierLocks } from './carry/carried-inputs.ts';
import type { CarriedOutputs, PlannedHeader } from './carry/carried-outputs.ts';
import { digestTensors } from './digest-tensors.ts';
import { DigestedFolder } from './digested-folder.ts';
import { type LockedHead, makeHead, type PlannedHead } from './draft-head.ts';
import { gatherComparisons } from './gather-comparisons.ts';
import { guardFolder } from './guarded-folder.ts';
import { readRepositoryRecord } from './hub-release.ts';
import { followedSource, rememberSource } from './origin.ts';
import { putOllama } from './put-ollama.ts';
import { gatherClaims } from './rebuilders.ts';
import { recordChanges } from './record-changes.ts';
import { putCard, readSourceCard } from './release-card.ts';
import { digestRelease, type ReleaseDigests } from './release-digests.ts';
import { asFinding } from './release-documents.ts';
import { recordGpus } from './release-gpu.ts';
import type { ReleaseInputs } from './release-inputs.ts';
import type { Making, ReleasePorts } from './release-ports.ts';
import { RemoteOutputReader } from './remote-output-reader.ts';
import { scoreOutputs, withScores } from './score-outputs.ts';
import { pruneHeaders } from './stored-headers.ts';
import { writeLock } from './write-lock.ts';

// Lockfile, signature, digests, attestations, the publisher's claim, README.md and REPRODUCE.md.
const RUN_FILES = 7;
const PRIVATE_TEXT_NOTICE =
  'the release includes neither your calibration text nor its name: --share-calibration adds both';

/** What other machines have computed besides the files, if they have made the release (roles/spread). */
export interface Delivered extends Omit<Makers, 'names'> {
  /** The scores, keyed by each output's first file. */
  readonly scores: ReadonlyMap<string, CheckedScore | undefined>;
  readonly moments: PureLock['moments'];
}

export interface Made {
  readonly run: Run;
  readonly result: RunResult;
  readonly delivered?: Delivered | undefined;
}

export interface ReleaseParts {
  /** The user's original request. */
  readonly asked: ReleaseRequest;
  /** Complete, with all outputs of the release. */
  readonly request: QuantizeRequest;
  readonly source: Source;
  readonly described: DescribedSource;
  readonly outDir: string;
  /** The release that the folder had before. */
  readonly existing: LockFile | undefined;
  readonly carried: CarriedOutputs | undefined;
  /** The SHA-256 of each file with weights, if outputs are carried: a run knows only those that it reads. */
  readonly weights: ReadonlyMap<string, string> | undefined;
  /** The head that is asked for, or else the one that the folder has. */
  readonly head: PlannedHead | undefined;
  readonly keptHead: LockedHead | undefined;
  readonly inputs: ReleaseInputs;
  readonly log: AttestationLog;
}

type Unlisted = Omit<PureLock, 'files'>;

export class ReleaseWriter {
  readonly #parts: ReleaseParts;
  /** Undefined if all outputs are carried. */
  readonly #made: Made | undefined;
  readonly #making: Making;
  readonly #ports: ReleasePorts;
  readonly #folder: DigestedFolder;
  readonly #self: PeerId;
  #headers: readonly PlannedHeader[] = [];

  constructor(parts: ReleaseParts, made: Made | undefined, making: Making, ports: ReleasePorts) {
    this.#parts = parts;
    this.#made = made;
    this.#making = making;
    this.#ports = ports;
    const guarded = guardFolder(parts.outDir, parts.existing, making.report, ports);
    this.#folder = new DigestedFolder(guarded, ports.kernels);
    this.#self = peerIdOf(making.key.publicKey);
  }

  async write(): Promise<readonly LockedOutput[]> {
    const { described, outDir, carried, inputs } = this.#parts;
    const [folder, { report }] = [this.#folder, this.#making];
    const head = await this.#makeHead();
    const outputs = await this.#lockOutputs(head);
    const measurement = await this.#putMeasurement();
    const licenseFile = await inputs.putLicense(folder);
    const claims = await this.#gatherClaims(outputs, folder.raw);
    const lock = await this.#lock(claims.outputs, claims.keys, measurement, licenseFile);
    lock.mtp = head?.source ?? (outputs.some(this.#isHead) ? this.#existing?.mtp : undefined);
    lock.earlier =
      carried &&
      (await putEarlierLocks(carried.earlier.lockFile.lock, carried.outputs, lock.quantd, folder));
    await this.#addScores(lock);
    lock.inputs = await this.#digestInputs(lock);
    const before = { outDir, existing: this.#existing, headers: this.#headers };
    lock.changes =
      this.#making.previous?.changes ?? (await recordChanges(lock, before, this.#ports));
    const offloaded = await this.#gatherComparisons(lock);
    const card = await this.#putCard(lock, licenseFile, offloaded);
    await putOllama(described.model, { folder, report }, this.#ports);
    await folder.put('.gitattributes', GIT_ATTRIBUTES);
    const whole = { ...lock, card, files: folder.files };
    await this.#writeRemoteOutputs(folder.raw);
    await this.#sign(whole, claims.text, offloaded);
    await pruneHeaders(outDir, whole.outputs, this.#ports);
    await inputs.setAside(this.#existing, whole, outDir);
    const others = RUN_FILES + (claims.text === '' ? 0 : 1) + (offloaded.length === 0 ? 0 : 1);
    const left = this.#made?.result.files.left.outputs.length ?? 0;
    const files = pureFiles(whole).length + others - left;
    const repository = (await readRepositoryRecord(outDir, this.#ports))?.repository;
    report({ type: 'release', path: outDir, files, peer: this.#self, repository });
    // The release is complete, without that line.
    if (claims.refused !== undefined) throw claims.refused;
    return lock.outputs;
  }

  get #existing(): PureLock | undefined {
    return this.#parts.existing?.lock;
  }

  /** The SHA-256 of each file with weights. */
  get #weights(): ReadonlyMap<string, string> {
    return this.#parts.weights ?? this.#made?.result.blocks.plan.fileDigests ?? new Map();
  }

  /** After a run it has the mixes that were found. */
  get #request(): QuantizeRequest {
    const request = this.#made?.result.blocks.request ?? this.#parts.request;
    assert(request.kind === 'quantize', 'a release quantizes');
    return request;
  }

  readonly #isHead = ({ file }: LockedOutput): boolean =>
    file === headFile(this.#parts.described.name);

  async #lockOutputs(head: LockedHead | undefined): Promise<LockedOutput[]> {
    const { carried, described } = this.#parts;
    const made = this.#made ? await this.#digestTensors(this.#made) : [];
    const all = [...made, ...(head?.outputs ?? [])];
    if (carried === undefined) return all;
    const { report, drain } = this.#making;
    const importance = this.#made?.result.imatrix.importance;
    const headers = await carried.planHeaders(described, optionsOf(this.#request), importance);
    this.#headers = headers;
    const progress = new Progress(this.#ports.clock, report);
    const kept = await carried.apply(headers, { report, progress, drain });
    const { recipe } = await openRecipe(this.#request, this.#ports);
    return orderOutputs([...all, ...kept], recipe, described);
  }

  async #putMeasurement(): Promise<Measurement> {
    const { inputs, described } = this.#parts;
    if (this.#made === undefined) {
      assert(this.#existing !== undefined, 'outputs are carried from a release');
      return await keepMeasurement(this.#existing, this.#folder);
    }
    const { result, delivered } = this.#made;
    const reported = findEvent(result, 'calibration');
    const calibration = await inputs.putTexts(this.#request.calibration, reported, this.#folder);
    if (calibration?.privateTexts !== undefined && this.#making.previous === undefined)
      this.#making.report({ type: 'notice', text: PRIVATE_TEXT_NOTICE });
    return {
      calibration,
      imatrix: await inputs.putMatrix(findEvent(result, 'imatrix'), described.name, this.#folder),
      moments: delivered?.moments ?? result.imatrix.moments?.entries.slice(),
      measured: measuredOf(findEvent(result, 'coverage'), findEvent(result, 'perplexity')),
    };
  }

  async #lock(
    outputs: readonly LockedOutput[],
    rebuilt: number,
    measurement: Measurement,
    licenseFile: string | undefined,
  ): Promise<Unlisted> {
    const { source, described, carried, inputs } = this.#parts;
    const { build, selfTests, sha256 } = this.#ports;
    const earlier = carried?.earlier.lockFile.lock;
    return pureLockOf({
      ...measurement,
      probed: this.#made?.result.imatrix.probed ?? earlier?.probed,
      version: build.version,
      reference: referenceOf(described),
      selfTests,
      sha256,
      outputs,
      rebuilt,
      model: described.model,
      checkpoint: measurement.calibration === undefined ? undefined : described.measured?.(),
      options: await this.#putOptions(),
      source: {
        ...(this.#making.previous?.origin ?? repositoryOf(source.merged?.adapter ?? source)),
        files: await inputs.sourceFiles(source, this.#weights, licenseFile),
      },
      base: source.merged && (await this.#lockBase(source.merged, licenseFile)),
    });
  }

  async #putOptions(): Promise<PureLock['options']> {
    const { asked, described } = this.#parts;
    const request = this.#request;
    // The card states the defects that were found, not all that were allowed.
    const made = this.#made?.result.blocks.outputs ?? [];
    const notices = [described, ...made].flatMap((each) => each.notices);
    const options = requestedOptionsOf(
      {
        ...request,
        // This is what the user has asked for, not the default that follows from it.
        shareCalibration: asked.shareCalibration,
        allow: listAccepted(notices, request.allow),
        mmproj: madeEncoders({ request, described }),
      },
      described,
    );
    if (options.recipe !== undefined)
      await this.#folder.put(RECIPE_FILE, renderRecipe(options.recipe.plain));
    if (options.chatTemplate !== undefined)
      await this.#folder.put(TEMPLATE_FILE, options.chatTemplate);
    return options;
  }

  async #addScores(lock: Unlisted): Promise<void> {
    const { run, result, delivered } = this.#made ?? {};
    if (run && result) {
      lock.outputs = delivered
        ? withScores(result, lock, delivered.scores)
        : await scoreOutputs(run, result, lock, await this.#findScoredAlike(lock));
    }
    const searched = run?.spec.expected.search?.targets ?? [];
    const earlier = this.#making.previous ?? this.#existing;
    Object.assign(lock, recordGpus(lock, searched, this.#parts.asked, earlier));
  }

  #digestInputs(lock: Unlisted): Promise<ReleaseDigests> {
    const { described } = this.#parts;
    return digestRelease(lock, described, this.#weights, this.#ports, this.#making.drain);
  }

  /** The release that the folder had before, unless its scores were computed from other inputs. */
  async #findScoredAlike(lock: Unlisted): Promise<PureLock | undefined> {
    const existing = this.#existing;
    if (existing?.inputs?.score === undefined || existing.quantd !== lock.quantd) return undefined;
    const scored = { ...lock, outputs: existing.outputs };
    const now = await asFinding([], () => this.#digestInputs(scored));
    return now && whyOtherInputs(existing.inputs, now) === undefined ? existing : undefined;
  }

  #gatherComparisons(lock: Unlisted): Promise<Comparison[]> {
    const { run, result, delivered } = this.#made ?? {};
    const compared = delivered?.comparisons ?? run?.ports.offloading?.standing ?? [];
    const made = { plan: result?.blocks.plan, carried: this.#parts.carried?.outputs ?? [] };
    return gatherComparisons(made, compared, [this.#existing, lock], this.#folder.raw);
  }

  async #makeHead(): Promise<LockedHead | undefined> {
    const { head, keptHead } = this.#parts;
    if (head === undefined) return keptHead;
    return await makeHead(head, this.#ports, this.#making, async (run, result, files) => {
      const { repository, commit } = this.#making.previous?.head ?? repositoryOf(run.source);
      return {
        source: { repository, commit, files },
        outputs: await this.#digestTensors({ run, result }),
      };
    });
  }

  async #lockBase(merged: MergedParts, licenseFile: string | undefined): Promise<PureLock['base']> {
    const { repository, commit } = this.#making.previous?.base ?? repositoryOf(merged.base);
    return { repository, commit, files: await this.#parts.inputs.baseFiles(merged, licenseFile) };
  }

  async #putCard(
    lock: Unlisted,
    licenseFile: string | undefined,
    guests: readonly Comparison[],
  ): Promise<string> {
    const { asked, source, described, outDir } = this.#parts;
    const { own, report, drain } = this.#making;
    const facts = {
      lock,
      licenseFile,
      programUrl: this.#ports.programUrl,
      model: described.model,
      source: await readSourceCard(source, described, asked, lock, drain),
      sentenceSettings: described.checkpoint?.sentenceSettings,
      differences: listDifferences(described.model, described.checkpoint),
      coverage: lock.measured?.coverage,
      perplexity: lock.measured?.perplexity,
    };
    const where = { folder: this.#folder, outDir, existing: this.#existing, own, report, guests };
    return await putCard(facts, where, this.#ports);
  }

  /** If all outputs are here now, the record of an earlier run is deleted. */
  async #writeRemoteOutputs(folder: FolderFiles): Promise<void> {
    const left = this.#made?.result.files.left;
    if (left === undefined || left.outputs.length === 0)
      return await folder.remove(REMOTE_OUTPUTS_FILE);
    await folder.write(REMOTE_OUTPUTS_FILE, encodeRemoteOutputs(left));
    const count = left.outputs.length;
    const which =
      count === 1 ? 'one output is on another machine' : `${count} outputs are on other machines`;
    const text = `${which}, see ${REMOTE_OUTPUTS_FILE}: quantd publish uploads from there`;
    this.#making.report({ type: 'notice', text });
  }

  async #gatherClaims(
    outputs: readonly LockedOutput[],
    folder: FolderFiles,
  ): Promise<Omit<Awaited<ReturnType<typeof gatherClaims>>, 'hasOwn' | 'outdated'>> {
    const { previous, given, report } = this.#making;
    if (previous !== undefined) {
      const counted = outputs.map((output) => {
        const locked = previous.outputs.find(({ file }) => file === output.file);
        return { ...output, rebuilt: locked?.rebuilt };
      });
      return { text: '', keys: previous.rebuilt, outputs: counted, refused: undefined };
    }
    const found = await gatherClaims(given, outputs, folder, { ...this.#ports, own: this.#self });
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

  async #sign(lock: PureLock, rebuilt: string, offloaded: readonly Comparison[]): Promise<void> {
    const { asked, described, carried, log } = this.#parts;
    const { result, delivered } = this.#made ?? {};
    const { text, missing } = await log.text(result?.blocks.plan, carried !== undefined);
    if (missing > 0) {
      const notice = `${missing} units were computed earlier, and their signatures are no longer available`;
      this.#making.report({ type: 'notice', text: notice });
    }
    const elapsedMs = this.#ports.clock.now() - this.#making.startMs;
    const facts = {
      ...this.#making,
      seconds: elapsedMs / 1000 + (delivered?.seconds ?? 0),
      attestations: text,
      rebuilt,
      offloaded,
      model: described.model,
      peers: result?.files.peers ?? [],
      source: followedSource(asked.source, lock),
      existing: this.#parts.existing,
    };
    await this.#ports.undoLog?.noteSigned(this.#parts.outDir);
    await rememberSource(asked.source, lock, this.#ports);
    await writeLock(lock, facts, this.#folder.raw, this.#ports);
  }

  async #digestTensors({ run: { spec }, result }: Made): Promise<LockedOutput[]> {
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
