// @ts-check
// The process that loads this is killed when it starts to refine for another machine.
//   node --require ./crash-refining.cjs …
const load = process.dlopen;
process.dlopen = (/** @type {any} */ target, file, ...rest) => {
  load(target, file, ...rest);
  const { Kernels } = target.exports;
  if (Kernels === undefined) return;
  class CrashingKernels extends Kernels {
    quantize(/** @type {{ moments?: Uint8Array }} */ job) {
      if (job.moments !== undefined) process.kill(process.pid, 'SIGKILL');
      return super.quantize(job);
    }
  }
  target.exports = { ...target.exports, Kernels: CrashingKernels };
};
