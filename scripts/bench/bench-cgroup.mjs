// @ts-check
// A control group of Linux, version 1 or 2, that counts and limits the CPU time of some processes and their threads. Needs root.
import { spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from 'node:fs';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

const ROOT = '/sys/fs/cgroup';
// A thread may run this long in each period. Linux enforces shorter quotas only on average.
const SLICE_US = 2000;
const isUnified = !existsSync(join(ROOT, 'cpu', 'cpu.cfs_quota_us'));

/** @param {string} folder @param {string} file */
const read = (folder, file) => readFileSync(join(folder, file), 'utf8');

/** @param {string} pid */
export function listThreads(pid) {
  try {
    return readdirSync(`/proc/${pid}/task`);
  } catch {
    return [];
  }
}

export class Cgroup {
  #cpu;
  #accounting;
  /** The threads that have a child group. @type {Set<string>} */
  #limited = new Set();

  /** @param {string} name */
  constructor(name) {
    this.#cpu = join(ROOT, isUnified ? '' : 'cpu', name);
    this.#accounting = join(ROOT, isUnified ? '' : 'cpuacct', name);
    for (const folder of this.#folders) mkdirSync(folder, { recursive: true });
    // Other work on this computer should not take from its share.
    if (isUnified) this.#set('cpu.weight', 10_000);
    else this.#set('cpu.shares', 100_000);
  }

  /** @param {number} coreShare the part of a real core that stands for one of `cores` @param {number} cores */
  limit(coreShare, cores) {
    this.#setQuota('', coreShare, cores);
  }

  /** Limits each new thread of a process. Until then it shares its creator's quota. @param {string} pid @param {number} coreShare */
  limitThreads(pid, coreShare) {
    for (const thread of listThreads(pid)) {
      if (!this.#limited.has(thread)) this.#limitThread(pid, thread, coreShare);
    }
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
    // Version 1 lists a process only where its threads are.
    const groups = isUnified ? [''] : ['', ...this.#limited];
    const listed = groups.flatMap((group) =>
      read(join(this.#cpu, group), 'cgroup.procs').split('\n'),
    );
    return [...new Set(listed)].filter(Boolean);
  }

  async killAll() {
    for (let attempt = 0; attempt < 100 && this.listProcesses().length > 0; attempt++) {
      spawnSync('kill', ['-KILL', ...this.listProcesses()]);
      await sleep(200);
    }
  }

  remove() {
    for (const thread of this.#limited) rmdirSync(join(this.#cpu, thread));
    for (const folder of this.#folders) if (existsSync(folder)) rmdirSync(folder);
  }

  /** @param {string} group a child, or empty for this one @param {number} coreShare @param {number} cores */
  #setQuota(group, coreShare, cores) {
    const [quota, period] = [cores * SLICE_US, Math.round(SLICE_US / coreShare)];
    if (isUnified) return this.#set(join(group, 'cpu.max'), `${quota} ${period}`);
    this.#set(join(group, 'cpu.cfs_period_us'), period);
    this.#set(join(group, 'cpu.cfs_quota_us'), quota);
  }

  /** @param {string} pid @param {string} thread @param {number} coreShare */
  #limitThread(pid, thread, coreShare) {
    mkdirSync(join(this.#cpu, thread));
    this.#limited.add(thread);
    if (isUnified) {
      this.#set(join(thread, 'cgroup.type'), 'threaded');
      this.#set('cgroup.subtree_control', '+cpu');
    }
    this.#setQuota(thread, coreShare, 1);
    try {
      // Niceness counts only within a group, so it becomes the group's weight.
      const nice = getPriority(Number(thread));
      if (isUnified) this.#set(join(thread, 'cpu.weight.nice'), nice);
      else this.#set(join(thread, 'cpu.shares'), Math.round(1024 / 1.25 ** nice));
      this.#set(join(thread, isUnified ? 'cgroup.threads' : 'tasks'), thread);
    } catch (error) {
      if (listThreads(pid).includes(thread)) throw error;
    }
  }

  get #folders() {
    return [...new Set([this.#cpu, this.#accounting])];
  }

  /** @param {string} file @param {string | number} value */
  #set(file, value) {
    writeFileSync(join(this.#cpu, file), String(value));
  }
}
