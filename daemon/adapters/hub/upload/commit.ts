/**
 * Asks a hub which files belong in its storage, and makes the commit.
 *
 * The hub's library does both only together with the upload, which it can neither resume nor slow down.
 */

import * as z from 'zod';
import { FaultError } from '../../../../proto/fault.ts';
import type { SentFile } from '../../../ports/index.ts';
import { Silence } from '../connection/silence.ts';
import { hubFaults } from '../hub-faults.ts';
import { Passing } from '../hub-replies.ts';
import type { HubTransport } from '../hub-transport.ts';
import { inBatches, parseReply } from './lfs-batch.ts';

interface Commit {
  readonly title: string;
  readonly parent: string;
  readonly files: readonly SentFile[];
  /** The files that are in the storage; the commit itself carries the others. */
  readonly large: ReadonlySet<SentFile>;
  readonly deleted: readonly string[];
}

// The hub tells text from binary data by this many bytes.
const SAMPLE_BYTES = 512;
// The hub answers a commit of thousands of files when it has made it.
const COMMIT_MS_MAX = 15 * 60_000;
// Another commit is being made, or has been made since the parent.
const BRANCH_MOVED = [409, 412];

const preuploadReply = z.object({
  files: z.array(z.object({ path: z.string(), uploadMode: z.string() })),
});
const commitReply = z.object({ commitOid: z.string(), commitUrl: z.string() });

/** The files that go to the storage: those that the hub names, and all on other machines. */
export async function findLargeFiles(
  transport: HubTransport,
  files: readonly SentFile[],
  signal: AbortSignal,
): Promise<Set<SentFile>> {
  const local = files.filter(({ machine }) => machine === undefined);
  const attributes = local.find(({ file }) => file === '.gitattributes');
  const gitAttributes = attributes && (await readStart(attributes, signal)).toString();
  const paths = new Set<string>();
  for (const batch of inBatches(local)) {
    const samples = batch.map(async (sent) => ({
      path: sent.file,
      size: sent.bytes,
      sample: (await readStart(sent, signal, SAMPLE_BYTES)).toString('base64'),
    }));
    const reply = await transport.fetch(urlOf(transport, 'preupload'), {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ gitAttributes, files: await Promise.all(samples) }),
      signal,
    });
    const modes = await parseReply(reply, preuploadReply, 'preupload');
    // Only a regular file may go into the commit itself, which is built in memory.
    for (const { path, uploadMode } of modes.files) if (uploadMode !== 'regular') paths.add(path);
  }
  return new Set(files.filter(({ file, machine }) => machine !== undefined || paths.has(file)));
}

/** @throws FaultError QD-2530 if the hub may have made the commit, or another of the hub */
export async function makeCommit(
  transport: HubTransport,
  commit: Commit,
  signal: AbortSignal,
): Promise<{ commit: string; url: string }> {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body: await encodeCommit(commit, signal),
    expectedErrors: BRANCH_MOVED,
  };
  const reply = await transport.persist(async () => {
    const silence = new Silence(signal, COMMIT_MS_MAX);
    try {
      return await transport.exchange(urlOf(transport, 'commit'), request, silence);
    } catch (error) {
      // A commit that may have been made is not sent again: the next run sees what is there.
      if (!(error instanceof Passing) || error.isRefusal) throw error;
      const { why } = error.fault.detail;
      throw new FaultError(hubFaults.commitUnknown, { file: transport.repository, why });
    } finally {
      silence.end();
    }
  }, signal);
  if (!reply.ok) throw new FaultError(hubFaults.branchMoved, { file: transport.repository });
  const { commitOid, commitUrl } = await parseReply(reply, commitReply, 'commit');
  return { commit: commitOid, url: transport.mask(commitUrl) };
}

async function encodeCommit(
  { title, parent, files, large, deleted }: Commit,
  signal: AbortSignal,
): Promise<string> {
  const lines: object[] = [{ key: 'header', value: { summary: title, parentCommit: parent } }];
  for (const sent of files) {
    const { file: path, bytes: size, sha256: oid } = sent;
    if (large.has(sent)) {
      lines.push({ key: 'lfsFile', value: { path, algo: 'sha256', size, oid } });
    } else {
      const content = (await readStart(sent, signal)).toString('base64');
      lines.push({ key: 'file', value: { content, path, encoding: 'base64' } });
    }
  }
  for (const path of deleted) lines.push({ key: 'deletedFile', value: { path } });
  return lines.map((line) => JSON.stringify(line)).join('\n');
}

async function readStart(file: SentFile, signal: AbortSignal, bytesMax = file.bytes) {
  const bytes = Buffer.alloc(Math.min(file.bytes, bytesMax));
  if (bytes.length > 0) await file.read(0, bytes, signal);
  return bytes;
}

function urlOf({ hubUrl, repository }: HubTransport, route: 'preupload' | 'commit'): string {
  return `${hubUrl}/api/models/${repository}/${route}/main`;
}
