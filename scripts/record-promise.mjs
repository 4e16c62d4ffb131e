// Record a promise: what users of a released version rely on, for the tests of all later ones.
//   node scripts/record-promise.mjs CHECKOUT      that version's checkout, set up

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { load } from './load.mjs';

const at = (name) => fileURLToPath(new URL(name, import.meta.url));
const [, , checkout] = process.argv;
if (checkout === undefined) {
  console.error('which checkout? node scripts/record-promise.mjs CHECKOUT');
  process.exit(2);
}
const { promiseOf } = await load('released/promise.ts');
const root = resolve(checkout);
const { version } = JSON.parse(readFileSync(`${root}/package.json`, 'utf8'));
const folder = at(`../fixtures/released/${version}`);
mkdirSync(folder, { recursive: true });
writeFileSync(`${folder}/promise.json`, `${JSON.stringify(await promiseOf(root), undefined, 1)}\n`);
const { listPrintedFields } = await load('released/printed-fields.ts');
const fields = await listPrintedFields(`${root}/cli/quantd`, at('../fixtures'));
writeFileSync(`${folder}/fields.json`, `${JSON.stringify(fields, undefined, 1)}\n`);
console.log(folder);
