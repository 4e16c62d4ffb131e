/**
 * Executes `quantd convert --adapter-only`.
 *
 *   the adapter + the headers of its base ──▶ core/lora/adapter-gguf.ts ──▶ factors ──▶ copyGguf
 */

import { defects } from '../../../proto/defects.ts';
import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import { admitNotices, defect, type Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { ConvertRequest } from '../../../proto/requests/requests.ts';
import type { SourceTensor } from '../../core/checkpoint/checkpoint.ts';
import { isSourceDtype, type SourceDtype } from '../../core/checkpoint/checkpoint.ts';
import { planCopy } from '../../core/gguf/copy-plan.ts';
import { buildFactor, type GgufFactor, planAdapterGguf } from '../../core/lora/adapter-gguf.ts';
import { loraFaults, notAnAdapter } from '../../core/lora/faults.ts';
import { countElements, type MergedTensor } from '../../core/lora/merged-tensor.ts';
import { TrainerFolder } from '../../core/lora/trainer-folder.ts';
import { f32, str } from '../../core/models/key-values.ts';
import { otherEncoders } from '../../core/models/tensor-table.ts';
import { planFaults } from '../../core/plan/faults.ts';
import type { MergedParts, Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { fetchFiles, reportRepository } from '../inputs/fetch-source.ts';
import { copyGguf } from '../runs/copy-gguf.ts';
import { claimOutputs } from '../runs/preflight.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { numberFaults } from '../shared/faults.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { AdapterValues, convert, elementBytes } from './adapter-values.ts';
import { isSavedUnchanged } from './merged-rows.ts';
import { findChangedSetting } from './saved-files.ts';

/** @throws FaultError QD-2237 with the command that merges, if llama.cpp would not apply all of the adapter */
export async function convertAdapter(
  request: ConvertRequest,
  ports: RunPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const startMs = ports.clock.now();
  const type = request.type.toUpperCase();
  if (!isSourceDtype(type))
    throw new FaultError(planFaults.notPlain, {
      why: request.type,
      hint: 'use --type F32, F16 or BF16',
    });
  const source = await ports.openSource(request.source, { ...request, signal: drain });
  try {
    const merged = source.merged ?? (await refuseModel(source, request));
    const { adapter, weightsFile } = merged;
    reportRepository(source, report);
    if (adapter.remote)
      await fetchFiles(adapter.remote, [weightsFile], new Progress(ports.clock, report), drain);
    const { architecture, factors } = planAdapterGguf(
      merged.baseTensors,
      await selectTrained(merged, ports, drain),
    );
    const tensors = factors.map(({ name, shape }) => {
      const bytes = countElements(shape) * elementBytes(type);
      return { file: name, tensor: { name, shape, type, offset: 0, bytes } };
    });
    const { directory, file } = ports.splitPath(request.out);
    const output = planCopy(file, listKeys(architecture, request), tensors);
    const notices = [
      ...(source.notices ?? []),
      ...(await adviseUse(merged, request, ports, drain)),
    ];
    for (const event of admitNotices(notices, request.allow)) report(event);
    const bytes = tensors.reduce((sum, { tensor }) => sum + tensor.bytes, 0);
    const files = [{ file, tensors: tensors.length, bytes: output.layout.fileBytes }];
    report({
      type: 'copy',
      source: weightsFile,
      tensors: tensors.length,
      bytes,
      files,
      changes: [],
    });
    const built: Source = {
      list: async () => tensors.map((each) => ({ file: each.file, bytes: each.tensor.bytes })),
      read: readFactors(factors, type, merged, ports),
      digest: () => Promise.reject(new Error('factors are not hashed')),
      // An earlier output in the adapter's folder may be replaced.
      isAt: async (path) =>
        !/\.gguf(?:\.part)?$/.test(path) && (await source.isAt?.(path)) === true,
      checkUnchanged: () => source.checkUnchanged(),
      close: async () => undefined,
    };
    const copy = {
      source: built,
      files: [output],
      directory,
      overwrite: request.overwrite,
      inPlace: false,
    };
    await claimOutputs({ request, outDir: directory }, [{ file }], ports);
    const { extentsWritten: unitsMade } = await copyGguf(copy, ports, report, drain);
    await adapter.remote?.forget(false);
    // An interrupted merge may still need what it has downloaded of the base.
    await merged.base.remote?.forget(true);
    report({
      ...doneEvent(ports.clock, startMs),
      sourceBytes: bytes,
      sourceBytesRead: bytes,
      unitsMade,
      outputs: 1,
    });
  } catch (error) {
    throw error instanceof FaultError ? explainError(error, request) : error;
  } finally {
    await source.close();
  }
}

function listKeys(architecture: string, request: ConvertRequest) {
  return [
    str('general.architecture', architecture),
    str('general.type', 'adapter'),
    ...(request.name === undefined ? [] : [str('general.name', request.name)]),
    str('adapter.type', 'lora'),
    // With 0, llama.cpp does not scale the factors.
    f32('adapter.lora.alpha', 0),
  ];
}

/** Gives an error the advice that fits this command. */
function explainError(error: FaultError, request: ConvertRequest): FaultError {
  const { kind, detail } = error;
  if (kind === numberFaults.scaleOverflow)
    return new FaultError(kind, { ...detail, hint: 'use --type F32' });
  if (kind !== loraFaults.needsMerge) return error;
  const hint = `merge it instead: ${formatMergeCommand(request, detail.tensor)}`;
  return new FaultError(kind, { ...detail, hint });
}

async function refuseModel(source: Source, request: ConvertRequest): Promise<never> {
  const hint =
    new TrainerFolder(request.source, await source.list()).adviseAdapter() ??
    'leave out --adapter-only, or pass the folder that has adapter_config.json';
  throw notAnAdapter({ hint });
}

function formatMergeCommand({ source, base, out }: ConvertRequest, tensor = ''): string {
  const hasEncoder = otherEncoders.pattern.test(tensor.replace(/^base_model\.model\./, ''));
  const command = hasEncoder ? ['quantize', source, '--mmproj', 'F16'] : ['convert', source];
  const words = [...command, ...(base === undefined ? [] : ['--base', base]), '--type', 'BF16'];
  return ['quantd', ...words, '--out', `${out.replace(/\.gguf$/, '')}-merged.gguf`]
    .map(shellWord)
    .join(' ');
}

/** PEFT saves a copy of an embedding that has factors. Comparing it is the only read of the base's weights. */
async function selectTrained(
  merged: MergedParts,
  { kernels }: RunPorts,
  signal: AbortSignal,
): Promise<MergedTensor[]> {
  const trained: MergedTensor[] = [];
  for (const { tensor, findTrained } of merged.changes) {
    if ((await findTrained(signal)) === undefined) continue;
    const isCopy = await isSavedUnchanged(tensor, merged, kernels, signal);
    trained.push(isCopy ? { ...tensor, saved: undefined } : tensor);
  }
  if (trained.length > 0) return trained;
  const why = 'it changes nothing: it was saved before training, or without its weights';
  throw new FaultError(loraFaults.unsupported, {
    file: merged.weightsFile,
    why,
    remedies: [step('save the adapter again')],
  });
}

async function adviseUse(
  { adapter, base, baseName }: MergedParts,
  request: ConvertRequest,
  { openTemplate }: RunPorts,
  signal: AbortSignal,
): Promise<Notice[]> {
  const use = `load it with --lora ${shellWord(request.out)} on a GGUF of ${baseName} whose name does not end in MIXR`;
  const changed = await findChangedSetting(adapter, base, openTemplate, signal);
  if (changed === undefined) return [use];
  const why = `llama.cpp would use the base model's ${changed}`;
  const hint = `merge it instead: ${formatMergeCommand(request)}`;
  return [defect(defects.adapterSettings, { why, hint }), use];
}

/** Presents each factor as a file. They are read in order, so only the latest stays in memory. */
function readFactors(
  factors: readonly GgufFactor[],
  dtype: SourceDtype,
  { adapter, weightsFile }: MergedParts,
  { kernels }: RunPorts,
): Source['read'] {
  const stored = new AdapterValues(adapter, kernels);
  const build = async (name: string): Promise<Uint8Array> => {
    const factor = factors.find((each) => each.name === name);
    assert(factor !== undefined, `${name} is a factor`);
    const values = new Map<SourceTensor, Float32Array>();
    for (const { tensor } of factor.pair.spans.flatMap(({ update }) => update[factor.side] ?? [])) {
      values.set(tensor, await stored.read(tensor));
    }
    const wide = buildFactor(factor, values);
    const bytes = new Uint8Array(wide.length * elementBytes(dtype));
    const tensor = {
      file: weightsFile,
      name,
      dtype,
      shape: factor.shape.toReversed(),
      offset: 0,
      bytes: bytes.length,
    };
    await convert(
      { dtype: 'F32', bytes: new Uint8Array(wide.buffer) },
      { tensor, firstRow: 0 },
      { dtype, bytes },
      kernels,
    );
    return bytes;
  };
  let latest: { name: string; bytes: Promise<Uint8Array> } | undefined;
  return async (name, offset, into) => {
    if (latest?.name !== name) latest = { name, bytes: build(name) };
    into.set((await latest.bytes).subarray(offset, offset + into.length));
  };
}
