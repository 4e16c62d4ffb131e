// Notice: the licences of all that the bundles and the kernels hold beside quantd's own code.
//   what esbuild read ──▶ readNotice ──▶ NOTICE, each text once with the packages under it
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

// The kernels are compiled with their headers, which esbuild does not see.
const COMPILED = ['node_modules/node-addon-api', 'node_modules/node-api-headers'];
// In the native part of sodium-native, whose package does not have it.
const LIBSODIUM = `libsodium

ISC License

Copyright (c) 2013-2017
Frank Denis <j at pureftpd dot org>

Permission to use, copy, modify, and/or distribute this software for any
purpose with or without fee is hereby granted, provided that the above
copyright notice and this permission notice appear in all copies.

THE SOFTWARE IS PROVIDED "AS IS" AND THE AUTHOR DISCLAIMS ALL WARRANTIES
WITH REGARD TO THIS SOFTWARE INCLUDING ALL IMPLIED WARRANTIES OF
MERCHANTABILITY AND FITNESS. IN NO EVENT SHALL THE AUTHOR BE LIABLE FOR
ANY SPECIAL, DIRECT, INDIRECT, OR CONSEQUENTIAL DAMAGES OR ANY DAMAGES
WHATSOEVER RESULTING FROM LOSS OF USE, DATA OR PROFITS, WHETHER IN AN
ACTION OF CONTRACT, NEGLIGENCE OR OTHER TORTIOUS ACTION, ARISING OUT OF
OR IN CONNECTION WITH THE USE OR PERFORMANCE OF THIS SOFTWARE.
`;
export const NOTICE_SEPARATOR = `\n${'-'.repeat(80)}\n\n`;
const PACKAGE = /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+(?=\/)/;
const LICENCE = /^(licen[cs]e|copying|notice)/i;
// Each lets its code be passed on in a program under another licence, if its text comes along.
const PERMISSIVE =
  /^\(?(MIT|ISC|0BSD|BSD-[23]-Clause|Apache-2\.0|BlueOak-1\.0\.0|Unlicense)( (OR|AND) |\)?$)/;

/** @param root where `inputs` begin: the files of esbuild's metafile */
export function readNotice(root, inputs) {
  const found = inputs.flatMap((file) => PACKAGE.exec(file)?.[0] ?? []);
  const packagesOf = new Map();
  for (const directory of [...new Set([...found, ...COMPILED])].sort()) {
    const { name, version, license, by } = readPackage(join(root, directory));
    if (!PERMISSIVE.test(license)) throw new Error(`${name} may not be bundled: ${license}`);
    const files = readdirSync(join(root, directory)).filter((file) => LICENCE.test(file));
    const texts = files.map((file) => readFileSync(join(root, directory, file), 'utf8').trim());
    // Some name their licence and add no text.
    for (const text of texts.length > 0 ? texts : [`${license}, by ${by}`]) {
      packagesOf.set(text, [...(packagesOf.get(text) ?? []), `${name} ${version}`]);
    }
  }
  const parts = [...packagesOf].map(([text, packages]) => `${packages.join('\n')}\n\n${text}\n`);
  const head = 'quantd is licensed under Apache-2.0 (LICENSE). It holds code of these packages:\n';
  return [head, ...parts, LIBSODIUM].join(NOTICE_SEPARATOR);
}

function readPackage(directory) {
  const file = join(directory, 'package.json');
  if (!existsSync(file)) throw new Error(`${directory} is no package`);
  const { name, version, license, author, repository } = JSON.parse(readFileSync(file, 'utf8'));
  const by = author?.name ?? author ?? repository?.url ?? 'its authors';
  return { name, version, license: String(license), by };
}
