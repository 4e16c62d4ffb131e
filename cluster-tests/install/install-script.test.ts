/**
 * Goal: install.sh installs, upgrades and uninstalls, and a failure leaves a clear message and nothing half done.
 * Method: dash runs it for an ordinary user, whose PATH has only the commands that a test gives it.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { fillInstallScript } from '../../proto/system/install-scripts.ts';
import { root } from '../support/built.ts';
import {
  addBuild,
  MIRRORED_NODE,
  provideMirror,
  type Served,
  serveFolder,
  sha256Of,
} from '../support/install/node-mirror.ts';
import {
  type Equipment,
  type Machine,
  makeScriptMachine,
  write,
} from '../support/install/script-machine.ts';
import {
  editPackage,
  makeOldPackage,
  OLD_VERSION,
  providePackage,
  TARBALL,
  version,
} from '../support/install/test-package.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';

const TEMPLATE = join(root, 'cli/installer/install.sh');
const FOLDER = '.local/lib/quantd';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let files: Served;
const at = (name: string): string => join(scratch.path, name);

const makeMachine = (equipment: Equipment = {}): Promise<Machine> =>
  makeScriptMachine({ path: scratch.path, url: files.url }, equipment);

const INSTALL = 'dash "$FILES/install.sh"';
const INSTALL_OLD = `${INSTALL} "$FILES/old.tgz"`;
const UNINSTALL = `dash ${FOLDER}/install.sh --uninstall`;
const listVersions = ({ home }: Machine) => readdirSync(join(home, FOLDER, 'versions'));

const whyNot = process.platform === 'linux' ? whyFails('curl', '--version') : 'it needs Linux';

describe.skipIf(requireOrSkip('install.sh', whyNot))('install.sh', () => {
  beforeAll(async () => {
    scratch = await makeScratch('install-script');
    cpSync(providePackage(), scratch.path, { recursive: true });
    chmodSync(scratch.path, 0o755);
    makeOldPackage(at('old.tgz'));
    symlinkSync(provideMirror(), at('node'));
    files = await serveFolder(scratch.path);
    const source = { name: TARBALL, sha256: sha256Of(at(TARBALL)), url: `${files.url}/${TARBALL}` };
    const published = fillInstallScript('install.sh', readFileSync(TEMPLATE, 'utf8'), source);
    write(at('published/install.sh'), published);
  });
  afterAll(async () => {
    files.stop();
    await scratch.remove();
  });

  test('passes ShellCheck, like the command that it installs', async ({ skip }) => {
    skip(requireOrSkip('ShellCheck', whyFails('shellcheck', '--version')));
    const machine = await makeMachine();
    await machine.must(INSTALL);
    const scripts = [TEMPLATE, at('install.sh'), join(machine.home, '.local/bin/quantd')];
    const { status, stdout } = spawnSync('shellcheck', scripts, { encoding: 'utf8' });
    expect({ status, stdout }).toEqual({ status: 0, stdout: '' });
  });

  test('both scripts ask for the Node that package.json names', () => {
    const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
    const minimum = (script: string) =>
      /node_?line *= *(\d+)/i.exec(readFileSync(at(script), 'utf8'))?.[1];
    for (const script of ['install.sh', 'install.ps1'])
      expect(`>=${minimum(script)}.0.0`).toBe(engines.node);
  });

  test('adds PATH and a menu entry once, and --uninstall removes them', async () => {
    const machine = await makeMachine({ mocks: { browser: 'echo "$1" >"$HOME/opened"' } });
    const bashrc = Buffer.from('# caf\xe9\nalias l=ls\n', 'latin1');
    await machine.must(`cat ${write(at('bashrc'), bashrc)} >.bashrc`);
    const asNewUser = `PATH='${machine.tools}' SHELL=/bin/zsh DISPLAY=:0`;
    await machine.must(`${asNewUser} ${INSTALL}; ${asNewUser} dash ${FOLDER}/install.sh`);
    expect(listVersions(machine)).toHaveLength(1);
    for (const profile of ['.profile', '.bashrc', '.zshrc']) {
      const check = `PATH='${machine.tools}'; . ./${profile}; command -v quantd; grep -c quantd ${profile}`;
      expect(await machine.must(check)).toBe(`${machine.home}/.local/bin/quantd\n1\n`);
    }
    const entry = join(machine.home, '.local/share/applications/quantd.desktop');
    const [, exec] = /^Exec=(.*)/m.exec(readFileSync(entry, 'utf8')) ?? [];
    await machine.must(`BROWSER=browser ${exec} | cat; until [ -s opened ]; do sleep 0.1; done`);
    expect(await machine.must('cat opened; rm opened')).toMatch(/^http:\/\/127\.0\.0\.1:/);
    if (!requireOrSkip('the menu entry', whyFails('desktop-file-validate', '--help')))
      expect(execFileSync('desktop-file-validate', [entry], { encoding: 'utf8' })).toBe('');

    await machine.must(`${UNINSTALL}; rm -r .local/share/quantd`);
    expect(machine.list()).toEqual(['.bashrc', '.local', '.local/share']);
    expect(readFileSync(join(machine.home, '.bashrc'))).toEqual(bashrc);
    expect(await machine.must(`${INSTALL} --uninstall`)).toContain('not installed');
  });

  test('works when piped, with wget in place of curl', async ({ skip }) => {
    skip(requireOrSkip('wget', whyFails('wget', '--version')));
    const machine = await makeMachine({ without: ['curl'], commands: ['wget'] });
    const output = await machine.must(
      `PATH='${machine.tools}'; export QUANTD_NO_MODIFY_PATH=1; cat "$FILES/published/install.sh" | dash`,
    );
    expect(output).toContain('~/.local/bin is not in your PATH');
    expect(readdirSync(machine.home)).toEqual(['.local']);
    expect(await machine.must('quantd --version')).toContain(version);
  });

  test('a failed upgrade leaves the old version as it was', async () => {
    const machine = await makeMachine();
    await machine.must(INSTALL_OLD);
    const before = machine.list();
    const bytes = readFileSync(at(TARBALL));
    write(at('cut.tgz'), bytes.subarray(0, bytes.length - 1000));
    write(at('page.tgz'), '<html>Sign in to this network</html>');
    write(at(`damaged/${TARBALL}`), Buffer.concat([bytes, Buffer.of(0)]));
    cpSync(at('install.sh'), at('damaged/install.sh'));
    editPackage(at('foreign.tgz'), (folder) =>
      rmSync(join(folder, 'prebuilds'), { recursive: true }),
    );
    const failures = {
      'dash "$FILES/damaged/install.sh"': /wrong checksum/,
      [`${INSTALL} ${files.url}/${TARBALL} --sha256 ${'0'.repeat(64)}`]: /wrong checksum/,
      [`${INSTALL} '${files.url}/${TARBALL}?cut'`]: /cannot download/,
      [`${INSTALL} ${files.url}/missing.tgz`]: /cannot download/,
      [`${INSTALL} missing.tgz`]: /there is no package at missing.tgz/,
      [`${INSTALL} "$FILES/cut.tgz"`]: /damaged/,
      [`${INSTALL} "$FILES/page.tgz"`]: /damaged/,
      [`${INSTALL} "$FILES/foreign.tgz"`]: /no kernels for linux-.*npm run package -- --all/,
    };
    for (const [line, message] of Object.entries(failures)) {
      expect(await machine.refuse(line), line).toMatch(message);
      expect(machine.list(), line).toEqual(before);
    }
    expect(await machine.must('quantd --version')).toContain(OLD_VERSION);
  });

  test('an interrupted download leaves nothing behind', async () => {
    // Ctrl-C reaches both the installer and the subshell of its pipe.
    const curl = 'kill -INT $(/bin/ps -o ppid= -p $PPID) $PPID; exit 130';
    const machine = await makeMachine({ mocks: { curl } });
    const line = `${INSTALL} ${files.url}/${TARBALL} || echo "exit $?"`;
    expect(await machine.must(line)).toContain('exit 130');
    expect(machine.list()).toEqual([]);
  });

  test('a truncated script says so, and does nothing', async () => {
    const machine = await makeMachine();
    const { length } = readFileSync(at('published/install.sh'));
    const cuts = [150, 700, 1500, 3000, 6000, ...[2, 3, 7, 9, 12, 16].map((end) => length - end)];
    for (const cut of cuts) {
      const line = `head -c ${cut} "$FILES/published/install.sh" | dash`;
      expect(await machine.refuse(line), line).toContain('install.sh is incomplete');
    }
    expect(machine.list()).toEqual([]);
  });

  test('a full disk leaves the old version as it was, at whichever step it fills', async ({
    skip,
  }) => {
    skip(requireOrSkip('a full disk', whyNoRoot()));
    mkdirSync(at('disk'));
    const mount = `mount -t tmpfs -o size=80m,mode=777 tmpfs ${at('disk')} && exec "$@"`;
    const before = ['unshare', '--mount', 'sh', '-c', mount, 'sh'];
    // With a df that reports plenty of space, as it does under a quota, the writes themselves fail.
    const df = `if [ -n "$HONEST" ]; then exec /bin/df "$@"; fi`;
    const machine = await makeMachine({ before, commands: ['find', 'truncate'], mocks: { df } });
    const output = await machine.must(`
      export HOME="$FILES/disk"; cd; ${INSTALL_OLD} >/dev/null; : >filler; listed=$(find .)
      attempt() {
        cat /dev/zero >>filler 2>/dev/null || truncate -s "-$1" filler
        ${INSTALL} ${files.url}/${TARBALL} 2>&1 | grep ^error
        [ "$listed" = "$(find .)" ]
      }
      for free in 0 1M 10M 24M; do attempt $free; done
      HONEST=1; export HONEST; attempt 10M
      .local/bin/quantd --version
      cat /dev/zero >>filler 2>/dev/null || ${UNINSTALL} >/dev/null
      find . -type f`);
    const lines = output.trim().split('\n');
    expect(lines.pop()).toBe('./filler');
    expect(lines.pop()).toContain(OLD_VERSION);
    expect(lines).toEqual(Array(5).fill(expect.stringMatching(/disk (is|may be) (too )?full/)));
  });

  describe('without a Node', () => {
    const uname = (system: string, processor: string): string =>
      `if [ "$1" = -s ]; then echo ${system}; else echo ${processor}; fi`;
    const mac = (release: string, isArm: boolean) => ({
      uname: uname('Darwin', 'x86_64'),
      sw_vers: `echo ${release}`,
      sysctl: isArm ? 'echo 1' : 'exit 1',
    });
    const cases: Record<string, readonly [Equipment, RegExp]> = {
      'neither curl nor wget': [{ without: ['curl'] }, /needs curl or wget/],
      'too little space': [
        { mocks: { df: 'echo; echo disk 900000 800000 100000 89% /' } },
        /needs 300 MB, and has 97 MB/,
      ],
      musl: [{ mocks: { getconf: 'exit 1', ldd: 'echo musl libc >&2' } }, /musl.*apk add nodejs/],
      'an old glibc': [
        { mocks: { getconf: 'echo glibc 2.17' } },
        /need glibc 2.28.*has glibc 2.17/,
      ],
      '32-bit programs': [{ mocks: { getconf: 'echo 32' } }, /32-bit programs/],
      'a 32-bit CPU': [{ mocks: { uname: uname('Linux', 'armv7l') } }, /64-bit.*armv7l/],
      FreeBSD: [{ mocks: { uname: uname('FreeBSD', 'amd64') } }, /not on FreeBSD/],
      'macOS 13.4': [{ mocks: mac('13.4.1', false) }, /macOS 13\.5 or newer/],
      Rosetta: [{ mocks: mac('15.1', true) }, /latest-v26\.x lists no Node for darwin-arm64/],
    };

    test.each(Object.entries(cases))('says what is wrong: %s', async (_, [equipment, message]) => {
      const machine = await makeMachine({ ...equipment, hasNode: false });
      expect(await machine.refuse(INSTALL)).toMatch(message);
      expect(machine.list()).toEqual([]);
    });

    test('names the package that has libatomic if Node lacks it', async () => {
      const machine = await makeMachine({ hasNode: false });
      const loaderError = 'error while loading shared libraries: libatomic.so.1';
      const node = write(at('lacking-node'), `#!/bin/sh\necho ${loaderError} >&2; exit 127\n`);
      addBuild(at('lacking'), MIRRORED_NODE, `linux-${process.arch}`, node);
      const line = `QUANTD_NODE_MIRROR=${files.url}/lacking/ ${INSTALL}`;
      expect(await machine.refuse(line)).toContain('apt-get install libatomic1');
      expect(machine.list()).toEqual([]);
    });

    test('refuses a Node with a wrong checksum, and one that does not run', async () => {
      const machine = await makeMachine({ hasNode: false });
      const node = write(at('broken-node'), '#!/bin/sh\necho Illegal instruction >&2; exit 127\n');
      const archive = addBuild(at('broken'), MIRRORED_NODE, `linux-${process.arch}`, node);
      const line = `QUANTD_NODE_MIRROR=${files.url}/broken/ ${INSTALL}`;
      expect(await machine.refuse(line)).toMatch(
        /does not run on this machine: Illegal instruction/,
      );
      writeFileSync(archive, '\0', { flag: 'a' });
      expect(await machine.refuse(line)).toMatch(/node-v.* has the wrong checksum/);
      expect(machine.list()).toEqual([]);
    });
  });

  // Like systemd, this starts the unit's command, and waits for the old one to exit.
  const systemctl = `cd "$HOME"
stop() { [ ! -e pid ] || { kill "$(cat pid)"; while [ -e .local/share/quantd/lock ]; do sleep 0.1; done; rm pid; }; }
case $2 in
  restart) stop; sh -c "exec $(sed -n 's/^ExecStart=//p' .config/systemd/user/quantd.service)" >/dev/null 2>&1 & echo $! >pid ;;
  disable) stop ;;
esac`;

  soakTest(
    "replaces npm's installation and moves its service, also to a Node of its own",
    async () => {
      const machine = await makeMachine({ hasNpm: true, mocks: { systemctl, loginctl: '' } });
      onTestFinished(async () => void (await machine.must('systemctl --user disable')));
      const status = async () => JSON.parse(await machine.must('quantd status --json'));
      await machine.must('npm install -g --offline "$FILES/old.tgz"');
      await machine.must('quantd service install --name "my nas" --threads 1');
      expect(await machine.must(INSTALL)).toMatch(
        /Restarted the service.*Removed the quantd that npm/s,
      );
      expect(machine.list().filter((path) => /^npm packages.*quantd/.test(path))).toEqual([]);
      expect(await status()).toMatchObject({ version, name: 'my nas', threads: 1 });

      // A version manager removes the Node that quantd was installed with.
      rmSync(join(machine.tools, 'node'));
      const [, repair = ''] =
        /is gone.* run: (.*)/.exec(await machine.refuse('quantd status')) ?? [];
      expect(await machine.must(repair)).toContain(`its own Node ${MIRRORED_NODE}`);
      await machine.must('quantd service install --threads 2');
      expect(await status()).toMatchObject({ version, threads: 2 });
      expect(listVersions(machine)).toHaveLength(1);

      expect(await machine.must(UNINSTALL)).toMatch(/Removed the service.*data directory stays/s);
      const gone = [FOLDER, 'pid', '.config/systemd/user/quantd.service'];
      expect(gone.filter((path) => existsSync(join(machine.home, path)))).toEqual([]);
    },
  );

  test('leaves a service alone while it has a run', async () => {
    const machine = await makeMachine({ mocks: { systemctl, loginctl: '' } });
    onTestFinished(async () => void (await machine.must('systemctl --user disable')));
    const model = machine.give(join(root, 'fixtures/tiny-gemma4'), 'model');
    await machine.must(`${INSTALL_OLD}; quantd service install --threads 0`);
    // Without threads or workers, the run waits.
    await machine.must(`quantd quantize '${model}' --type Q4_K_M --out out --detach`);
    expect(await machine.must(INSTALL)).toContain('The service is working on a run');
    expect(await machine.refuse(UNINSTALL)).toContain('working on a run');
    const status = JSON.parse(await machine.must('quantd status --json'));
    expect(status).toMatchObject({ version: OLD_VERSION, runs: [expect.anything()] });
    expect(listVersions(machine)).toHaveLength(2);
  });

  test('takes the place of an npm installation in ~/.local, and leaves a linked clone alone', async () => {
    const machine = await makeMachine({ commands: ['ln'] });
    await machine.must(`mkdir -p clone/cli .local/bin .local/lib/node_modules; : >clone/cli/quantd
      ln -s ../../../clone .local/lib/node_modules/quantd
      ln -s ../lib/node_modules/quantd/cli/quantd .local/bin/quantd`);
    expect(await machine.must(`${INSTALL}; quantd --version`)).toMatch(
      /Removed the quantd that npm/,
    );
    expect(readdirSync(join(machine.home, '.local/lib/node_modules'))).toEqual([]);
    expect(readFileSync(join(machine.home, 'clone/cli/quantd'), 'utf8')).toBe('');
  });

  test("warns of root's npm installation, and does not overwrite the user's own script", async ({
    skip,
  }) => {
    skip(requireOrSkip("another user's files", whyNoRoot()));
    const machine = await makeMachine();
    write(at('usr/lib/node_modules/quantd/cli/quantd'), '');
    mkdirSync(at('usr/bin'));
    symlinkSync('../lib/node_modules/quantd/cli/quantd', at('usr/bin/quantd'));
    expect(await machine.must(`PATH="$FILES/usr/bin:$PATH"; ${INSTALL}`)).toMatch(
      /usr\/bin\/quantd comes earlier in PATH.*sudo npm uninstall -g quantd/,
    );
    await machine.must('echo "exec my-own-build" >.local/bin/quantd');
    expect(await machine.refuse(INSTALL)).toContain('is in the way');
  });

  describe("the user's own files", () => {
    const listFiles = ({ home }: Machine): string[] =>
      execFileSync('find', ['.', '!', '-type', 'd', '-printf', '%P\\n'], { cwd: home })
        .toString()
        .split('\n')
        .filter((path) => path !== '')
        .sort();

    /** Writes old files with names like the installer's, also into its current version. @returns their paths */
    async function scatter(machine: Machine): Promise<string[]> {
      const names = [
        ...['notes', 'receipt-0123456789ab', 'tmp-AbCdEf/installer.mjs', 'script-0123456789ab/a'],
        ...['node/notes', 'quantd.cjs.123.new', 'versions/quantd-AbCdEf/package.json'],
        `versions/${listVersions(machine)[0]}/docs/notes`,
      ].map((name) => `${FOLDER}/${name}`);
      const paths = [...names, '.local/bin/quantd.123.new', '.local/bin/quantd.0123456789ab.new'];
      for (const path of paths) {
        await machine.must(`mkdir -p ${dirname(path)}; echo mine >${path}`);
        for (const each of [path, dirname(path)]) utimesSync(join(machine.home, each), 1e9, 1e9);
      }
      return paths.sort();
    }

    function expectOnly(machine: Machine, paths: readonly string[]): void {
      expect(listFiles(machine)).toEqual(paths);
      for (const path of paths)
        expect(readFileSync(join(machine.home, path), 'utf8')).toBe('mine\n');
    }

    const asNewUser = ({ tools }: Machine) => `export PATH='${tools}' SHELL=/bin/zsh DISPLAY=:0`;

    test('outlast an upgrade and --uninstall', async () => {
      const machine = await makeMachine();
      await machine.must(`${asNewUser(machine)}; ${INSTALL_OLD}`);
      const paths = await scatter(machine);
      expect(await machine.must(`${INSTALL}; quantd --version`)).toContain(version);
      await machine.must(
        `mkdir ${FOLDER}/versions/$(sed -n 's/.*versions.\\(quantd-[0-9a-f]*\\).*/\\1/p' ${FOLDER}/quantd.cjs)/build/kernels`,
      );
      expect(await machine.must(UNINSTALL)).toContain('files that the installer did not write');
      expectOnly(machine, paths);
      expect(listVersions(machine)).toHaveLength(2);
      expect(await machine.must(`${INSTALL} --uninstall`)).toContain('not installed');
      expectOnly(machine, paths);
    });

    test.each(
      sampleEvery(
        [
          ['upgraded and uninstalled', `${INSTALL}; ${UNINSTALL}`],
          ['uninstalled', `${INSTALL} --uninstall`],
        ],
        2,
      ),
    )('are all that stays when the installation of 0.9.0 is %s', async (_, line) => {
      const machine = await makeMachine();
      await machine.must(`${asNewUser(machine)}; ${INSTALL_OLD}`);
      // 0.9.0 wrote the same files, but no receipt, and had shorter names for its versions.
      const home = listVersions(machine)[0];
      await machine.must(`cd ${FOLDER}; rm receipt-*; mv versions/${home} versions/quantd-x1Y2z3
        sed -i s/${home}/quantd-x1Y2z3/ quantd.cjs
        mkdir tmp-killed; cat installer.mjs >tmp-killed/installer.mjs
        for file in quantd.tgz install.sh ../../bin/quantd; do cat $file >$file.77.new; done`);
      const paths = await scatter(machine);
      await machine.must(line);
      expectOnly(machine, paths);
    });

    test.each([
      ['.local/bin/quantd', 'ln -s "$HOME/missing"'],
      [`${FOLDER}/install.sh`, 'echo mine >'],
      [`${FOLDER}/installer.mjs`, 'echo mine >'],
      [`${FOLDER}/quantd.cjs`, 'echo mine >'],
      [`${FOLDER}/quantd.tgz`, 'echo mine >'],
    ])('stop the installation if one is at %s', async (path, create) => {
      const machine = await makeMachine({ commands: ['ln'] });
      await machine.must(`mkdir -p ${dirname(path)}; ${create} ${path}`);
      const before = machine.list();
      expect(await machine.refuse(INSTALL)).toContain(`${path} is in the way`);
      expect(await machine.must(`${INSTALL} --uninstall`)).toContain('not installed');
      expect(machine.list()).toEqual(before);
    });

    test('include a menu entry, an empty profile, and a profile with two names', async () => {
      const machine = await makeMachine({ commands: ['ln'] });
      const entry = '.local/share/applications/quantd.desktop';
      await machine.must(`mkdir -p ${dirname(entry)}; echo mine >${entry}
        : >.zshrc; echo first >rc; ln rc .bashrc`);
      expect(await machine.must(`${asNewUser(machine)}; ${INSTALL}`)).toContain('no menu entry');
      await machine.must(`echo last >>rc; ${UNINSTALL}; [ rc -ef .bashrc ]`);
      expect(listFiles(machine)).toEqual(['.bashrc', entry, '.zshrc', 'rc']);
      expect(await machine.must(`cat .zshrc rc ${entry}`)).toBe('first\nlast\nmine\n');
    });

    test('do not include the command of a program folder that was deleted by hand', async () => {
      const machine = await makeMachine();
      await machine.must(`${INSTALL_OLD}; rm -r ${FOLDER}; ${INSTALL}; ${UNINSTALL}`);
      expect(machine.list()).toEqual([]);
    });
  });

  test('installers that start together take turns', async () => {
    const machine = await makeMachine();
    await machine.must(INSTALL_OLD);
    const outputs = await Promise.all([1, 2, 3].map(() => machine.must(INSTALL)));
    expect(outputs.join()).toContain('Waiting for another installer');
    expect(await machine.must('quantd --version')).toContain(version);
    expect(listVersions(machine)).toHaveLength(1);
    await machine.must(UNINSTALL);
    expect(machine.list()).toEqual([]);
  });

  test.each(
    sampleEvery(
      [
        ['--uninstall', `${INSTALL} --uninstall`],
        [
          'the next installation',
          `${INSTALL}; ! find . | grep -E '[.]new$|script-' || exit 1; ${UNINSTALL}`,
        ],
      ],
      2,
      1,
    ),
  )('%s removes what killed installers have left', async (_, line) => {
    const machine = await makeMachine({ commands: ['find'] });
    // This kills the script and the installer just before a rename.
    const hook = write(
      at('kill.cjs'),
      `const fs = require('node:fs/promises'), { rename } = fs;
      fs.rename = (from, to) => {
        if (to.includes(process.env.KILL_AT)) for (const pid of [process.ppid, process.pid]) process.kill(pid, 'SIGKILL');
        return rename(from, to);
      };
      require('node:module').syncBuiltinESMExports();`,
    );
    for (const name of ['versions/', 'quantd.tgz', 'installer.mjs', 'quantd.cjs']) {
      const killed = `KILL_AT=${name} NODE_OPTIONS='--require ${hook}' ${INSTALL} || echo "exit $?"`;
      expect(await machine.must(killed)).toContain('exit 137');
    }
    await machine.must(line);
    expect(machine.list()).toEqual([]);
  });

  test('a command that waits for input keeps its version during an upgrade', async () => {
    const machine = await makeMachine();
    await machine.must(INSTALL_OLD);
    const waiting = machine.start([join(machine.home, '.local/bin/quantd'), 'join', '-']);
    onTestFinished(() => void waiting.kill());
    expect(await machine.must(INSTALL)).toContain('The earlier quantd is still running');
    expect(listVersions(machine)).toHaveLength(2);
    expect(await machine.refuse(UNINSTALL)).toContain('quantd is still running');
  });
});
