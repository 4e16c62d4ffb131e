/** Seeds all property tests, so that a commit passes or fails every time. QUANTD_TEST_SEED tries other cases. */

import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['QUANTD_TEST_SEED'] ?? 1) });
