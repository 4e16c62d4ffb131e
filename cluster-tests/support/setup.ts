/** Runs before each test file. Its imports run only once in each process. */

import * as fc from 'fast-check';
import './equal-bytes.ts';

// With a fixed seed, a commit passes or fails every time. The soak sets a new one.
fc.configureGlobal({ seed: Number(process.env['QUANTD_TEST_SEED'] ?? 1) });
