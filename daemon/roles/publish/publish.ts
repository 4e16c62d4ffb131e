/**
 * Sends a release to a repository on a hub, and checks that it arrived.
 *
 *   PublishRequest ──▶ gather-files.ts ──▶ what is there ──▶ plan-commit.ts ──▶ one commit ──▶ listed as sent
 *
 * Every reason to refuse is found before the first byte is sent, and by a dry run.
 */

import type { Report } from '../../../proto/events/events.ts';
import type { CardFinding, PublishFile } from '../../../proto/events/publish-plan.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import { LOCK_FILE } from '../../../proto/formats/lockfile.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import { CARD_FILE, splitCard } from '../../core/release/card/card-text.ts';
import { withHint } from '../../core/release/card/lint-card.ts';
import { describeChanges, listDropped } from '../../core/release/changes.ts';
import { largeFiles } from '../../core/release/large-files.ts';
import { releaseFiles } from '../../core/release/read-lock.ts';
import type { Clock, Network, PublishedState, PublishTarget } from '../../ports/index.ts';
import type { ReleaseFile, ReleaseFolder } from '../../ports/release.ts';
import {
  type HubPorts,
  type HubRelease,
  openHubRelease,
  openRecordedTarget,
  readRepositoryRecord,
  writeRepositoryRecord,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { lintHead, refuseFaulty } from '../release/release-card.ts';
import { asFinding } from '../release/release-documents.ts';
import { missingOf } from '../release/remote-outputs.ts';
import { pruneHeaders } from '../release/stored-headers.ts';
import { runFaults } from '../shared/faults.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { checkRepository, checkVisibility, sourcesOf } from './check-repository.ts';
import { type DeletePorts, deleteUploaded } from './delete-uploaded.ts';
import { type GatherContext, type Gathered, gatherFiles } from './gather-files.ts';
import { ATTRIBUTES_FILE, type CommitPlan, type PlannedFile, planCommit } from './plan-commit.ts';
import { checkHostNames, checkTexts } from './private-details.ts';
import { readSmall } from './sent-files.ts';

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
  /** What happens to the files that the repository's lockfile lists, and the new one does not. */
  readonly dropped?: 'deleted' | 'kept';
  /** Files that were edited on the hub, and that the folder has taken over. */
  readonly adopted?: readonly string[];
  /** The lockfile that the repository had before the work, if the user has agreed to replace it. */
  readonly replaces?: string | undefined;
}

// A line for each file of the largest repositories.
const ATTRIBUTES_BYTES_MAX: number = 4 * 1024 * 1024;

