// @ts-check
// Bench hub: serves a folder as a repository to the machines of a bench, and prints its URL.
//   node scripts/bench/bench-hub.mjs ADDRESS FOLDER REPOSITORY[,REPOSITORY…]
import { load } from '../load.mjs';

const [address, folder, name] = process.argv.slice(2);
const { startHubAt } = await load('support/hub/loopback-hub.ts');
const { directoryRepository } = await load('support/hub/repository.ts');
const repositories = String(name)
  .split(',')
  .map((one) => directoryRepository(folder, { name: one }));
const hub = await startHubAt(address, await Promise.all(repositories));
console.log(hub.url);
