/**
 * Shared objects: kernels that this machine's compiler made, shared to the same compiler elsewhere.
 *
 *   build/kernels/objects ──▶ shareObjects ──▶ the same directory of the sources in an image
 *                         ──▶ shareCompiler ──▶ a g++ that makes only what is not there
 *
 * The name of an object holds the digest of its source, of all headers, of the flags and of what the
 * compiler says of itself, so that kernels/build.mjs takes one only where it would make the same; on
 * another release of Debian it takes none. What is compiled once for each instruction set is most of
 * the time and needs nothing of the system but the compiler; the rest, with the system's headers and
 * the packages', the image compiles itself, and it links and tests the addon.
 */

import { execFileSync } from 'node:child_process';
import { copyFile, mkdir, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

const OBJECTS = 'build/kernels/objects';
const ARCHITECTURES: Readonly<Record<string, string>> = { x64: 'x86_64', arm64: 'aarch64' };
// As in affine-avx512-0123456789abcdef.o.
const KERNEL = /^[\w-]+-(scalar|avx\w+|amx\w*|neon\w*)-[\da-f]{16}\.o$/;

const objectsOf = (project: string): string =>
  join(project, OBJECTS, ARCHITECTURES[process.arch] ?? process.arch);

/** Copies the objects of kernels from the project at `from` to the one at `into`; how many. */
export async function shareObjects(from: string, into: string): Promise<number> {
  const names = (await readdir(objectsOf(from))).filter((name) => KERNEL.test(name));
  await mkdir(objectsOf(into), { recursive: true });
  for (const name of names) {
    await copyFile(join(objectsOf(from), name), join(objectsOf(into), name));
  }
  return names.length;
}

/** Writes `g++` to a directory, for the front of a PATH. */
export async function shareCompiler(from: string, into: string): Promise<void> {
  // Another compiler would give the objects other names, and compile them all.
  const compiler = execFileSync('sh', ['-c', 'command -v g++'], { encoding: 'utf8' }).trim();
  // The last word is the file to make: an object's has the process behind its name.
  const script = `#!/bin/sh
for made; do :; done
name=$(basename "$made")
lent="${objectsOf(from)}/\${name%.*}"
case "$name" in *.o.*) [ -f "$lent" ] && exec cp "$lent" "$made" ;; esac
exec "${compiler}" "$@"
`;
  await writeFile(join(into, 'g++'), script, { mode: 0o755 });
}
