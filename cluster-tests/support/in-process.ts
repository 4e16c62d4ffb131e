/**
 * Runs the built command line inside the test's process, because starting Node takes longer than most commands.
 *
 *   the bundle ──▶ one function ──▶ a call per command, with fresh modules and its own `process`
 *
 * The daemon is still a separate process.
 */

import { EventEmitter } from 'node:events';
import { createRequire, isBuiltin } from 'node:module';
import process from 'node:process';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { runInThisContext } from 'node:vm';

type Main = (process: object, loadBuiltin: (name: string) => unknown) => Promise<void>;

const requireBuiltin = createRequire(import.meta.url);

const compiled = new Map<string, Promise<Main>>();

async function compileMain(cliScript: string): Promise<Main> {
  const { build } = await import('esbuild');
  const { outputFiles } = await build({
    entryPoints: [cliScript],
    bundle: true,
    write: false,
    format: 'esm',
    platform: 'node',
    define: { 'import.meta.url': JSON.stringify(pathToFileURL(cliScript)) },
    plugins: [
      {
        // A function cannot contain import statements.
        name: 'builtins',
        setup({ onResolve, onLoad }) {
          onResolve({ filter: /^\w/ }, ({ path }) =>
            isBuiltin(path) ? { path, namespace: 'builtin' } : undefined,
          );
          onLoad({ filter: /./, namespace: 'builtin' }, ({ path }) => ({
            contents: `module.exports = loadBuiltin('${path}');`,
          }));
        },
      },
    ],
  });
  const source = `async (process, loadBuiltin) => { 'use strict'; ${outputFiles[0]?.text} }`;
  return runInThisContext(source, { filename: 'cli-in-process.js' });
}

/** The command has no terminal, an empty standard input, and the test's working directory. */
export async function runInProcess(
  cliScript: string,
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  timeoutMs = 60_000,
): Promise<{ code: number; stdout: string; stderr: string }> {
  const compiling = compiled.get(cliScript) ?? compileMain(cliScript);
  compiled.set(cliScript, compiling);
  const main = await compiling;
  const { platform, arch, versions, execPath, cwd, getuid } = process;
  const own = Object.assign(new EventEmitter(), {
    platform,
    arch,
    versions,
    execPath,
    cwd,
    getuid,
    env,
    argv: [execPath, cliScript, ...args],
    allowedNodeEnvironmentFlags: process.allowedNodeEnvironmentFlags,
    exitCode: 0,
    stdin: Readable.from([]),
    stdout: new PassThrough(),
    stderr: new PassThrough(),
  });
  const printed = Promise.all([text(own.stdout), text(own.stderr)]);
  const builtins: Record<string, unknown> = {
    'node:process': own,
    'node:module': { createRequire: () => load },
  };
  const load = (name: string): unknown => builtins[name] ?? requireBuiltin(name);
  let timer: NodeJS.Timeout | undefined;
  try {
    await new Promise((resolve, reject) => {
      timer = setTimeout(reject, timeoutMs, new Error(`quantd ${args.join(' ')} timed out`));
      main(own, load).then(resolve, reject);
    });
  } finally {
    clearTimeout(timer);
  }
  own.stdout.end();
  own.stderr.end();
  const [stdout, stderr] = await printed;
  return { code: own.exitCode, stdout, stderr };
}
