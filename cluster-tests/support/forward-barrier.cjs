// @ts-check
// A barrier in the forward pass of the process that loads this: once BARRIER_STEPS chunks have passed a layer,
// it creates BARRIER_FILE and delivers no further result until its run cancels one. After that it stays open.
//   BARRIER_STEPS=200 BARRIER_FILE=reached node --require ./forward-barrier.cjs …
const { writeFileSync } = require('node:fs');

let stepsLeft = Number(process.env['BARRIER_STEPS']);
/** @type {(value?: unknown) => void} */
let open;
const opened = new Promise((resolve) => {
  open = resolve;
});

const load = process.dlopen;
process.dlopen = (target, file, ...rest) => {
  load(target, file, ...rest);
  const addon = /** @type {{ exports: Record<string, any> }} */ (target);
  const { ForwardKernels } = addon.exports;
  if (ForwardKernels === undefined) return;
  class HeldKernels extends ForwardKernels {
    /** @param {{ chunks: number }} job */
    run(job) {
      const { promise, ticket } = super.run(job);
      stepsLeft -= job.chunks;
      if (stepsLeft >= 0) return { promise, ticket };
      writeFileSync(String(process.env['BARRIER_FILE']), '');
      return { promise: promise.finally(() => opened), ticket };
    }
    /** @param {number} ticket */
    cancel(ticket) {
      super.cancel(ticket);
      if (stepsLeft < 0) open();
    }
  }
  addon.exports = { ...addon.exports, ForwardKernels: HeldKernels };
};
