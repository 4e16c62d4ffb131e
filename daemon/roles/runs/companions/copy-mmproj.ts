/**
 * Gives the outputs of a GGUF the mmproj file that lies beside it, under the name that quantd gives its own.
 *
 *   inputs/open-encoders.ts ──▶ planMmprojCopy ──▶ the run's plan and checks;  copyMmproj ──▶ an output
 */

import type { Report } from '../../../../proto/events/events.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { elementsOf } from '../../../core/models/metadata/size-label.ts';
import type { GivenMmproj } from '../../inputs/describe-source.ts';
import { outputFaults } from '../../shared/faults.ts';
import { copyGguf } from '../copy-gguf.ts';
import type { Run } from '../open-run.ts';
import type { LaterOutput } from '../run-ports.ts';
import type { Session } from '../session.ts';

function summarize({ copy: { file, layout }, ftype }: GivenMmproj) {
  const elements = layout.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0);
  const bitsPerWeight = (8 * (layout.fileBytes - layout.dataStart)) / elements;
  return { file, ftype, bytes: layout.fileBytes, bitsPerWeight };
}

/** @throws FaultError if somebody else's file has the name of the copy */
export async function planMmprojCopy(
  { request, source, ports }: Session,
  given: GivenMmproj,
  outDir: string,
): Promise<LaterOutput> {
  const output = { ...summarize(given), bytesDone: 0, fallbacks: 0 };
  const isThere = await source.isAt?.(`${outDir}/${output.file}`);
  const there = await ports.peekOutput(outDir, output.file);
  await there.close();
  const isForecast = request.kind === 'quantize' && request.isForecast;
  if (there.state === 'foreign' && !isThere && !request.overwrite && !isForecast)
    throw new FaultError(outputFaults.foreignFile, { file: output.file });
  const downloadBytes = (await source.remote?.missingBytes([given.file])) ?? 0;
  const out = await ports.freeSpaceOf(outDir, [output.file]);
  const data = await ports.freeSpaceOf(ports.dataDirectory, []);
  const missing = Math.max(0, output.bytes - (out?.allocatedBytes ?? 0));
  const bytesOn = (disk = out?.disk): number =>
    (disk === out?.disk ? missing : 0) + (disk === data?.disk ? downloadBytes : 0);
  return { part: 'mmproj', output, sourceBytes: given.bytes, downloadBytes, bytesOn };
}

export async function copyMmproj(run: Run, given: GivenMmproj): Promise<void> {
  const { spec, source, ports, progress, drain } = run;
  const output = { type: 'output', ...summarize(given) } as const;
  const path = `${spec.outDir}/${output.file}`;
  if (await source.isAt?.(path)) {
    const sha256 = await source.digest(given.file, drain);
    return run.report({ ...output, bytes: given.bytes, path, sha256 });
  }
  if (source.remote !== undefined) {
    progress.begin('fetch', await source.remote.missingBytes([given.file]));
    await source.remote.fetch([given.file], (bytes) => progress.add(bytes), drain);
  }
  const report: Report = (event) =>
    run.report(event.type === 'copied' ? { ...output, path, sha256: event.sha256 } : event);
  const { overwrite } = spec.request;
  const copy = { source, files: [given.copy], directory: spec.outDir, overwrite, inPlace: false };
  await copyGguf(copy, ports, report, drain);
}
