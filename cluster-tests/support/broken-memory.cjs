// Broken memory: the kernels of the process that loads this change one bit of the tensors of so many columns.
//   BROKEN_COLUMNS=256 node --require ./broken-memory.cjs …
const { createHash } = require('node:crypto');

const load = process.dlopen;
process.dlopen = (target, file, ...rest) => {
  load(target, file, ...rest);
  const { Kernels } = target.exports;
  if (Kernels === undefined) return;
  class BrokenKernels extends Kernels {
    async quantize(job) {
      const result = await super.quantize(job);
      const into = job.targets[0]?.into;
      if (!result.ok || job.columns !== Number(process.env.BROKEN_COLUMNS)) return result;
      into[7] ^= 1;
      const digests = [...result.digests];
      digests[0] = createHash('sha256').update(into).digest();
      return { ...result, digests, sums: undefined };
    }
  }
  target.exports = { ...target.exports, Kernels: BrokenKernels };
};
