/**
 * Sends a release to a repository on a hub, and checks that it arrived.
 *
 *   PublishRequest ──▶ gather-files.ts ──▶ commit-states.ts ──▶ planCommit ──▶ one commit ──▶ listed as sent
 *
 * Every reason to refuse is found before the first byte is sent, and by a dry run.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { CardFinding, PublishFile } from '../../../proto/events/publish-plan.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import type { LockFile } from '../../../proto/formats/lockfile.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { hintOf } from '../../../proto/remedy.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import { CARD_FILE, splitCard } from '../../core/release/card/card-text.ts';
import { withHint } from '../../core/release/card/lint-card.ts';
import { describeChanges, listDropped } from '../../core/release/changes.ts';
import { ATTRIBUTES_FILE, largeFiles } from '../../core/release/large-files.ts';
import {
  type CommitPlan,
  type Digests,
  hasOtherVisibility,
  listSeenFiles,
  planCommit,
  type States,
} from '../../core/release/plan-commit.ts';
import type { Clock, Network, PublishedState, PublishTarget } from '../../ports/index.ts';
import type { ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import { assert } from '../../util/assert.ts';
import { readGguf } from '../inputs/inspect.ts';
import {
  type HubPorts,
  type HubRelease,
  openHubRelease,
  openRecordedTarget,
  readRepositoryRecord,
  readSeen,
  writeSeen,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { lintHead, refuseFaulty } from '../release/release-card.ts';
import { asFinding } from '../release/release-documents.ts';
import { missingOf } from '../release/remote-outputs.ts';
import { pruneHeaders, storeHeader } from '../release/stored-headers.ts';
import { runFaults } from '../shared/faults.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { faultOfConflict, readStates } from './commit-states.ts';
import { type DeletePorts, deleteUploaded } from './delete-uploaded.ts';
import { type GatherContext, type Gathered, gatherFiles } from './gather-files.ts';
import { checkHostNames, checkTexts } from './private-details.ts';
import { recordFile, seenAfter } from './records.ts';
import { type PlannedFile, readSmall } from './sent-files.ts';

export interface PublishPorts extends HubPorts, DeletePorts {
  /** @throws Error with the problem of the text */
  readonly parseYaml: (text: string) => Promise<unknown>;
  readonly findPictures: GatherContext['findPictures'];
  readonly clock: Clock;
  /** The cluster's network; undefined if the daemon is not in a cluster. */
  readonly network: () => Pick<Network, 'pull' | 'peers'> | undefined;
}

/** What a command that has made the release itself has settled with its user. */
export interface Settled {
  /** Whether no batch follows. */
  readonly isLast: boolean;
  /** The files of others that the repository had before the work, and that the user has agreed to replace. */
  readonly agreed: Digests;
}

type SettledRequest = PublishRequest & { readonly settled: Settled | undefined };

// A line for each file of the largest repositories.
const ATTRIBUTES_BYTES_MAX: number = 4 * 1024 * 1024;

/** @throws FaultError QD-63xx, or a fault of the hub; files that have arrived are not sent again */
export async function publish(
  request: PublishRequest,
  ports: PublishPorts,
  report: Report,
  drain: AbortSignal,
  settled?: Settled,
): Promise<void> {
  const target = await openTarget(request, ports);
  const publication = new Publication({ ...request, settled }, target, ports, report, drain);
  try {
    await publication.run();
  } catch (error) {
    if (!drain.aborted) throw error;
    const why = 'no commit was made';
    throw new FaultError(runFaults.interrupted, { why }, { cause: error });
  } finally {
    await publication.close();
  }
}

async function openTarget(
  { repository, folder, hub }: PublishRequest,
  ports: PublishPorts,
): Promise<PublishTarget> {
  if (repository !== undefined) return ports.openPublishTarget(repository, hub ?? {});
  const record = await readRepositoryRecord((await ports.openRelease(folder)).path, ports);
  if (record === undefined) throw new FaultError(publishFaults.unnamed, { file: folder });
  return openRecordedTarget(record, hub, ports);
}

interface Commit {
  readonly outDir: string;
  readonly lock: LockFile | undefined;
  readonly states: States;
  readonly plan: CommitPlan;
  /** All that the repository should have afterwards, sorted by name. */
  readonly files: readonly PlannedFile[];
}

