/** Keeps the transfers of this machine within `--upload` and `--download`. */

import type { Limits } from '../../proto/requests/limit-options.ts';
import type { Clock, Links, PublishTarget, SentFile } from '../ports/index.ts';
import { within } from '../roles/runs/costs.ts';
import { delegateLinks } from '../roles/shared/delegate-links.ts';
import { Deferred } from '../util/deferred.ts';

/** Resolves when this many more bytes may be transferred. */
export type Pace = (bytes: number, signal?: AbortSignal) => Promise<void>;

export interface Bandwidth {
  readonly upload: Pace;
  readonly download: Pace;
}

export function openBandwidth(
  clock: Clock,
  limits: () => Pick<Limits, 'upload' | 'download'>,
): Bandwidth {
  return {
    upload: openPace(clock, () => limits().upload),
    download: openPace(clock, () => limits().download),
  };
}

/** Each part waits until those before it would have been sent. */
function openPace(clock: Clock, bytesPerSecond: () => number | undefined): Pace {
  let freeMs = Number.NEGATIVE_INFINITY;
  let lastRate: number | undefined;
  return async (bytes, signal) => {
    const rate = bytesPerSecond();
    const nowMs = clock.now();
    const waitMs = rate === lastRate ? Math.max(0, freeMs - nowMs) : 0;
    lastRate = rate;
    if (rate === undefined) return;
    freeMs = nowMs + waitMs + (1000 * bytes) / rate;
    if (waitMs === 0) return;
    const passed = new Deferred<void>(signal);
    await passed.promise.finally(clock.after(waitMs, passed.resolve));
  };
}

/** The same links, whose pulls keep to the download limit. The blob server applies the upload limit. */
export function withDownloadLimit(links: Links, { download }: Bandwidth): Links {
  return {
    ...delegateLinks(links),
    pull: async (sources, blob, into, options) => {
      await download(blob.bytes, options.signal);
      await links.pull(sources, blob, into, options);
    },
  };
}

/** The same repository, to which files are sent within the upload limit. */
export function withUploadLimit(target: PublishTarget, { upload }: Bandwidth): PublishTarget {
  const paced = (file: SentFile): SentFile => ({
    ...file,
    read: async (offset, into, signal) => {
      await upload(into.length, signal);
      await file.read(offset, into, signal);
    },
  });
  return within(target, { send: (files, options) => target.send(files.map(paced), options) });
}
