import { execFileSync } from 'node:child_process';
import { delimiter, resolve } from 'node:path';
import { configDefaults, defineConfig, type ViteUserConfig } from 'vitest/config';

// The types and limits of what peers say, which the tests of most modules import.
execFileSync(process.execPath, ['scripts/generate-proto.mjs']);

const soakTests: string[] = [];

// Needs Node for another architecture: a part of the soak, which sets the variable.
if (process.env['QUANTD_ARM_PROGRAM'] === undefined) {
  soakTests.push('cluster-tests/arm/emulated-arm.test.ts');
}

// The kernels are compared with llama.cpp in every run, and the interpreter with the kernels.
if (process.env['QUANTD_SOAK'] === undefined) {
  soakTests.push('cluster-tests/reference/against-llama.test.ts');
  // Minutes of reading; what two bits gain is seen without this.
  soakTests.push('cluster-tests/forward/matrix-gains.test.ts');
  // Minutes too; small models are compared in every run.
  soakTests.push('cluster-tests/score/real-model.test.ts');
  soakTests.push('cluster-tests/published/real-experts.test.ts');
  // Minutes of restarts, and of planning; the simulator crashes machines in every run.
  soakTests.push('cluster-tests/cluster/{random-kills,busy-coordinator}.test.ts');
  // Minutes of five daemons; pauses, limits and upgrades have shorter tests.
  soakTests.push('cluster-tests/home-lab/month.test.ts');
  // More of the same seeds; seeds-1 has 200.
  soakTests.push('cluster-tests/simulator/seeds-{2,3,4}.test.ts');
}

// These spend much of their time waiting for timers or a browser: see scripts/testing/run-tests.mjs. Each has its own process.
const waitingTests = [
  'daemon/adapters/{network,wan}/**/*.test.ts',
  'cluster-tests/{cluster,dashboard,doctor,home-lab}/**/*.test.ts',
  'cluster-tests/download/outage.test.ts',
];
// These mock modules, timers or the environment, or watch their process, so each needs its own. The
// others share one, because loading the daemon's modules takes longer than most test files.
const isolatedTests = [
  'daemon/adapters/{disk,native,system}/**/*.test.ts',
  'cluster-tests/oracle/left-out-sets.test.ts',
  'cluster-tests/tasks/batching.test.ts',
];
// These download from a hub or a registry.
const onlineTests = [
  'cluster-tests/{install,arm}/*.test.ts',
  'cluster-tests/*/real-*.test.ts',
  'cluster-tests/platforms/wine.test.ts',
];
// Node parses these certificates whenever a process starts, and the other tests stay on loopback.
// Without the cache, every command and daemon that a test starts would compile its bundle again.
const env = { NODE_EXTRA_CA_CERTS: '', NODE_COMPILE_CACHE: resolve('build/compile-cache') };
// The launcher then calls itself `quantd` in the commands that it prints, as an installed one does.
const PATH = [process.env['PATH'], resolve('cli')].join(delimiter);
const exclude = [...configDefaults.exclude, ...soakTests];

const config: ViteUserConfig = defineConfig({
  test: {
    // On a test, or for all of a file in its first comment: `@module-tag long`. See CONTRIBUTING.md.
    tags: [
      { name: 'long', description: 'run by npm run test:long', timeout: 600_000 },
      { name: 'soak', description: 'run by npm run soak' },
    ],
    // No test asks the public DHT: those of the internet make one of their own.
    // Releases are scored only where a test asks for it.
    env: { QUANTD_DHT: 'none', QUANTD_SCORE_CHUNKS: '0', PATH },
    globalSetup: ['./cluster-tests/support/daemon-pool.ts'],
    setupFiles: ['./cluster-tests/support/setup.ts'],
    testTimeout: 240_000,
    hookTimeout: 240_000,
    pool: 'forks',
    fsModuleCache: true,
    fsModuleCachePath: 'build/vitest-cache',
    projects: [
      { extends: true, test: { name: 'online', include: onlineTests, exclude } },
      {
        extends: true,
        test: {
          name: 'waiting',
          include: waitingTests,
          exclude: [...exclude, ...onlineTests],
          env,
        },
      },
      { extends: true, test: { name: 'isolated', include: isolatedTests, exclude, env } },
      {
        extends: true,
        test: {
          name: 'shared',
          include: ['{proto,cli,daemon,cluster-tests}/**/*.test.ts'],
          exclude: [...exclude, ...onlineTests, ...waitingTests, ...isolatedTests],
          env,
          isolate: false,
        },
      },
    ],
  },
});
export default config;
