/** Opens the source and the files of a ScoreRequest, on disks or hubs, for score-files.ts. */

import type { Report } from '../../../proto/events/events.ts';
import { noticeEvent } from '../../../proto/events/notices.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import {
  calibrationRequest,
  quantizeRequest,
  type ScoreRequest,
} from '../../../proto/requests/requests.ts';
import { forwardOf } from '../../core/models/families.ts';
import { planPass } from '../../core/run/passes.ts';
import { checkReference } from '../../core/score/comparable.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import { SCORE_PRECISION } from '../../core/score/precision.ts';
import type { Source } from '../../ports/index.ts';
import {
  type DescribedSource,
  type DescribePorts,
  describeSource,
} from '../inputs/describe-source.ts';
import { reportRepository } from '../inputs/fetch-source.ts';
import { Homes } from '../pass/homes.ts';
import type { MeasurePorts } from '../pass/prepare-measure.ts';
import { doneEvent, Progress } from '../shared/progress.ts';
import { openPassWindows, type PassWindowPorts } from '../windows/pass-windows.ts';
import { singleWindow } from '../windows/windows.ts';
import { FileComparison } from './file-comparison.ts';
import { readModelInfo, type Scored, scoreFiles } from './score-files.ts';

interface ScorePorts extends MeasurePorts, DescribePorts, PassWindowPorts {
  readonly openSource: (
    source: string,
    options: ScoreRequest & { signal: AbortSignal },
  ) => Promise<Source>;
}

/** @throws FaultError if the run cannot finish; the same request resumes it */
export async function scoreRun(
  request: ScoreRequest,
  ports: ScorePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const startMs = ports.clock.now();
  const homes = new Homes(ports, report);
  const progress = new Progress(ports.clock, report);
  const context = { report, drain, homes, progress };
  const opened = (path: string, name: string): Opened =>
    new Opened(name, () => ports.openSource(path, { ...request, signal: drain }));
  const model = opened(request.source, request.source);
  const files = request.files.map(({ path, given }) => opened(path, given));
  const named = files.map(
    ({ name, use }): Scored => ({ name, use: (...work) => use(...work).catch(blame(name)) }),
  );
  const { texts, chunks, ctx, isHuman, roundsActivations } = request;
  try {
    const { known, windows } = await model.use(async (source) => {
      const described = await describeScoredSource(source, request, ports, report, drain);
      checkReference(model.name, described.whole);
      const known = await readModelInfo(model.name, source, described, context);
      if (described.measured === undefined) return { known, windows: singleWindow };
      const text = calibrationRequest.parse({ ppl: true, ctx });
      const allChunks = chunks * Math.max(1, texts.length);
      const pass = planPass(
        forwardOf(described.measured()),
        described.whole,
        text,
        allChunks,
        SCORE_PRECISION,
      );
      return { known, windows: await openPassWindows({ source, described }, pass, ports, context) };
    }, false);
    const source = {
      ...known,
      name: model.name,
      use: model.use,
      keepSource: request.keepSource === true,
    };
    const each = texts.map((file) => ({ ...file, tokens: chunks * ctx }));
    const text = texts.length === 0 ? { chunks, ctx, isHuman } : { files: each, ctx };
    const comparison = new FileComparison(known, ports);
    await scoreFiles(
      {
        source,
        files: named,
        text,
        counted: {},
        roundsActivations,
        comparison,
      },
      ports,
      { ...context, windows },
    );
    comparison.reportRanking(report);
    homes.close(true);
  } finally {
    homes.close(false);
    for (const each of [model, ...files]) await each.close();
  }
  report(doneEvent(ports.clock, startMs));
}

export async function describeScoredSource(
  source: Source,
  request: Pick<ScoreRequest, 'source' | 'base'>,
  ports: DescribePorts,
  report: Report,
  drain: AbortSignal,
): Promise<DescribedSource> {
  // Nothing is written, so any name will do. As a typed one it would change how Phi-3 is tokenized.
  const plain = quantizeRequest.parse({
    kind: 'quantize',
    source: request.source,
    base: request.base,
    out: '-',
    name: 'model',
    called: { id: 'model', from: 'folder' },
  });
  const described = await describeSource(source, plain, ports, drain);
  reportRepository(source, report);
  for (const notice of described.notices) report(noticeEvent(notice));
  return described;
}

/** Kernels do not know the name of the file. */
function blame(file: string): (cause: unknown) => never {
  return (cause) => {
    const isOfFile = cause instanceof FaultError && cause.kind.exit === exitCodes.input;
    if (!isOfFile) throw cause;
    throw new FaultError(cause.kind, { file, ...cause.detail }, { cause });
  };
}

/** Files on a disk stay open, so that a change is noticed; a repository is opened for each use. */
export class Opened implements Scored {
  readonly name: string;
  readonly #open: () => Promise<Source>;
  #local: Source | undefined;
  #commit: string | undefined;

  constructor(name: string, open: () => Promise<Source>) {
    this.name = name;
    this.#open = open;
  }

  readonly use: Scored['use'] = async (work, isLast) => {
    const source = this.#local ?? (await this.#open());
    const { remote } = source;
    if (remote === undefined) {
      this.#local = source;
      return await work(source);
    }
    try {
      this.#commit ??= remote.commit;
      if (remote.commit !== this.#commit)
        throw new FaultError(scoreFaults.moved, { file: this.name });
      const result = await work(source);
      await remote.forget(!isLast);
      return result;
    } finally {
      await source.close();
    }
  };

  async close(): Promise<void> {
    await this.#local?.close();
  }
}
