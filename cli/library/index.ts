/**
 * Implements the library that api.d.ts declares.
 *
 *   options ──▶ those of a command ──▶ its request ──▶ the daemon's events ──▶ a result
 */

import { planRequest, quantizeRequest } from '../commands/quantize.ts';
import { releaseRequest } from '../commands/release.ts';
import { scoreRequest } from '../commands/score.ts';
import { tuneRequest } from '../commands/tune.ts';
import { updateRequest } from '../commands/update.ts';
import { sourceFields } from '../options/source-options.ts';
import type * as Api from './api.d.ts';
import { connectFor, runToEnd, unlessAborted } from './call-daemon.ts';
import { QuantdError as ErrorClass, withQuantdErrors } from './errors.ts';
import {
  checkArguments,
  hubOptions,
  outputOptionsOf,
  schemas,
  scoreOptionsOf,
  tuneOptionsOf,
  updateOptionsOf,
  usage,
} from './options.ts';
import {
  filesOf,
  inspectionOf,
  lastEvent,
  planOf,
  scoresOf,
  tuneResultOf,
  updateResultOf,
} from './results.ts';

export const QuantdError: typeof Api.QuantdError = ErrorClass;

export const quantize: typeof Api.quantize = (source, options) =>
  withQuantdErrors(async () => {
    checkArguments(source, options, schemas.quantize);
    const request = quantizeRequest(source, outputOptionsOf(options), usage);
    return { files: filesOf(await runToEnd(request, options)) };
  });

export const release: typeof Api.release = (source, options) =>
  withQuantdErrors(async () => {
    checkArguments(source, options, schemas.quantize);
    const request = releaseRequest(source, outputOptionsOf(options), usage);
    const events = await runToEnd(request, options);
    return { path: lastEvent(events, 'release').path, files: filesOf(events) };
  });

export const update: typeof Api.update = (given, options = {}) =>
  withQuantdErrors(async () => {
    checkArguments(given, options, schemas.update);
    const request = updateRequest(given, updateOptionsOf(options));
    return updateResultOf(await runToEnd(request, options));
  });

export const plan: typeof Api.plan = (source, options = {}) =>
  withQuantdErrors(async () => {
    checkArguments(source, options, schemas.plan);
    const request = planRequest(source, outputOptionsOf(options), usage);
    return planOf(await runToEnd(request, options));
  });

export const score: typeof Api.score = (source, options) =>
  withQuantdErrors(async () => {
    checkArguments(source, options, schemas.score);
    const request = scoreRequest(source, options.files, scoreOptionsOf(options));
    return scoresOf(await runToEnd(request, options));
  });

export const tune: typeof Api.tune = (source, options) =>
  withQuantdErrors(async () => {
    checkArguments(source, options, schemas.tune);
    const request = tuneRequest(source, options.file, tuneOptionsOf(options));
    return tuneResultOf(await runToEnd(request, options));
  });

export const inspect: typeof Api.inspect = (file, options = {}) =>
  withQuantdErrors(async () => {
    checkArguments(file, options, schemas.inspect);
    const { source, hub } = sourceFields(file, hubOptions());
    const client = await connectFor(options);
    const report = await unlessAborted(() => client.inspect(source, hub), options.signal);
    for (const text of report.notices) options.onEvent?.({ type: 'notice', text });
    return inspectionOf(report);
  });
