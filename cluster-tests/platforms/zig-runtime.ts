/**
 * Saves zig from compiling the parts of its runtime that the addon for Windows never links.
 *
 * zig's first link builds all of MinGW and libc++, which takes longer than the kernels. In this copy of its library
 * the unused sources are empty. The soak checks that both libraries give the same addon, byte for byte.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, parse } from 'node:path';
import { cache, findZigLibrary } from '../../scripts/packaging/zig-toolchain.mjs';
import { provideFolder } from '../support/install/test-package.ts';

/** The sources that stay in each folder. If the link reports an undefined symbol, add the source that defines it. */
const LINKED: Readonly<Record<string, readonly string[]>> = {
  'libc/mingw/complex': [],
  'libc/mingw/intrincs': [],
  'libc/mingw/libsrc': [],
  'libc/mingw/math': [],
  'libc/mingw/misc': [
    ...['dllmain', 'mingw_wcstold', 'ucrt_amsg_exit'],
    ...['wcstof', 'wcstoimax', 'wcstold', 'wcstoumax'],
  ],
  'libc/mingw/stdio': [
    ...['ucrt___local_stdio_printf_options', 'ucrt_fprintf', 'ucrt_snprintf', 'ucrt_swprintf'],
    'ucrt_vfprintf',
  ],
  'libc/mingw/string': [],
  'libc/mingw/winpthreads': [],
  'libcxx/src': [
    ...['algorithm', 'chrono', 'condition_variable', 'error_category', 'exception', 'future'],
    ...['memory', 'mutex', 'new_helpers', 'stdexcept', 'string', 'system_error', 'thread'],
    ...['thread_win32', 'verbose_abort'],
  ],
};

/** @returns a value for ZIG_LIB_DIR */
export function provideTrimmedLibrary(): string {
  const library = findZigLibrary();
  const digest = createHash('sha256')
    .update(JSON.stringify([library, LINKED]))
    .digest('hex')
    .slice(0, 8);
  return provideFolder(join(cache, `zig-library-${digest}`), (into) => {
    // The copy consists of links, so a source has to be deleted before it is emptied.
    execFileSync('cp', ['-RsT', library, into]);
    for (const [folder, linked] of Object.entries(LINKED)) {
      for (const file of readdirSync(join(into, folder), { recursive: true, encoding: 'utf8' })) {
        const { name, ext } = parse(file);
        if (!['.c', '.cpp'].includes(ext) || linked.includes(name)) continue;
        rmSync(join(into, folder, file));
        writeFileSync(join(into, folder, file), '');
      }
    }
  });
}