const totalBytes = (files: readonly PlannedFile[]): number =>
  files.reduce((sum, { bytes }) => sum + bytes, 0);

class Publication {
  readonly #request: SettledRequest;
  readonly #ports: PublishPorts;
  readonly #report: Report;
  readonly #signal: AbortSignal;
  readonly #progress: Progress;
  readonly #target: PublishTarget;
  readonly #opened: ReleaseFile[] = [];
  /** Undefined if the repository does not exist, or a dry run cannot reach it. */
  #hub: HubRelease | undefined;
  #isReachable = true;
  #uploadedBytes = 0;

  constructor(
    request: SettledRequest,
    target: PublishTarget,
    ports: PublishPorts,
    report: Report,
    signal: AbortSignal,
  ) {
    this.#request = request;
    this.#ports = ports;
    this.#report = report;
    this.#signal = signal;
    this.#progress = new Progress(ports.clock, report);
    this.#target = target;
  }

  async run(): Promise<void> {
    const { clock } = this.#ports;
    const { repository, hubUrl } = this.#target;
    const { confirmed, dryRun, preview, prune = false } = this.#request;
    const startMs = clock.now();
    if ((confirmed || preview) && this.#request.hub?.token === undefined) {
      throw new FaultError(publishFaults.noToken);
    }
    const folder = await this.#ports.openRelease(this.#request.folder);
    const release = await this.#gather(folder);
    const commit = await this.#plan(folder.path, release);
    const { plan, files } = commit;
    const card = await this.#checkCard(release, this.#isReachable);
    this.#report({
      type: 'publish',
      repository,
      hubUrl,
      private: plan.isPrivate,
      ...(this.#isReachable ? { exists: this.#hub !== undefined } : {}),
      files: await describeFiles(files),
      leftOut: release.leftOut,
      stale: { files: plan.stale, prune },
      foreign: plan.foreign,
      card,
    });
    refuseFaulty(CARD_FILE, card);
    const dropped = this.#refuseLosses(release, plan);
    await checkTexts(release.files, release.lock, this.#request, this.#report);
    if (!plan.isPrivate) await checkHostNames(files, release.lock, this.#hub?.lockDigest);
    await this.#checkRemoteOutputs(release, files);
    if (!confirmed && !dryRun) throw new FaultError(publishFaults.notConfirmed);
    // Types that a later batch makes again must not leave the repository in between.
    const isWaiting = dropped.length > 0 && this.#request.settled?.isLast === false;
    if (confirmed) await (isWaiting ? this.#stage(commit) : this.#send(commit));
    this.#report(doneEvent(clock, startMs));
  }

  async close(): Promise<void> {
    for (const file of this.#opened) await file.close();
  }

  async #plan(outDir: string, { lock, files: gathered }: Gathered): Promise<Commit> {
    const { settled, prune, overwrite, ...visibility } = this.#request;
    const asked = {
      private: visibility.private,
      public: visibility.public,
      files: new Map(gathered.map(({ file, sha256 }) => [file, sha256])),
      origins: this.#isReachable ? lock?.lock : undefined,
      deletes: settled ? 'unlisted' : prune ? 'all' : 'none',
      agreed: settled?.agreed ?? (overwrite ? 'all' : new Map()),
    } as const;
    const place = { outDir, target: this.#target, hub: this.#hub };
    const states = await readStates(place, asked, this.#ports, this.#signal);
    const plan = planCommit(states);
    const files = gathered.flatMap((sent) => {
      const state = plan.states.get(sent.file);
      return state === undefined ? [] : { ...sent, state };
    });
    files.push(recordFile(files, plan, states.hub, this.#ports.sha256));
    files.sort((a, b) => (a.file < b.file ? -1 : 1));
    return { outDir, lock, states, plan, files };
  }

  /** @returns the types that leave the card */
  #refuseLosses({ lock }: Gathered, { conflicts: [conflict] }: CommitPlan): string[] {
    const { overwrite, prune, settled } = this.#request;
    const [file, published] = [this.#target.repository, this.#hub?.lockFile];
    if (conflict !== undefined) throw faultOfConflict(conflict, file, this.#hub?.state.isPrivate);
    const types = published && lock ? listDropped(published.lock, lock.lock) : [];
    if (types.length === 0 || overwrite || prune || settled) return types;
    const hint = hintOf(publishFaults.dropsTypes).replace('ORG/NAME', file);
    throw new FaultError(publishFaults.dropsTypes, { file, why: types.join(', '), hint });
  }

  async #gather(folder: ReleaseFolder): Promise<Gathered> {
    const context = {
      ...this.#ports,
      repository: this.#target.repository,
      network: this.#ports.network(),
      isStep: this.#request.settled !== undefined,
      opened: this.#opened,
      progress: this.#progress,
      report: this.#report,
      signal: this.#signal,
    };
    return await gatherFiles(folder, this.#request, context, () => this.#listHub(folder));
  }

  async #listHub({ path }: ReleaseFolder): Promise<HubRelease | undefined> {
    try {
      const hub = await openHubRelease(this.#target, this.#ports.sha256, this.#signal);
      const { staged } = await readSeen(path, this.#target, this.#ports);
      this.#hub = hub && { ...hub, staged };
      return this.#hub;
    } catch (error) {
      // It cannot be reached, or the user asked to stay offline.
      const isAway =
        error instanceof FaultError &&
        isOneOf(error.kind, [handledFaults.hubUnreachable, handledFaults.hubOffline]);
      if (this.#request.confirmed || !isAway) throw error;
      this.#report({
        type: 'notice',
        text: 'the hub was not reached, so the repository contents are unknown',
      });
      this.#isReachable = false;
      return undefined;
    }
  }

  /** If the hub checks cards, it decides, and what our own check finds is only a warning. */
  async #checkCard({ card, lock }: Gathered, isReachable: boolean): Promise<CardFinding[]> {
    if (card === undefined) return [{ severity: 'fault', text: `there is no ${CARD_FILE}` }];
    const { head } = splitCard(card);
    const ours = (await lintHead(head, this.#ports)).map((finding) =>
      withHint(finding, lock?.lock),
    );
    const theirs = isReachable ? await this.#target.checkCard(head, this.#signal) : undefined;
    if (theirs === undefined) return ours;
    return [...theirs, ...ours.map((finding) => ({ ...finding, severity: 'warning' as const }))];
  }

  /** Half a release helps nobody. */
  async #checkRemoteOutputs({ remote }: Gathered, files: readonly PlannedFile[]): Promise<void> {
    const isSent = new Set(files.flatMap(({ file, state }) => (state === 'same' ? [] : [file])));
    const wanted = remote.filter(({ output }) => isSent.has(output.file));
    const missing = await missingOf(wanted, this.#signal);
    if (missing === undefined) return;
    if (this.#request.confirmed) throw missing;
    const { file, why } = missing.detail;
    this.#report({ type: 'notice', text: `${file} could not be sent now: ${why}` });
  }

  /** A hub may ignore the visibility that it is asked for. */
  async #create(isPrivate: boolean): Promise<PublishedState> {
    await this.#target.create(isPrivate);
    const created = await this.#listVisible();
    const asked = { ...this.#request, private: isPrivate };
    if (!hasOtherVisibility(asked, created.isPrivate ?? isPrivate)) return created;
    throw faultOfConflict({ kind: 'visibility' }, this.#target.repository, created.isPrivate);
  }

  /** Begins the progress of an upload. */
  #transferOf(files: readonly PlannedFile[]) {
    this.#progress.begin('publish', totalBytes(files));
    return {
      onBytes: (part: number) => {
        this.#uploadedBytes += part;
        this.#progress.add(part);
      },
      onSkipped: (part: number) => this.#progress.addEarlier(part),
      notify: (text: string) => this.#report({ type: 'notice', text }),
      signal: this.#signal,
    };
  }

  /** Sends the outputs to the storage, where they wait for the commit of the last batch. */
  async #stage({ outDir: path, lock, states: { seen, hub }, plan, files }: Commit): Promise<void> {
    assert(lock !== undefined, 'a batch is a release');
    const outputs = files.filter(({ file }) => lock.lock.outputs.some((one) => one.file === file));
    await this.#target.stage(outputs, this.#transferOf(outputs));
    const stored = await this.#target.findStored(outputs, this.#signal);
    const lost = outputs.find(({ sha256 }) => !stored.has(sha256));
    if (lost !== undefined) throw new FaultError(publishFaults.notReceived, { file: lost.file });
    for (const sent of outputs.filter(({ machine }) => machine === undefined)) {
      const { dataStart } = await readGguf(sent, sent.file);
      await storeHeader(path, await readSmall(sent, dataStart - 1), this.#ports);
    }
    // The user has agreed to replace what the repository has now, and the later batches need to know that.
    const agreed = Object.fromEntries([...plan.overwritten].map(([file, is = '']) => [file, is]));
    const next = { lock: this.#hub?.lockDigest, files: { ...listSeenFiles(seen, hub), ...agreed } };
    await writeSeen(path, this.#target, { ...next, staged: [...stored] }, this.#ports);
    await deleteUploaded({ path, lock: lock.lock, files: outputs }, this.#ports, this.#report);
  }

  async #send({ outDir: path, lock, states, plan, files }: Commit): Promise<void> {
    const [{ repository }, { isPrivate, deleted }] = [this.#target, plan];
    const parent = this.#hub?.state ?? (await this.#create(isPrivate));
    const sent = files.filter(({ state }) => state !== 'same');
    const title = lock
      ? describeChanges(this.#hub?.lockFile?.lock, lock.lock)
      : `Upload ${sent.length} files with quantd`;
    const transfer = this.#transferOf(sent);
    const commit = { title: this.#request.message ?? title, parent: parent.commit, deleted };
    const made =
      sent.length + deleted.length === 0
        ? undefined
        : await this.#target.send(sent, { ...commit, ...transfer });
    const received = await this.#received(files, deleted);
    if (lock !== undefined) {
      const record = () =>
        writeSeen(path, this.#target, seenAfter(files, lock, states, plan), this.#ports);
      // A read-only folder can be published too, but the outputs must not go without this record.
      await (this.#request.deleteUploaded ? record() : asFinding([], record));
      await asFinding([], () => pruneHeaders(path, [], this.#ports));
      const confirmed = files.filter(
        ({ file, sha256 }) => received.files.get(file)?.sha256 === sha256,
      );
      if (this.#request.deleteUploaded)
        await deleteUploaded(
          { path, lock: lock.lock, files: confirmed },
          this.#ports,
          this.#report,
        );
    }
    this.#report({
      type: 'published',
      repository,
      private: received.isPrivate ?? isPrivate,
      commit: received.commit,
      url: made?.url ?? `${this.#target.hubUrl}/${repository}`,
      files: sent.length,
      bytes: totalBytes(sent),
      uploadedBytes: this.#uploadedBytes,
      deleted: deleted.length,
    });
  }

  /** The files of the repository after the commit. */
  async #received(
    files: readonly PlannedFile[],
    deleted: readonly string[],
  ): Promise<PublishedState> {
    const listed = await this.#listVisible();
    for (const sent of files) {
      // The hub adds lines of its own to this file.
      if (sent.file === ATTRIBUTES_FILE) continue;
      const there = listed.files.get(sent.file);
      if (there !== undefined && (await this.#target.isSame(there, sent, this.#signal))) continue;
      const why =
        there === undefined ? 'it is missing' : `the repository has ${there.sha256 ?? there.blob}`;
      throw new FaultError(publishFaults.notReceived, { file: sent.file, why });
    }
    const file = deleted.find((each) => listed.files.has(each));
    if (file === undefined) return listed;
    throw new FaultError(publishFaults.notReceived, { file, why: 'it was not deleted' });
  }

  async #listVisible(): Promise<PublishedState> {
    const listed = await this.#target.list(this.#signal);
    if (listed !== undefined) return listed;
    throw new FaultError(publishFaults.notReceived, { why: 'the repository is not visible' });
  }
}

async function describeFiles(files: readonly PlannedFile[]): Promise<PublishFile[]> {
  const attributes = files.find(({ file }) => file === ATTRIBUTES_FILE);
  const text = new TextDecoder().decode(
    attributes && (await readSmall(attributes, ATTRIBUTES_BYTES_MAX)),
  );
  const isLarge = largeFiles(text);
  return files.map(({ file, bytes, sha256, state, machine }) => {
    // A file from another machine always goes to the storage, whatever the repository says of its name.
    return {
      file,
      bytes,
      sha256,
      isLarge: machine !== undefined || isLarge(file, bytes),
      state,
      machine,
    };
  });
}
