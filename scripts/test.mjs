// Tests: sets up what is missing, then runs every test that is not tagged `long`.
//   npm test
// @ts-check
import { provide } from './debian-packages.mjs';
import { setup } from './setup.mjs';
import { runTests } from './testing/run-tests.mjs';
import { isLong, testFiles } from './testing/test-files.mjs';

await setup({ dev: true });
provide(['ip'], ['iproute2']);
const { hasPassed } = await runTests(
  testFiles().filter((file) => !isLong(file)),
  '!long',
);
process.exitCode = hasPassed ? 0 : 1;
