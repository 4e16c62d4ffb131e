/**
 * Carries outputs of an earlier release into a new one. They keep their tensors, and get today's header.
 *
 *   kept outputs + the model ──▶ planHeaders ──▶ apply ──▶ their lines in the new lockfile
 *
 * A local file is rewritten. One that is only on the hub is streamed for its digest, and `publish` sends its header.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { LockedOutput } from '../../../../proto/formats/lockfile.ts';
import { alignmentOf, planCopy } from '../../../core/gguf/copy-plan.ts';
import { type GgufLayout, layoutGguf } from '../../../core/gguf/layout.ts';
import type { KeyValue } from '../../../core/gguf/metadata.ts';
import type { Importance } from '../../../core/importance/importance.ts';
import { isCompanion } from '../../../core/plan/mmproj.ts';
import type { OutputOptions } from '../../../core/plan/outputs.ts';
import { updateFaults } from '../../../core/release/update/faults.ts';
import { parseLayout, planNewMetadata } from '../../../core/release/update/new-header.ts';
import { piecesOf } from '../../../core/release/verify/pieces.ts';
import type { DescribedSource } from '../../inputs/describe-source.ts';
import { mmprojOutputs } from '../../inputs/open-encoders.ts';
import { copyGguf } from '../../runs/copy-gguf.ts';
import type { RunContext, RunPorts } from '../../runs/run-ports.ts';
import { digestStream } from '../digest-tensors.ts';
import type { HubPorts } from '../hub-release.ts';
import { readHeader, readSome, withFile } from '../release-documents.ts';
import { storeHeader, withHeader } from '../stored-headers.ts';
import {
  type EarlierRelease,
  type KeptOutput,
  type LockedHeader,
  readLockedHeader,
} from './earlier-release.ts';

type CarryPorts = RunPorts & HubPorts;

export interface PlannedHeader extends KeptOutput {
  readonly old: LockedHeader;
  readonly metadata: readonly KeyValue[];
  readonly layout: GgufLayout;
  readonly isChanged: boolean;
}

export class CarriedOutputs {
  readonly earlier: EarlierRelease;
  readonly kept: readonly KeptOutput[];
  readonly #ports: CarryPorts;
  readonly #headers = new Map<string, LockedHeader>();

  constructor(earlier: EarlierRelease, kept: readonly KeptOutput[], ports: CarryPorts) {
    this.earlier = earlier;
    this.kept = kept;
    this.#ports = ports;
  }

  get outputs(): LockedOutput[] {
    return this.kept.map(({ locked }) => locked);
  }

  /** @param importance of the run that makes the other outputs, if it has one */
  async planHeaders(
    described: DescribedSource,
    options: Omit<OutputOptions, 'importance'>,
    importance?: Importance,
  ): Promise<PlannedHeader[]> {
    const { model, name } = described;
    const hasImatrix = this.earlier.lockFile.lock.imatrix !== undefined;
    const inputs = {
      model,
      options,
      importance: importance ?? (hasImatrix ? 'kept' : undefined),
    } as const;
    const encoders = mmprojOutputs(described);
    const planned: PlannedHeader[] = [];
    for (const { locked, folder, isOutdated = false } of this.kept) {
      const { file, ftype } = locked;
      const old = await this.#readHeader(locked);
      const encoder = encoders.find((output) => output.file === file);
      // An MTP head has a source of its own, so its header stays.
      const companion = encoder ? parseLayout(file, encoder.layout) : old.gguf;
      const metadata = isCompanion(file, name)
        ? companion.metadata
        : planNewMetadata(old.gguf, ftype, inputs);
      const { tensors } = old.gguf;
      const layout = layoutGguf({ metadata, tensors, alignment: alignmentOf(metadata) });
      const isChanged = isOutdated || this.#ports.sha256(layout.header).toHex() !== locked.header;
      planned.push({ locked, folder, old, metadata, layout, isChanged });
    }
    return planned;
  }

  /** @throws FaultError otherFile if a file lacks the tensors that the lockfile names */
  async apply(planned: readonly PlannedHeader[], context: RunContext): Promise<LockedOutput[]> {
    const changed = planned.filter(({ isChanged }) => isChanged);
    const bytes = changed.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
    if (bytes > 0) context.progress.begin('digest', bytes);
    const outputs: LockedOutput[] = [];
    for (const header of planned)
      outputs.push(header.isChanged ? await this.#digest(header, context) : header.locked);
    // Only now are their tensors known to be right.
    for (const header of changed) if (!header.folder.isOnHub) await this.#rewrite(header, context);
    return outputs;
  }

  async #readHeader(locked: LockedOutput): Promise<LockedHeader> {
    const header =
      this.#headers.get(locked.file) ?? (await readLockedHeader(locked, this.earlier, this.#ports));
    this.#headers.set(locked.file, header);
    return header;
  }

  async #rewrite(
    { locked: { file }, folder, old, metadata, layout }: PlannedHeader,
    { report, drain }: RunContext,
  ): Promise<void> {
    const { outDir } = this.earlier;
    const start = await readSome(folder, file, layout.dataStart - 1);
    if (this.#ports.sha256(start).toHex() === this.#ports.sha256(layout.header).toHex()) return;
    const there = await readHeader(folder, file);
    if (there === undefined) throw new FaultError(updateFaults.otherFile, { file });
    await storeHeader(outDir, old.bytes, this.#ports);
    const source = await this.#ports.openSource(`${outDir}/${file}`, { signal: drain });
    const found = there.tensors.map((tensor) => ({ file: source.named ?? file, tensor }));
    const files = [planCopy(file, metadata, found)];
    const copy = { source, files, directory: outDir, overwrite: true, inPlace: true };
    this.#ports.undoLog?.exempt(outDir, file);
    const onProgress: typeof report = (event) => event.type === 'progress' && report(event);
    await copyGguf(copy, this.#ports, onProgress, drain).finally(() => source.close());
  }

  async #digest(
    { locked, folder, layout }: PlannedHeader,
    { progress, drain: signal }: RunContext,
  ): Promise<LockedOutput> {
    const { file } = locked;
    const pieces = [...piecesOf(layout, layout.dataStart)];
    const { sha256, digests } = await withFile(folder, file, (opened) => {
      const read = withHeader(layout.header, layout.fileBytes, opened);
      return digestStream({ read }, pieces, { ...this.#ports, progress, signal });
    });
    const wanted = new Map(locked.tensors.map(([name, , digest]) => [name, digest]));
    const wrong = pieces.find(({ tensor }, at) => tensor && wanted.get(tensor) !== digests[at]);
    if (wrong !== undefined)
      throw new FaultError(updateFaults.otherFile, { file, tensor: wrong.tensor });
    if (folder.isOnHub) await storeHeader(this.earlier.outDir, layout.header, this.#ports);
    return { ...locked, bytes: layout.fileBytes, sha256, header: digests[0] ?? '' };
  }
}
