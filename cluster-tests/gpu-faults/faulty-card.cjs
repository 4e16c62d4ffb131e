// A graphics card that miscomputes, for the daemon that loads this. The file CARD has its script, a `Script` of faulty-card.ts.
//   CARD=card.json node --require ./faulty-card.cjs …
// Like a real one, it computes nothing after a fault. A new script lets it try again.
const { createHash } = require('node:crypto');
const { existsSync, readdirSync, readFileSync } = require('node:fs');
const { registerHooks } = require('node:module');

const listeners = [];
const share = () => ({ gpu: 0, cpu: 0, checked: 0 });
const work = { name: 'Test Card', layers: share(), weights: share() };
let failedScript;
let lateCalls = 0;
let suspensions = 0;

function readScript() {
  const text = existsSync(process.env.CARD) ? readFileSync(process.env.CARD, 'utf8') : undefined;
  return text === undefined || text === failedScript ? undefined : { ...JSON.parse(text), text };
}

globalThis.faultyCard = {
  work,
  get isEnabled() {
    return suspensions === 0 && readScript() !== undefined;
  },
  beginRun() {},
  suspend() {
    suspensions++;
    return () => suspensions--;
  },
  onFault: (listener) => listeners.push(listener),
};

function hasFile({ folder, name }) {
  const names = existsSync(folder) ? readdirSync(folder, { recursive: true }) : [];
  return names.some((each) => new RegExp(name).test(each));
}

/** Resolves with the script if the card has computed this call, and the result is not checked. */
async function takeCall() {
  // The benchmarks of a daemon that is starting use the CPU.
  const script = suspensions === 0 && listeners.length > 0 ? readScript() : undefined;
  if (script?.once === undefined || !hasFile(script.once)) return script;
  if (lateCalls++ < (script.once.calls ?? 0)) return script;
  [failedScript, lateCalls] = [script.text, 0];
  const { fault: kind, kills } = script;
  for (const listener of kind ? listeners : []) await listener({ kind, why: `Test Card: ${kind}` });
  if (kills) process.kill(process.pid, 'SIGKILL');
  return undefined;
}

const HOOK = 'async function openGpuGuard(options) {';
registerHooks({
  load(url, context, next) {
    const loaded = next(url, context);
    if (!url.endsWith('/daemon.mjs')) return loaded;
    const source = String(loaded.source);
    if (!source.includes(HOOK)) throw new Error(`the daemon has no ${HOOK}`);
    return { ...loaded, source: source.replace(HOOK, '$& options.gpu = globalThis.faultyCard;') };
  },
});

const load = process.dlopen;
process.dlopen = (target, file, ...rest) => {
  load(target, file, ...rest);
  const { Kernels, ForwardKernels } = target.exports;
  if (Kernels === undefined) return;
  class CardKernels extends Kernels {
    async quantize(job) {
      const result = await super.quantize(job);
      const script = result.ok && job.moments !== undefined ? await takeCall() : undefined;
      if (script !== undefined) work.weights.gpu += job.rows * job.columns;
      if (!script?.wrong?.includes('blocks')) return result;
      const { into } = job.targets[0];
      into[23] ^= 1;
      const digests = result.digests.with(0, createHash('sha256').update(into).digest());
      return { ...result, digests, sums: undefined };
    }
  }
  class CardForward extends ForwardKernels {
    run(job) {
      const { ticket, promise } = super.run(job);
      const changed = promise.then(async (bad) => {
        const script = await takeCall();
        if (script !== undefined) work.layers.gpu += job.chunks;
        // A byte that is high enough to change the imatrix, in a sum of 128 bits.
        if (job.sums !== undefined && script?.wrong?.includes('sums')) job.sums[16 * 9 + 7] ^= 1;
        return bad;
      });
      return { ticket, promise: changed };
    }
  }
  target.exports = { ...target.exports, Kernels: CardKernels, ForwardKernels: CardForward };
};