/** @throws FaultError QD-63xx, or a fault of the hub; files that have arrived are not sent again */
export async function publish(
  request: PublishRequest,
  ports: PublishPorts,
  report: Report,
  drain: AbortSignal,
  settled: Settled = {},
): Promise<void> {
  const target = await openTarget(request, ports);
  const publication = new Publication({ ...request, ...settled }, target, ports, report, drain);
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

class Publication {
  readonly #request: PublishRequest & Settled;
  readonly #ports: PublishPorts;
  readonly #report: Report;
  readonly #signal: AbortSignal;
  readonly #progress: Progress;
  readonly #target: PublishTarget;
  readonly #opened: ReleaseFile[] = [];
  /** Undefined if the repository does not exist, or a dry run cannot reach it. */
  #hub: HubRelease | undefined;
  #isReachable = true;

  constructor(
    request: PublishRequest & Settled,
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
    const { clock, sha256 } = this.#ports;
    const { repository } = this.#target;
    const { confirmed, dryRun, preview, prune = false } = this.#request;
    const [target, signal] = [this.#target, this.#signal];
    const startMs = clock.now();
    if ((confirmed || preview) && this.#request.hub?.token === undefined) {
      throw new FaultError(publishFaults.noToken);
    }
    const folder = await this.#ports.openRelease(this.#request.folder);
    const release = await this.#gather(folder);
    const [existing, isReachable] = [this.#hub?.state, this.#isReachable];
    const isPrivate = await this.#checkRepository(folder, release);
    const prunes = (file: string): boolean => prune || this.#isDeleted(file);
    const plan = await planCommit(release.files, existing, { target, sha256, prunes, signal });
    const card = await this.#checkCard(release, isReachable);
    this.#report({
      type: 'publish',
      repository,
      hubUrl: target.hubUrl,
      private: isPrivate,
      ...(isReachable ? { exists: existing !== undefined } : {}),
      files: await describeFiles(plan.files),
      leftOut: release.leftOut,
      stale: { files: plan.stale, prune },
      foreign: plan.foreign,
      card,
    });
    refuseFaulty(CARD_FILE, card);
    this.#refuseLosses(release, plan);
    await checkTexts(release.files, release.lock, this.#request, this.#report);
    if (!isPrivate) await checkHostNames(plan.files, release.lock, this.#hub?.lockDigest);
    await this.#checkRemoteOutputs(release, plan);
    if (confirmed) {
      const parent = existing ?? (await this.#create(isPrivate));
      await this.#send(folder.path, release, plan, parent, isPrivate);
    } else if (!dryRun) throw new FaultError(publishFaults.notConfirmed);
    this.#report(doneEvent(clock, startMs));
  }

  async close(): Promise<void> {
    for (const file of this.#opened) await file.close();
  }

  #isDeleted(file: string): boolean {
    const published = this.#hub?.lockFile;
    if (this.#request.dropped !== 'deleted' || published === undefined) return false;
    return releaseFiles(published).some((listed) => listed.file === file);
  }

  /** @throws FaultError foreignFiles, dropsTypes */
  #refuseLosses({ lock }: Gathered, plan: CommitPlan): void {
    const { overwrite, prune, dropped, adopted = [] } = this.#request;
    if (overwrite === true) return;
    const file = this.#target.repository;
    const conflicts = plan.conflicts.filter((each) => !adopted.includes(each));
    if (conflicts.length > 0)
      throw new FaultError(publishFaults.foreignFiles, { file, why: conflicts.join(', ') });
    const published = this.#hub?.lockFile;
    if (prune || dropped || published === undefined || lock === undefined) return;
    const types = listDropped(published.lock, lock.lock);
    if (types.length === 0) return;
    const hint = publishFaults.dropsTypes.hint.replace('ORG/NAME', file);
    throw new FaultError(publishFaults.dropsTypes, { file, why: types.join(', '), hint });
  }

  async #gather(folder: ReleaseFolder): Promise<Gathered> {
    const context = {
      ...this.#ports,
      repository: this.#target.repository,
      network: this.#ports.network(),
      mayHaveParts: this.#request.dropped !== undefined,
      opened: this.#opened,
      progress: this.#progress,
      report: this.#report,
      signal: this.#signal,
    };
    return await gatherFiles(folder, this.#request, context, () => this.#listHub());
  }

  async #listHub(): Promise<HubRelease | undefined> {
    try {
      this.#hub = await openHubRelease(this.#target, this.#ports.sha256, this.#signal);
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

  /** @returns whether the repository is private, or is to be */
  async #checkRepository({ path }: ReleaseFolder, { lock, files }: Gathered): Promise<boolean> {
    const [request, hub] = [this.#request, this.#hub];
    if (!this.#isReachable) return request.public !== true;
    const wanted = {
      ...request,
      lockDigest: files.find(({ file }) => file === LOCK_FILE)?.sha256,
      sources: lock && sourcesOf(lock.lock),
      replaces: request.overwrite ? hub?.lockDigest : request.replaces,
    };
    const record = await readRepositoryRecord(path, this.#ports);
    return await checkRepository(this.#target, { record, hub, wanted }, this.#signal);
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
  async #checkRemoteOutputs({ remote }: Gathered, { files }: CommitPlan): Promise<void> {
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
    checkVisibility(this.#target.repository, asked, created.isPrivate ?? isPrivate);
    return created;
  }

  async #send(
    path: string,
    { lock }: Gathered,
    { files, deleted }: CommitPlan,
    parent: PublishedState,
    isPrivate: boolean,
  ): Promise<void> {
    const { repository } = this.#target;
    const sent = files.filter(({ state }) => state !== 'same');
    const bytes = sent.reduce((sum, file) => sum + file.bytes, 0);
    const title = lock
      ? describeChanges(this.#hub?.lockFile?.lock, lock.lock)
      : `Upload ${sent.length} files with quantd`;
    let uploadedBytes = 0;
    this.#progress.begin('publish', bytes);
    const made =
      sent.length + deleted.length === 0
        ? undefined
        : await this.#target.send(sent, {
            title: this.#request.message ?? title,
            parent: parent.commit,
            deleted,
            onBytes: (part) => {
              uploadedBytes += part;
              this.#progress.add(part);
            },
            onSkipped: (part) => this.#progress.addEarlier(part),
            notify: (text) => this.#report({ type: 'notice', text }),
            signal: this.#signal,
          });
    const received = await this.#received(files, deleted);
    if (lock !== undefined) {
      const digest = files.find(({ file }) => file === LOCK_FILE)?.sha256;
      const record = () => writeRepositoryRecord(path, this.#target, digest, this.#ports);
      // A read-only folder can be published too, but the outputs must not go without this record.
      await (this.#request.deleteUploaded ? record() : asFinding([], record));
      await asFinding([], () => pruneHeaders(path, [], this.#ports));
      if (this.#request.deleteUploaded)
        await deleteUploaded({ path, lock: lock.lock, files }, received, this.#ports, this.#report);
    }
    this.#report({
      type: 'published',
      repository,
      private: received.isPrivate ?? isPrivate,
      commit: received.commit,
      url: made?.url ?? `${this.#target.hubUrl}/${repository}`,
      files: sent.length,
      bytes,
      uploadedBytes,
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
