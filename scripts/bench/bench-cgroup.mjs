// @ts-check
// A control group of Linux, version 1 or 2, that counts and limits the CPU time of some processes. Needs root.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const ROOT = '/sys/fs/cgroup';
const PERIOD_US = 50_000;
const isUnified = !existsSync(join(ROOT, 'cpu', 'cpu.cfs_quota_us'));

/** @param {string} folder @param {string} file */
const read = (folder, file) => readFileSync(join(folder, file), 'utf8');

export class Cgroup {
  #cpu;
  #accounting;

  /** @param {string} name */
  constructor(name) {
    this.#cpu = join(ROOT, isUnified ? '' : 'cpu', name);
    this.#accounting = join(ROOT, isUnified ? '' : 'cpuacct', name);
    for (const folder of this.#folders) mkdirSync(folder, { recursive: true });
    // Other work on this computer should not take from its share.
    if (isUnified) this.#set('cpu.weight', 10_000);
    else this.#set('cpu.shares', 100_000);
  }

  /** @param {number} share of a core */
  limit(share) {
    const quota = Math.round(share * PERIOD_US);
    if (isUnified) return this.#set('cpu.max', `${quota} ${PERIOD_US}`);
    this.#set('cpu.cfs_period_us', PERIOD_US);
    this.#set('cpu.cfs_quota_us', quota);
  }

  /** The arguments for `sh` that run a command in this group. @param {readonly string[]} command */
  wrap(command) {
    const enter = this.#folders.map((folder) => `echo $$ >${folder}/cgroup.procs`);
    return ['-c', `${enter.join('; ')}; exec "$@"`, 'sh', ...command];
  }

  cpuSeconds() {
    return isUnified
      ? Number(/usage_usec (\d+)/.exec(read(this.#accounting, 'cpu.stat'))?.[1]) / 1e6
      : Number(read(this.#accounting, 'cpuacct.usage')) / 1e9;
  }

  listProcesses() {
    return read(this.#cpu, 'cgroup.procs').split('\n').filter(Boolean);
  }

  async killAll() {
    for (let attempt = 0; attempt < 100 && this.listProcesses().length > 0; attempt++) {
      spawnSync('kill', ['-KILL', ...this.listProcesses()]);
      await sleep(200);
    }
  }

  remove() {
    for (const folder of this.#folders) if (existsSync(folder)) rmdirSync(folder);
  }

  get #folders() {
    return [...new Set([this.#cpu, this.#accounting])];
  }

  /** @param {string} file @param {string | number} value */
  #set(file, value) {
    writeFileSync(join(this.#cpu, file), String(value));
  }
}
