/**
 * Hands a finished file to a target, and shows how that goes.
 *
 *   path ──▶ the daemon describes it ──▶ Target.add ──▶ text or JSON
 */

import { basename } from 'node:path';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes, FaultError } from '../../proto/fault.ts';
import { modelName } from '../../proto/file-names.ts';
import { step } from '../../proto/remedy.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { type Client, ReportedFault } from '../client/client.ts';
import { printJson, writeWrapped } from '../format.ts';
import { chooseMmproj, listMmprojs, listModels } from '../gguf-names.ts';
import { pathText } from '../path-text.ts';
import { makeBar } from '../run/show-run.ts';
import { importFaults } from './faults.ts';
import { eventView, type ImportScreen, renderImported, textView } from './import-view.ts';
import type { ImportSource, ImportView, Target } from './target.ts';

export interface ImportRequest {
  /** Absolute, like the other paths. */
  readonly path: string;
  /** Undefined to look beside the model; false for none. */
  readonly mmproj?: ImportSource['mmproj'] | false;
}

/** @returns the exit code; Ctrl-C leaves the target as it was */
export async function importModel(
  client: Client,
  target: Target,
  request: ImportRequest,
  screen: ImportScreen,
): Promise<number> {
  const bar = screen.json ? undefined : await makeBar(screen);
  const view = screen.json ? eventView(screen) : textView(screen, bar);
  const stopping = new AbortController();
  const { signal } = stopping;
  const stop = (): void => stopping.abort();
  process.once('SIGINT', stop).once('SIGTERM', stop);
  try {
    const source = await describeSource(client, request, view);
    const merge = (part: string, out: string) => mergeParts(client, part, out, view, signal);
    const imported = await target.add(source, { view, merge, signal });
    bar?.clear();
    if (screen.json) printJson({ type: 'imported', ...imported });
    else writeWrapped(screen.out, renderImported(imported, source.model, screen.isQuiet));
    return 0;
  } catch (error) {
    if (signal.aborted) return exitCodes.interrupted;
    if (!(error instanceof Error && 'syscall' in error)) throw error;
    throw new FaultError(importFaults.failed, { why: error.message });
  } finally {
    bar?.clear();
    bar?.done();
    process.off('SIGINT', stop).off('SIGTERM', stop);
  }
}

const FILES_SHOWN_MAX = 10;

const otherFiles: Partial<Record<GgufModelReport['use'], string>> = {
  mmproj: 'it holds only encoders; name the model, and this file with --mmproj',
  adapter: 'it is an adapter, not a whole model',
  imatrix: 'it is an importance matrix',
};

async function describeSource(
  client: Client,
  { path, mmproj }: ImportRequest,
  view: ImportView,
): Promise<ImportSource> {
  const inside = listModels(path).map((file) => shellWord(pathText(file)));
  if (inside.length > 0) {
    const more = inside.length > FILES_SHOWN_MAX ? ', …' : '';
    const hint = `name one of its files: ${inside.slice(0, FILES_SHOWN_MAX).join(', ')}${more}`;
    throw new FaultError(importFaults.notAModel, {
      file: path,
      why: 'it is a folder',
      remedies: [step(hint)],
    });
  }
  const model = await client.describeModel(path);
  if (model === undefined) {
    const hint = `make a GGUF first: quantd quantize ${shellWord(path)} --type Q4_K_M --out DIR`;
    throw new FaultError(importFaults.notAModel, { file: path, why: 'it is not a GGUF', hint });
  }
  const why = otherFiles[model.use];
  if (why !== undefined) throw new FaultError(importFaults.notAModel, { file: path, why });
  if (model.use === 'completion') {
    view.note(
      'the file has no chat template, so the model will only continue text. To add one: quantd retouch FILE --chat-template TEMPLATE --in-place',
    );
  }
  if (model.use === 'reranker')
    view.note('the model is a reranker: for its scores, use llama-server --reranking');
  if (model.use === 'chat' && model.addsEos) {
    view.note(
      `the file appends EOS to every prompt, so answers may be empty. To fix it: quantd retouch ${shellWord(model.paths[0] ?? path)} --set tokenizer.ggml.add_eos_token=bool:false --in-place, then import it with --overwrite`,
    );
  }
  const encoders = mmproj ?? findMmproj(path, view);
  if (encoders === undefined || encoders === false) return { model };
  if ((await client.describeModel(encoders.path))?.use !== 'mmproj') {
    const hint = 'name a file that quantd mmproj has written, or pass --no-mmproj';
    const detail = { file: encoders.path, why: 'it is not an mmproj', hint };
    throw new FaultError(importFaults.notAModel, detail);
  }
  return { model, mmproj: encoders };
}

function findMmproj(modelPath: string, view: ImportView): ImportSource['mmproj'] {
  const candidates = listMmprojs(modelPath);
  const path = chooseMmproj(modelName(modelPath), candidates);
  if (path !== undefined) return { path, isRequired: false };
  if (candidates[0] !== undefined) {
    view.note(`${basename(candidates[0])} is not named after this model; --mmproj would add it`);
  }
  return undefined;
}

async function mergeParts(
  client: Client,
  source: string,
  out: string,
  view: ImportView,
  signal: AbortSignal,
): Promise<void> {
  const request = { kind: 'merge', source, out, overwrite: false } as const;
  let run: number | undefined;
  for await (const event of client.run(request, { isBeside: true })) {
    if (event.type === 'accepted') run = event.run;
    if (event.type === 'progress') view.progress(event);
    if (event.type === 'fault') throw new ReportedFault(event);
    if (signal.aborted && run !== undefined) await client.stop(run);
  }
}
