/**
 * Splits, merges and retouches GGUFs, and copies their tensors.
 *
 *   GgufRequest ──▶ headers of SOURCE ──▶ CopiedFile[] ──▶ copyGguf ──▶ RunEvents
 *
 * core/gguf/ decides what the files will be: cut-parts.ts and edit-metadata.ts.
 */

import { decodeText } from '../../../proto/encoding/decode-text.ts';
import type { KeyChange, Report, RunEvent } from '../../../proto/events/events.ts';
import { admitNotices, type Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import type {
  GgufRequest,
  MergeRequest,
  MetadataEditRequest,
  SplitRequest,
} from '../../../proto/requests/gguf-requests.ts';
import type { RunRequest } from '../../../proto/requests/requests.ts';
import { checkEditedHeader } from '../../core/advice/check-header.ts';
import { templateOfFile } from '../../core/checkpoint/chat-templates.ts';
import type { CopiedFile } from '../../core/gguf/copy-plan.ts';
import {
  PART_TENSORS_DEFAULT,
  type PartLimit,
  planMerge,
  planSplit,
} from '../../core/gguf/cut-parts.ts';
import { planMetadataEdit } from '../../core/gguf/edit-metadata.ts';
import type { GgufPart } from '../../core/gguf/reader.ts';
import { rewriteFaults } from '../../core/gguf/rewrite-faults.ts';
import { totalBytes } from '../../core/run/byte-ranges.ts';
import type { Source } from '../../ports/index.ts';
import { checkArrived, storedInGguf } from '../inputs/check-arrived.ts';
import type { CalibrationPorts } from '../inputs/open-calibration.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import type { ImportancePorts } from '../inputs/open-imatrix.ts';
import { runFaults } from '../shared/faults.ts';
import { type CopyOutcome, type CopyPorts, copyGguf } from './copy-gguf.ts';

export interface RewritePorts extends CopyPorts, Pick<CalibrationPorts, 'openTemplate'> {
  readonly openSource: (path: string) => Promise<Source>;
  readonly openFile: ImportancePorts['openFile'];
  readonly splitPath: (path: string) => { directory: string; file: string };
}

/** The files that a request makes. */
interface Rewrite {
  readonly source: string;
  readonly directory: string;
  readonly files: readonly CopiedFile[];
  readonly changes: readonly KeyChange[];
  readonly notices: readonly Notice[];
  readonly inPlace: boolean;
  /** For a dry run, which only plans. */
  readonly isIdle: boolean;
}

export function isGgufRequest(request: RunRequest): request is GgufRequest {
  return request.kind === 'split' || request.kind === 'merge' || request.kind === 'retouch';
}

/**
 * Executes the request; resolves when every file has its name.
 * @throws FaultError if the run cannot finish; the same request resumes unfinished files
 */
export async function rewriteGguf(
  request: GgufRequest,
  ports: RewritePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const startMs = ports.clock.now();
  const source = await ports.openSource(request.source);
  try {
    const { named } = source;
    if (named === undefined) {
      throw new FaultError(rewriteFaults.notOneFile, { file: request.source });
    }
    const rewrite = await planned(request, source, named, ports, drain);
    const allowed = request.kind === 'retouch' ? request.allow : [];
    for (const event of admitNotices(rewrite.notices, allowed)) report(event);
    report(copyEvent(rewrite));
    const { sourceBytes, extentsWritten }: CopyOutcome = rewrite.isIdle
      ? { sourceBytes: 0, extentsWritten: 0 }
      : await copyGguf({ ...rewrite, source, overwrite: request.overwrite }, ports, report, drain);
    report({
      type: 'done',
      seconds: (ports.clock.now() - startMs) / 1000,
      sourceBytes,
      sourceBytesRead: sourceBytes,
      unitsMade: extentsWritten,
      outputs: rewrite.isIdle ? 0 : rewrite.files.length,
      peers: [],
    });
  } catch (error) {
    // Finished work is kept; a read that was cancelled is not a fault.
    if (!drain.aborted || error instanceof FaultError) throw error;
    throw new FaultError(runFaults.interrupted, {}, { cause: error });
  } finally {
    await source.close();
  }
}

async function planned(
  request: GgufRequest,
  source: Source,
  named: string,
  ports: RewritePorts,
  drain: AbortSignal,
): Promise<Rewrite> {
  if (request.kind === 'merge') {
    const parts = await openGguf(source, named, drain);
    await checkArrived(source, storedInGguf(parts), drain);
    return mergeOf(request, parts, ports);
  }
  // For a part, the other parts beside it do not matter here.
  const [first] = await openGguf(alone(source, named), named, drain);
  if (first === undefined) throw new Error(`${named} was not opened`);
  await checkArrived(source, storedInGguf([first]), drain);
  return request.kind === 'split'
    ? splitOf(request, first, ports)
    : await metadataEditOf(request, first, ports);
}

/** The source with the named file as its only one. */
function alone(source: Source, named: string): Pick<Source, 'list' | 'read'> {
  return {
    list: async () => (await source.list()).filter(({ file }) => file === named),
    read: (...place) => source.read(...place),
  };
}

function splitOf(request: SplitRequest, part: GgufPart, ports: RewritePorts): Rewrite {
  const { maxTensors, maxBytes } = request;
  if (maxTensors !== undefined && maxBytes !== undefined) {
    throw new FaultError(rewriteFaults.twoLimits);
  }
  const limit: PartLimit =
    maxBytes === undefined
      ? { of: 'tensors', most: maxTensors ?? PART_TENSORS_DEFAULT }
      : { of: 'bytes', most: maxBytes };
  const { directory, file: stem } = ports.splitPath(request.out);
  // Parts are named by this and a number, so it must be a valid file name prefix.
  if (stem === '' || stem === '.' || stem === '..') {
    throw new FaultError(rewriteFaults.badPrefix, { file: request.out });
  }
  const files = planSplit(part, stem, limit, request.noTensorFirstSplit);
  return { ...rewriteOf(part.file, directory, files), isIdle: request.dryRun };
}

function mergeOf(request: MergeRequest, parts: readonly GgufPart[], ports: RewritePorts): Rewrite {
  const { directory, file } = ports.splitPath(request.out);
  const { whole, notices } = planMerge(parts, file);
  return { ...rewriteOf(parts[0]?.file ?? file, directory, [whole]), notices };
}

async function metadataEditOf(
  request: MetadataEditRequest,
  part: GgufPart,
  ports: RewritePorts,
): Promise<Rewrite> {
  const { set, remove, name, force } = request;
  const template = request.chatTemplate;
  const chatTemplate = template === undefined ? undefined : await readTemplate(template, ports);
  const { directory, file } = ports.splitPath(request.out ?? request.source);
  const edit = planMetadataEdit(part, { set, remove, name, chatTemplate, force }, file);
  const { copied, changes } = edit;
  const inPlace = request.out === undefined;
  const isIdle = inPlace && changes.length === 0;
  return {
    ...rewriteOf(part.file, directory, [copied]),
    changes,
    inPlace,
    isIdle,
    notices: [
      ...checkEditedHeader(edit, part.gguf.metadata, force, ports.openTemplate),
      ...metadataEditNotices(part, inPlace, isIdle),
    ],
  };
}

function metadataEditNotices(
  { gguf: { split } }: GgufPart,
  inPlace: boolean,
  isIdle: boolean,
): string[] {
  if (isIdle) return ['the file already has these values: nothing to change'];
  if (inPlace || split === undefined || split.parts === 1) return [];
  // A part that is copied to another folder cannot be read without the others.
  const others = split.parts - 1;
  return [
    `the ${others} other ${others === 1 ? 'part is' : 'parts are'} not copied: keep all parts in one folder, with matching names`,
  ];
}

function rewriteOf(source: string, directory: string, files: readonly CopiedFile[]): Rewrite {
  return { source, directory, files, changes: [], notices: [], inPlace: false, isIdle: false };
}

// About fifty times the longest template in use.
const TEMPLATE_BYTES_MAX = 2 ** 20;

async function readTemplate(path: string, { openFile }: RewritePorts): Promise<string> {
  const file = await openFile(path);
  try {
    if (file.bytes === 0 || file.bytes > TEMPLATE_BYTES_MAX) {
      const why = `${file.bytes} bytes instead of 1 to ${TEMPLATE_BYTES_MAX}`;
      throw new FaultError(rewriteFaults.badTemplate, { file: path, why });
    }
    const bytes = new Uint8Array(file.bytes);
    await file.read(0, bytes);
    const text = decodeText(bytes);
    if (text === undefined || text.includes('\0')) {
      throw new FaultError(rewriteFaults.badTemplate, {
        file: path,
        why: 'it is not UTF-8 or UTF-16 text',
      });
    }
    const template = templateOfFile(path, text);
    if (template !== undefined) return template;
    throw new FaultError(rewriteFaults.badTemplate, { file: path, why: 'it has no chat_template' });
  } finally {
    await file.close();
  }
}

function copyEvent({ source, files, changes }: Rewrite): RunEvent {
  const tensors = files.flatMap(({ layout }) => layout.tensors);
  return {
    type: 'copy',
    source,
    tensors: tensors.length,
    bytes: totalBytes(tensors),
    files: files.map(({ file, layout }) => ({
      file,
      tensors: layout.tensors.length,
      bytes: layout.fileBytes,
    })),
    changes,
  };
}
