// Bench: the kernels beside llama.cpp's, then every other bench. docs/benchmarks.md has the results.
//   npm run bench                 an hour
//   npm run bench -- --smoke      small ones, to see that they still run
import { hasLlama, libraries } from './bench/bench-programs.mjs';
import { runOrExit, setup } from './setup.mjs';

const smoke = process.argv.filter((word) => word === '--smoke');
await setup({ dev: true });
runOrExit(process.execPath, ['kernels/build.mjs', '--isa=all', '--bench']);
const beside = hasLlama() ? ['--oracle', `${libraries}/libggml-base.so`] : [];
runOrExit('build/kernels/bench', [...smoke, ...beside]);
for (const name of ['whole', 'home', 'peers']) {
  runOrExit(process.execPath, [`scripts/bench/bench-${name}.mjs`, ...smoke]);
}
