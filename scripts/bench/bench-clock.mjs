// @ts-check
// Preloaded into the daemon of an emulated machine: slows its clocks and timers as much as its threads are slowed.
// Otherwise heartbeats would time out, and periodic work would use up the main thread's share.
import { syncBuiltinESMExports } from 'node:module';
import { Socket } from 'node:net';
import timers from 'node:timers/promises';

/**
 * @typedef {object} ClockSettings
 * @property {number} rate emulated seconds per real second
 * @property {number} speed of the machine's cores, relative to the real ones
 * @property {number} cores
 * @property {number} epochMs the date on which all clocks agree
 */

/** @type {ClockSettings} */
const { rate, speed, cores, epochMs } = JSON.parse(process.env['BENCH_CLOCK'] ?? '');
const DELAY_MS_MAX = 2 ** 31 - 1;
// Throttling catches up with a burst within a few scheduler ticks.
const LEAD_MS_MAX = 20;

const real = {
  now: performance.now.bind(performance),
  date: Date.now,
  cpuUsage: process.cpuUsage,
};

const stretch = (ms = 0) => Math.min(DELAY_MS_MAX, Math.round(ms / rate));

/** @param {object} owner @param {string} name @param {number} position of the delay among the arguments */
function slowTimer(owner, name, position) {
  const slowed = new Proxy(Reflect.get(owner, name), {
    apply(timer, self, args) {
      args[position] = stretch(args[position]);
      return Reflect.apply(timer, self, args);
    },
  });
  Reflect.set(owner, name, slowed);
}

slowTimer(globalThis, 'setTimeout', 1);
slowTimer(globalThis, 'setInterval', 1);
slowTimer(timers, 'setTimeout', 0);
slowTimer(AbortSignal, 'timeout', 0);
slowTimer(Socket.prototype, 'setTimeout', 0);
syncBuiltinESMExports();

Date.now = () => Math.floor(epochMs + rate * (real.date() - epochMs));

process.cpuUsage = () => {
  const { user, system } = real.cpuUsage();
  return { user: user / speed, system: system / speed };
};

let [nowMs, lastCpuMs, offsetMs] = [0, 0, 0];

// A throttled thread runs in bursts at full speed. The clock keeps pace with them, or short benchmarks would be too fast.
performance.now = () => {
  const { user, system } = process.cpuUsage();
  const cpuMs = (user + system) / 1000;
  const wallMs = rate * real.now();
  nowMs = Math.max(wallMs + offsetMs, nowMs + (cpuMs - lastCpuMs) / cores);
  offsetMs = Math.max(offsetMs, nowMs - wallMs - LEAD_MS_MAX);
  lastCpuMs = cpuMs;
  return nowMs;
};
