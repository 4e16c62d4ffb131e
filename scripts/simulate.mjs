// Simulate: runs of a cluster in a world that a seed makes, faults and all.
//   npm run simulate -- --seed N             one seed, event by event
//   npm run simulate -- --from N --count N   many; only those that fail are told
//   npm run simulate -- --measure …          the same of measurements
//   npm run simulate -- --best …             the same of --best, compared with one undisturbed machine
//   npm run simulate -- --pooled …           the same with outputs on the disks of workers
//   npm run simulate -- --stream …           in several windows, also with --measure or --best
import { load } from './load.mjs';

process.setSourceMapsEnabled(true);
await load('simulator/main.ts');
