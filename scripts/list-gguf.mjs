// Prints the keys and tensor digests of a GGUF, as the official.json of a fixture has them.
//   node scripts/list-gguf.mjs FILE > fixtures/published/NAME/official.json
import { load } from './load.mjs';

const [file] = process.argv.slice(2);
if (file === undefined) {
  console.error('usage: node scripts/list-gguf.mjs FILE');
  process.exit(2);
}
const { listGguf } = await load('published/listing.ts');
console.log(JSON.stringify(await listGguf(file), undefined, 1));
