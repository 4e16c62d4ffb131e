/** The commands of generated.mjs. */

import { join } from 'node:path';
import { servedBytes, tensorFileBytes } from '../download/streamed.ts';
import { LAYOUTS } from '../support/checkpoints/layouts.ts';
import { writeVirtual } from '../support/checkpoints/virtual.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { virtualRepository } from '../support/hub/virtual-repository.ts';
import { makeScratch } from '../support/quantd.ts';
import { generateModel } from './models.ts';
import { createSourceDisk, formatReads, measureReads } from './source-disk.ts';

const [size = '', layoutName = '', action, ...args] = process.argv.slice(2);
const layout = new Map(Object.entries(LAYOUTS)).get(layoutName);

if (layout && action === 'serve') {
  const repository = await virtualRepository(
    'test-org/generated',
    await generateModel(size),
    layout,
  );
  const hub = await startHub(repository);
  console.log(`${repository.name} --hub-url ${hub.url}`);
  let reported = 0;
  setInterval(() => {
    const downloads = servedBytes(hub) / tensorFileBytes(repository);
    if (downloads > reported) console.log(`${downloads.toFixed(3)} downloads`);
    reported = downloads;
  }, 5000);
} else if (layout && action === 'write' && args[0]) {
  await writeVirtual(args[0], await generateModel(size), layout);
} else if (layout && action === 'reads' && args[0]) {
  const scratch = await makeScratch('reads');
  try {
    const disk = await createSourceDisk(
      join(scratch.path, 'disk'),
      await generateModel(size),
      layout,
    );
    console.log(formatReads(await measureReads(disk, args)));
  } finally {
    await scratch.remove();
  }
} else {
  const layouts = Object.keys(LAYOUTS).join('|');
  console.error(
    `usage: generated.mjs SIZE ${layouts} serve | write FOLDER | reads COMMAND OPTIONS…`,
  );
  process.exitCode = 2;
}
