/** Keeps the transfers of this machine within `--upload` and `--download`. */

import type { Limits } from '../../proto/requests/limit-options.ts';
import type { Bandwidth, Pace } from '../ports/bandwidth.ts';
import type { Clock, Links } from '../ports/index.ts';
import { delegateLinks } from '../roles/shared/delegate-links.ts';
import { Deferred } from '../util/deferred.ts';

export function openBandwidth(
  clock: Clock,
  limits: () => Pick<Limits, 'upload' | 'download'>,
): Bandwidth {
  return {
    upload: openPace(clock, () => limits().upload),
    download: openPace(clock, () => limits().download),
  };
}

/** Keeps to both limits. */
export function combineBandwidths(first: Bandwidth, second: Bandwidth): Bandwidth {
  const combine =
    (direction: keyof Bandwidth): Pace =>
    async (bytes, signal) => {
      await first[direction](bytes, signal);
      await second[direction](bytes, signal);
    };
  return { upload: combine('upload'), download: combine('download') };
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
