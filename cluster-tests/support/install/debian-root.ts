/** Machines with a minimal Debian that has curl and libatomic, but no Node, npm or compiler. They need root. */

import { execFileSync } from 'node:child_process';
import { appendFileSync, chownSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { cache } from '../../../scripts/packaging/zig-toolchain.mjs';
import { untilWeDie, whyFails, whyNoRoot } from '../privileges.ts';
import { provideFolder } from './test-package.ts';

const USER = 1234;

export const whyNoDebianRoot = (): string | undefined =>
  whyNoRoot() ?? whyFails('debootstrap', '--version');

/** It is kept outside the checkout, where Biome would follow its links into /proc. */
function provideRoot(): string {
  return provideFolder(join(cache, 'debian-12'), (into) => {
    execFileSync('debootstrap', [
      '--variant=minbase',
      '--include=curl,libatomic1',
      'bookworm',
      into,
    ]);
    appendFileSync(join(into, 'etc/passwd'), `user:x:${USER}:${USER}::/srv:/bin/bash\n`);
  });
}

// The mounts are private to the command. All machines share the root, in which their user cannot write.
const ENTER = `root=$1 own=$2; shift 2
mount -t proc proc "$root/proc" && mount --rbind /dev "$root/dev" &&
mount --bind "$own/homes" "$root/srv" && mount --bind "$own/tmp" "$root/tmp" &&
mount --bind "$own/bin" "$root/usr/local/bin" && exec chroot "$root" "$@"`;

export interface DebianMachine {
  /** The user's home, as seen from outside. */
  readonly home: string;
  /** The machine's /usr/local/bin, as seen from outside. */
  readonly bin: string;
  /** What stands before a command so that the user runs it on this machine. */
  readonly prefix: readonly string[];
}

/** @param folder takes the machine's own files */
export function makeDebianMachine(
  folder: string,
  homeName: string,
  environment: Readonly<Record<string, string>>,
): DebianMachine {
  const [home, bin, tmp] = [
    join(folder, 'homes', homeName),
    join(folder, 'bin'),
    join(folder, 'tmp'),
  ];
  for (const each of [home, bin, tmp]) mkdirSync(each, { recursive: true });
  for (const each of [home, tmp]) chownSync(each, USER, USER);
  const variables = {
    HOME: `/srv/${homeName}`,
    PATH: '/usr/local/bin:/usr/bin:/bin',
    SHELL: '/bin/bash',
    TERM: 'dumb',
    ...environment,
  };
  const prefix = [
    ...['unshare', '--mount', 'sh', '-c', ENTER, 'sh', provideRoot(), folder],
    ...[...untilWeDie, `--reuid=${USER}`, `--regid=${USER}`, '--clear-groups'],
    ...['env', '-i', `--chdir=${variables.HOME}`],
    ...Object.entries(variables).map(([name, value]) => `${name}=${value}`),
  ];
  return { home, bin, prefix };
}
