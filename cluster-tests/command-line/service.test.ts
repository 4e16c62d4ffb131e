/**
 * Goal: `service install` says that the daemon is running only once it answers.
 * Method: a systemctl of the test's own, which like systemd returns as soon as it has started the unit's command.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { makeScratch, mustRunQuantd, type Run } from '../support/quantd.ts';

const systemctl = `#!/bin/sh
cd "$HOME"
case $2 in
  restart)
    [ -e broken ] && exit 0
    sh -c "sleep 2; exec $(sed -n 's/^ExecStart=//p' systemd/user/quantd.service)" >/dev/null 2>&1 &
    echo $! > pid ;;
  disable) [ ! -e pid ] || kill "$(cat pid)" ;;
esac
`;

let home: Awaited<ReturnType<typeof makeScratch>>;

function quantd(...args: string[]): Promise<Run> {
  const PATH = `${home.path}${delimiter}${process.env['PATH']}`;
  const environment = { PATH, HOME: home.path, XDG_CONFIG_HOME: home.path };
  return mustRunQuantd(args, { data: join(home.path, 'data'), environment });
}

beforeEach(async ({ skip }) => {
  home = await makeScratch('service');
  skip(process.platform !== 'linux', 'only Linux has systemd');
  writeFileSync(join(home.path, 'systemctl'), systemctl, { mode: 0o755 });
  writeFileSync(join(home.path, 'loginctl'), '#!/bin/sh\n', { mode: 0o755 });
});
afterEach(async () => {
  await quantd('service', 'remove');
  await home.remove();
});

test('the next command finds the daemon', async () => {
  const { stdout } = await quantd('service', 'install', '--threads', '1');
  expect(stdout).toContain('quantd up is running');
  expect((await quantd('status')).stdout).toMatch(/^threads +1\b/m);
});

test('the service gets the path of a token file, not the token', async () => {
  const path = join(home.path, 'mirror-token');
  writeFileSync(path, 'hf_secret');
  await quantd('service', 'install', '--threads', '1', '--hub-token-file', path);
  const unit = readFileSync(join(home.path, 'systemd/user/quantd.service'), 'utf8');
  expect(unit).toContain(`--hub-token-file=${path}`);
  expect(unit).not.toContain('hf_secret');
});

test('a daemon that fails to start is not reported as running, and its log path is shown', async () => {
  writeFileSync(join(home.path, 'broken'), '');
  const { stdout } = await quantd('service', 'install');
  expect(stdout).not.toContain('is running');
  expect(stdout).toContain('journalctl --user -u quantd.service');
});
