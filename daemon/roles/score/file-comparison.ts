/** What `quantd score` adds to the scores: the differences between each header and the source's, and a ranking. */

import type { Report } from '../../../proto/events/events.ts';
import type { CheckedScore, HeaderDifference } from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import { vocabularyOf } from '../../core/calibration/vocabulary.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { forwardOf } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { type ComparedChunk, sumRuns } from '../../core/score/figures.ts';
import {
  compareHeaders,
  type HeaderEffects,
  keepFault,
  probeHeader,
  type RenderProbe,
} from '../../core/score/header-differences.ts';
import { TEXT_PROBES } from '../../core/score/header-probes.ts';
import { type Candidate, rankFiles } from '../../core/score/rank-files.ts';
import type { MeasurePorts } from '../pass/prepare-measure.ts';
import { findChecked, keepChecked } from '../sums/finished-matrices.ts';
import type { ModelInfo } from './pass.ts';

interface ScoredFile {
  /** The name of its finished score. */
  readonly id: string;
  readonly file: string;
  readonly bytes: number;
  readonly differences: readonly HeaderDifference[];
}

export class FileComparison {
  readonly #source: ModelInfo;
  readonly #ports: MeasurePorts;
  readonly #runs = new Map<string, readonly number[]>();
  readonly #candidates: Candidate[] = [];
  #sourceEffects: HeaderEffects | undefined;

  constructor(source: ModelInfo, ports: MeasurePorts) {
    this.#source = source;
    this.#ports = ports;
  }

  async compareHeader(file: ModelInfo): Promise<HeaderDifference[]> {
    this.#sourceEffects ??= await this.#probe(this.#source);
    return compareHeaders(await this.#probe(file), this.#sourceEffects);
  }

  /** Whether an earlier run has stored what the ranking needs of this score. */
  async load(id: string): Promise<boolean> {
    const found = await findChecked(this.#storedName(id), this.#ports);
    if (found !== undefined)
      this.#runs.set(id, [...new Float64Array(Uint8Array.from(found.bytes).buffer)]);
    return found !== undefined;
  }

  async store(id: string, chunks: readonly ComparedChunk[]): Promise<void> {
    const runs = sumRuns(chunks);
    this.#runs.set(id, runs);
    await keepChecked(
      this.#storedName(id),
      new Uint8Array(Float64Array.from(runs).buffer),
      this.#ports,
    );
  }

  add({ id, file, bytes, differences }: ScoredFile, { all, overflows = [] }: CheckedScore): void {
    const isFlawed = differences.length > 0 || overflows.some(({ device }) => device === 'cpu');
    const runs = this.#runs.get(id) ?? [];
    this.#candidates.push({ file, bytes, kld: all.kld.value, tokens: all.tokens, runs, isFlawed });
  }

  reportRanking(report: Report): void {
    if (this.#candidates.length > 1)
      report({ type: 'ranking', files: rankFiles(this.#candidates) });
  }

  #storedName(id: string): string {
    return runId(this.#ports.sha256, ['score runs', id]);
  }

  async #probe({ described: { model }, checkpoint }: ModelInfo): Promise<HeaderEffects> {
    const render: RenderProbe = (template, namedTexts, { messages, tools }) =>
      this.#ports.openTemplate(template, { namedTexts }).render(messages, {
        add_generation_prompt: true,
        ...(tools && { tools }),
      });
    const effects = probeHeader(model, forwardOf(checkpoint).tables, render, this.#sourceEffects);
    const texts = [...TEXT_PROBES, ...effects.specials];
    const encoded = await this.#encode(model, texts).catch(keepFault);
    return { ...effects, ...(encoded instanceof FaultError ? { ids: encoded } : encoded) };
  }

  async #encode(
    model: Model,
    texts: readonly string[],
  ): Promise<Pick<HeaderEffects, 'ids' | 'unknownRule'>> {
    const vocabulary = vocabularyOf(model);
    const tokenizer = this.#ports.openTokenizer(vocabulary, { parseSpecial: true });
    const ids = new Map<string, string>();
    for (const text of texts) ids.set(text, (await tokenizer.encode(text)).join());
    return { ids, unknownRule: vocabulary.unknownRule };
  }
}
