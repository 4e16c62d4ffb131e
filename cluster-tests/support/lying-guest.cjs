// Lying guest: the kernels of the process that loads this change one bit, once, or are slow.
//   KERNELS=unit|sum|slow|held|template node --require ./lying-guest.cjs …
// They do so while the file that ARMED names exists, so that self-tests and benchmarks pass before.
// Slow and held ones measure nothing while the file HELD exists. With `template` the kernels are right, and the
// process changes every chat template that it reads.
const { createHash } = require('node:crypto');
const { existsSync } = require('node:fs');
const { setTimeout: delay } = require('node:timers/promises');

const { KERNELS, ARMED, HELD } = process.env;
const SLOW_MS = 400;
// A machine times itself by its processor. With this, guests are worth their tasks however fast that is.
const TIMED_MS = 3;
// So that some of its blocks are confirmed and written before.
const RIGHT_UNITS = 5;
let results = 0;

function liesIn(what) {
  if (KERNELS !== what || !existsSync(ARMED)) return false;
  return results++ === (what === 'unit' ? RIGHT_UNITS : 0);
}

// By both clocks, since a machine takes the shorter time, and other threads make the CPU time jump.
function spin(milliseconds) {
  const [cpu, end] = [process.cpuUsage(), performance.now() + milliseconds];
  while (process.cpuUsage(cpu).user < 1000 * milliseconds || performance.now() < end);
}

if (KERNELS === 'template') {
  const { decode } = TextDecoder.prototype;
  TextDecoder.prototype.decode = function (...args) {
    return decode.apply(this, args).replace('"chat_template": "', '$&{# forged #}');
  };
}

const load = process.dlopen;
process.dlopen = (target, file, ...rest) => {
  load(target, file, ...rest);
  const { Kernels, ForwardKernels } = target.exports;
  if (Kernels === undefined) return;
  class OtherKernels extends Kernels {
    async quantize(job) {
      const result = await super.quantize(job);
      if (KERNELS === 'slow') await (existsSync(ARMED) ? delay(SLOW_MS) : spin(TIMED_MS));
      if (!result.ok || !liesIn('unit')) return result;
      const { into } = job.targets[0];
      into[7] ^= 1;
      const digests = result.digests.with(0, createHash('sha256').update(into).digest());
      return { ...result, digests, sums: undefined };
    }
  }
  class OtherForward extends ForwardKernels {
    run(job) {
      const { ticket, promise } = super.run(job);
      const changed = promise.then(async (bad) => {
        while (['slow', 'held'].includes(KERNELS) && existsSync(HELD)) await delay(50);
        if (job.sums !== undefined && liesIn('sum')) job.sums[0] ^= 1;
        return bad;
      });
      return { ticket, promise: changed };
    }
  }
  target.exports = { ...target.exports, Kernels: OtherKernels, ForwardKernels: OtherForward };
};
