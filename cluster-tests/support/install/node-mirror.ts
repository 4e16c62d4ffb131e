/** A mirror of Node in the layout of nodejs.org/dist, so that no test of the install scripts contacts the real one. */

import { execFileSync, spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { fetchNode, supportedNode } from '../../../scripts/node-builds.mjs';
import { root } from '../built.ts';
import { provideFolder } from './test-package.ts';

export const MIRRORED_NODE: string = supportedNode;

export const sha256Of = (file: string): string =>
  createHash('sha256').update(readFileSync(file)).digest('hex');

/** Adds an archive with this program as its Node. @returns the path of the archive */
export function addBuild(mirror: string, version: string, platform: string, node: string): string {
  const cwd = join(mirror, `latest-v${version.split('.')[0]}.x`);
  const build = `node-v${version}-${platform}`;
  const isWindows = platform.startsWith('win');
  mkdirSync(join(cwd, build, 'bin'), { recursive: true });
  if (!existsSync(join(mirror, `v${version}`)))
    symlinkSync(basename(cwd), join(mirror, `v${version}`));
  symlinkSync(node, join(cwd, build, isWindows ? 'node.exe' : 'bin/node'));
  writeFileSync(join(cwd, build, 'LICENSE'), 'The licence of Node.\n');
  const archive = isWindows ? `${build}.zip` : `${build}.tar.gz`;
  if (isWindows) execFileSync('zip', ['-0qr', archive, build], { cwd });
  else execFileSync('tar', ['chf', archive, '--use-compress-program=gzip -1', build], { cwd });
  rmSync(join(cwd, build), { recursive: true });
  // The real list also has files whose names begin alike.
  const lines = [
    `${'1'.repeat(64)}  ${build}.${isWindows ? '7z' : 'tar.xz'}\n`,
    `${sha256Of(join(cwd, archive))}  ${archive}\n`,
  ];
  writeFileSync(join(cwd, 'SHASUMS256.txt'), lines.join(''), { flag: 'a' });
  return join(cwd, archive);
}

/** The folder of a mirror with a real Node for this machine. */
export function provideMirror(): string {
  const platform = `${process.platform}-${process.arch}`;
  return provideFolder(join(root, 'build', 'nodes', `dist-${MIRRORED_NODE}`), (into) => {
    addBuild(into, MIRRORED_NODE, platform, fetchNode(MIRRORED_NODE));
  });
}

// A file whose name is asked for with `?cut` breaks off halfway.
const SERVER = `
const [folder, host] = process.argv.slice(1);
const server = require('node:http').createServer(async ({ url }, response) => {
  const { pathname, search } = new URL(url, 'http://mirror');
  const bytes = await require('node:fs/promises').readFile(folder + pathname).catch(() => undefined);
  if (bytes === undefined) return response.writeHead(404).end();
  response.writeHead(200, { 'content-length': bytes.length });
  if (search !== '?cut') return response.end(bytes);
  response.write(bytes.subarray(0, bytes.length / 2), () => response.destroy());
});
server.listen(0, host, () => console.log(server.address().port));
process.stdin.on('end', () => process.exit()).resume();`;

export interface Served {
  readonly url: string;
  stop(): void;
}

/** Serves a folder from a process of its own, which can be on a host of a test network. */
export async function serveFolder(
  folder: string,
  { address, prefix }: { address: string; prefix: readonly string[] } = LOOPBACK,
): Promise<Served> {
  const [command = '', ...args] = [...prefix, process.execPath, '-e', SERVER, folder, address];
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const [port] = await once(child.stdout, 'data');
  return { url: `http://${address}:${Number(port)}`, stop: () => void child.stdin.end() };
}

const LOOPBACK = { address: '127.0.0.1', prefix: [] };
