/**
 * Lets machines with no quantd, or an older one, download it from here.
 *
 *   current addresses, while somebody may need it ──▶ PackageOffer ──▶ PackageView
 */

import type { Build } from '../../proto/build.ts';
import type { PackageView } from '../../proto/reports/cluster.ts';
import { packOwn } from '../adapters/package/own-package.ts';
import { PackageServer } from '../adapters/package/package-server.ts';
import type { Log } from '../ports/index.ts';
import { Mutex } from '../util/mutex.ts';
import { once } from '../util/once.ts';
import { hostOf } from './listen-addresses.ts';

const NO_PACKAGE =
  'other machines cannot install quantd from this checkout until npm run package has made a package';

export class PackageOffer {
  readonly #open: () => Promise<PackageServer | undefined>;
  readonly #following = new Mutex();
  #view: PackageView | undefined;

  constructor(buildDirectory: string, build: Build, log: Log) {
    this.#open = once(async () => {
      const own = await packOwn(buildDirectory, build).catch((error: unknown) => {
        log.write('warn', `quantd cannot be fetched from here: ${String(error)}`);
        return undefined;
      });
      if (own === undefined) log.write('info', NO_PACKAGE);
      return own && new PackageServer(own, log);
    });
  }

  /** Undefined while nothing is served. */
  get view(): PackageView | undefined {
    return this.#view;
  }

  /** @param addresses multiaddrs of this machine, the most likely first; without any it serves nothing */
  follow(addresses: readonly string[]): Promise<void> {
    return this.#following.run(async () => {
      if (addresses.length === 0 && this.#view === undefined) return;
      const server = await this.#open();
      if (server === undefined) return;
      const hosts = addresses.map(hostOf);
      const peerPort = Number(/\/tcp\/(\d+)/.exec(addresses[0] ?? '')?.[1]);
      await server.follow(hosts, peerPort + 1);
      this.#view = hosts.map((host) => server.view(host)).find((view) => view !== undefined);
    });
  }
}
