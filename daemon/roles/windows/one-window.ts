/** Takes a run through a source that stays on the disk with all its Gram matrices. Its first stage starts during the download. */

import { ALL_LAYERS } from '../../core/run/windows.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { measure, nameTexts } from '../measure/measure.ts';
import {
  localFetching,
  type MeasureContext,
  type MeasurePorts,
  type MeasureRequest,
  type Measuring,
  prepare,
} from '../measure/prepare-measure.ts';
import { Progress } from '../shared/progress.ts';
import type { Download } from './download.ts';
import { WindowBlocks } from './window-blocks.ts';
import type { WindowTask } from './window-task.ts';
import { ChunksLeftOut } from './windowed-measurement.ts';
import { WindowedPass } from './windowed-pass.ts';
import { singleWindow, type Windows } from './windows.ts';

export function oneWindow(download: Download): Windows {
  return {
    ...singleWindow,
    download: async (later) => {
      await download.overlap(later);
      await download.finish();
    },
    measure: (request, ports, context) => {
      const onBegin = async (): Promise<void> => {
        await request.onBegin?.();
        if (request.source.remote) await calibrateEarly(download, request, ports, context);
      };
      return measure({ ...request, onBegin }, ports, context);
    },
    makeBlocks: async (request, later) => {
      await download.overlap(async () => [new WindowBlocks(request, async () => request.imatrix)]);
      return await singleWindow.makeBlocks(request, later);
    },
  };
}

/** If the calibration can start during the download, or an earlier process has done so, stores all its sums. */
async function calibrateEarly(
  download: Download,
  request: MeasureRequest,
  ports: MeasurePorts,
  context: MeasureContext,
): Promise<void> {
  const measuring = await prepareCalibration(request, ports);
  const openPass = (progress: Progress): Promise<WindowedPass> =>
    WindowedPass.open(measuring, [ALL_LAYERS], ports, { ...context, progress, resumes: false });
  const early = await openPass(new Progress(ports.clock, () => undefined));
  try {
    await download.overlap(async () => [toTask(early)]);
    if (early.boundary > 0 && !early.isFinished) {
      await fetchSource(request.source, request.described, context.progress, context.drain);
      const chunks = measuring.calibration.chunks.length;
      context.progress.begin('measure', chunks * measuring.model.layers.length);
      context.progress.addEarlier(chunks * early.boundary);
      await (await openPass(context.progress)).run(ALL_LAYERS);
    }
  } catch (error) {
    if (!(error instanceof ChunksLeftOut)) throw error;
    const text = `${error.message}: the calibration starts again at the first layer`;
    context.report({ type: 'notice', text });
    await measuring.store.clear();
  }
  await early.drop();
}

async function prepareCalibration(
  request: MeasureRequest,
  ports: MeasurePorts,
): Promise<Measuring> {
  const calibration = nameTexts(request);
  const prepared = await prepare(request, calibration, ports, () => undefined);
  return {
    ...prepared,
    ...(await localFetching(prepared, ports)),
    stage: 'measure',
    variants: [{ ...prepared, source: request.source }],
    calibration,
    options: request.calibration,
    badChunks: (chunks) => new ChunksLeftOut(chunks),
  };
}

function toTask(pass: WindowedPass): WindowTask {
  return {
    tokens: pass.tokens,
    readsSource: true,
    needs: (window) => pass.needs(window),
    run: async (window) => {
      await pass.run(window);
      await pass.advance(window);
    },
  };
}
