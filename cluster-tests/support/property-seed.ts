/** Seeds all property tests, so that a commit passes or fails every time. The soak sets a new QUANTD_TEST_SEED. */

import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['QUANTD_TEST_SEED'] ?? 1) });
