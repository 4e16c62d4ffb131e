// Emulates a cluster in slow motion. A machine is a daemon of eight threads in a network namespace. Each thread
// gets a small share of a real core, and the links and the daemon's clock are slowed by the same factor.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { get } from 'node:http';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Cgroup } from './bench-cgroup.mjs';

export const CORES = 8;
const NEW_THREADS_MS = 100;
// A network card hands over many packets at once. At a slow rate each small one would wake the daemon.
const MTU = 32_000;
const START_MS_MAX = 600_000;
const HUB_ADDRESS = '10.77.0.254';
// quantd leaves this much of a disk free.
const RESERVE_BYTES = 64 * 2 ** 20;

const run = (line) => execFileSync(line.split(' ')[0], line.split(' ').slice(1), { stdio: 'pipe' });
const read = (...path) => readFileSync(join(...path), 'utf8');

async function askDaemon({ data }, path) {
  const [answer] = await once(get({ socketPath: join(data, 'api.sock'), path }), 'response');
  return await json(answer);
}

/** Why this computer cannot hold such machines; undefined if it can. */
export function whyNoMachines() {
  if (process.platform !== 'linux' || process.getuid() !== 0) return 'it needs root on Linux';
  const name = `quantd${process.pid}-trial`;
  const trial = new Home(name, {});
  try {
    trial.addGroup('trial').limit(1, 1);
    trial.addNamespace('trial');
    run(`tc -n ${name}-trial qdisc add dev lo root tbf rate 1mbit burst 64k latency 400ms`);
    return undefined;
  } catch (error) {
    return `it needs cgroups, ip and tc: ${error.message.trim().split('\n').at(-1)}`;
  } finally {
    trial.undo();
  }
}

export class Home {
  machines = [];
  #name;
  #options;
  #groups = new Map();
  #undo = [];
  #epochMs = Date.now();
  #limiter;
  #hubUrl;

  /**
   * @param options `program`, `scratch`, the `rate` of emulated seconds per real one, and the `megabits` of a link;
   * optionally the `diskBytes` that each data directory can take, the coordinator's file of source `digests`, and the
   * `folder` and `repository` of a `hub`, which only the coordinator uses if it `isGated`
   */
  constructor(name, options) {
    this.#name = name;
    this.#options = options;
  }

  get rate() {
    return this.#options.rate;
  }

  /** Starts the coordinator of a cluster. */
  async start() {
    const first = await this.#addFirstMachine();
    const up = ['up', '--no-invite', `--listen=${first.address}:7421`];
    await this.#startDaemon(first, this.#commandLine(up));
  }

  /** Starts a daemon without a cluster, as a command does. Only such a one overlaps its windows. */
  async startAlone() {
    const daemon = join(this.#options.program, '../../build/daemon.mjs');
    await this.#startDaemon(await this.#addFirstMachine(), [daemon]);
  }

  /** @param {{ speed?: number }} options */
  async join({ speed }) {
    const machine = this.#addMachine({ speed });
    const [{ token }] = await this.command(['invite']);
    const listen = `--listen=${machine.address}:7421`;
    await this.#startDaemon(machine, this.#commandLine(['join', token, listen]));
  }

  /** Waits for all machines, and slows them down. They start at full speed to save time. */
  async throttle() {
    const endMs = Date.now() + START_MS_MAX;
    while (this.machines.length > 1 && !(await this.#isConnected())) {
      if (Date.now() > endMs) throw new Error('not all machines have connected');
      await sleep(3000);
    }
    const { rate } = this.#options;
    for (const { group, speed } of this.machines) group.limit(rate * speed, CORES);
    const limitThreads = () => {
      for (const { group, pid, speed } of this.machines) group.limitThreads(pid, rate * speed);
    };
    limitThreads();
    this.#limiter = setInterval(limitThreads, NEW_THREADS_MS);
  }

  async #isConnected() {
    const [{ members }] = await this.command(['peers']);
    return members.filter(({ isConnected }) => isConnected).length === this.machines.length;
  }

  /** Runs a command on the first machine, outside of its quota. @returns its events */
  async command(args, onEvent = (_event) => undefined) {
    const events = [];
    const { lines } = this.#spawn(this.machines[0], this.#commandLine(args), 'commands');
    for await (const line of lines) {
      events.push(JSON.parse(line));
      onEvent(events.at(-1));
    }
    return events;
  }

  /** Serves a folder as a repository from the switch. All machines share one link to it, as they do in a home. */
  async #startHub({ folder, repository }) {
    this.#limitLink(`${this.#name}-switch`, 'br0');
    run(`ip -n ${this.#name}-switch addr add ${HUB_ADDRESS}/24 dev br0`);
    const script = fileURLToPath(new URL('bench-hub.mjs', import.meta.url));
    const { lines } = this.#spawnNode(
      'switch',
      [script, HUB_ADDRESS, folder, repository],
      'commands',
    );
    const [url] = await once(lines, 'line', { signal: AbortSignal.timeout(START_MS_MAX) });
    this.#hubUrl = url;
  }

  /** The emulated time, and the CPU seconds and bytes of each machine so far. */
  sample() {
    const machines = this.machines.map(({ group, pid }) => {
      const net = read(`/proc/${pid}/net/dev`).split('eth0:')[1].trim().split(/\s+/);
      const main = Number.parseInt(read(`/proc/${pid}/schedstat`), 10) / 1e9;
      return { cpu: group.cpuSeconds(), main, received: Number(net[0]), sent: Number(net[8]) };
    });
    return { seconds: (this.#options.rate * performance.now()) / 1000, machines };
  }

  /** What each machine does or waits for, by its name, as `quantd status` says. */
  async activities() {
    const { machines } = await askDaemon(this.machines[0], '/v1/overview');
    return new Map(machines.map(({ name, why }) => [name, why]));
  }

  async stop() {
    clearInterval(this.#limiter);
    await Promise.all([...this.#groups.values()].map((group) => group.killAll()));
    this.undo();
  }

  undo() {
    this.#groups.clear();
    for (const step of this.#undo.splice(0).reverse()) {
      try {
        step();
      } catch (error) {
        console.error(error.message);
      }
    }
  }

  addGroup(name) {
    const group = new Cgroup(`${this.#name}-${name}`);
    this.#undo.push(() => group.remove());
    this.#groups.set(name, group);
    return group;
  }

  addNamespace(name) {
    run(`ip netns add ${this.#name}-${name}`);
    this.#undo.push(() => run(`ip netns del ${this.#name}-${name}`));
    run(`ip -n ${this.#name}-${name} link set lo up`);
  }

  async #addFirstMachine() {
    const { digests, hub } = this.#options;
    this.addGroup('commands');
    this.addNamespace('switch');
    run(`ip -n ${this.#name}-switch link add br0 up mtu ${MTU} type bridge`);
    // A worker downloads only from the hub that it was started with.
    if (hub) await this.#startHub(hub);
    const first = this.#addMachine({});
    if (digests) copyFileSync(digests, join(first.data, basename(digests)));
    return first;
  }

  #addMachine({ speed = 1 }) {
    const { megabits, scratch, diskBytes } = this.#options;
    const at = this.machines.length;
    const [name, address] = [`m${at}`, `10.77.0.${at + 1}`];
    const [hub, own] = [`${this.#name}-switch`, `${this.#name}-${name}`];
    this.addNamespace(name);
    run(
      `ip -n ${hub} link add ${name} mtu ${MTU} type veth peer name eth0 mtu ${MTU} netns ${own}`,
    );
    run(`ip -n ${hub} link set ${name} master br0 up`);
    run(`ip -n ${own} addr add ${address}/24 dev eth0`);
    run(`ip -n ${own} link set eth0 up`);
    this.#limitLink(hub, name);
    this.#limitLink(own, 'eth0');
    const disk = join(scratch, name);
    mkdirSync(disk, { recursive: true });
    if (diskBytes !== undefined) {
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes + RESERVE_BYTES}`, name, disk]);
      this.#undo.push(() => execFileSync('umount', [disk]));
    }
    const data = join(disk, 'data');
    mkdirSync(data, { mode: 0o700 });
    const [group, cores] = [this.addGroup(name), speed * CORES];
    const bytesPerSecond = 125_000 * megabits;
    this.machines.push({ name, address, group, speed, cores, bytesPerSecond, data });
    return this.machines[at];
  }

  #limitLink(namespace, device) {
    const { rate, megabits } = this.#options;
    const limit = `rate ${Math.round(1000 * megabits * rate)}kbit burst 64k latency 400ms`;
    run(`tc -n ${namespace} qdisc add dev ${device} root tbf ${limit}`);
  }

  #commandLine(args) {
    return [this.#options.program, ...args, '--json'];
  }

  #spawn({ name, data }, args, group, env) {
    return this.#spawnNode(name, [...args, '--data', data], group, env);
  }

  #spawnNode(namespace, args, group, env) {
    const enter = ['nsenter', `--net=/run/netns/${this.#name}-${namespace}`];
    const child = spawn('sh', this.#groups.get(group).wrap([...enter, process.execPath, ...args]), {
      env: { ...process.env, QUANTD_DHT: 'none', HF_ENDPOINT: this.#hubUrl, ...env },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    return { child, lines: createInterface({ input: child.stdout }) };
  }

  async #startDaemon(machine, args) {
    const { name, speed } = machine;
    const { rate, hub, diskBytes = 8 * 2 ** 30 } = this.#options;
    const offer = [`--threads=${CORES}`, `--disk=${Math.floor(diskBytes / 2 ** 20)}MiB`];
    const preload = new URL('bench-clock.mjs', import.meta.url);
    const env = {
      BENCH_CLOCK: JSON.stringify({ rate, speed, cores: CORES, epochMs: this.#epochMs }),
      NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=${preload}`,
      // quantd sends no token over plain HTTP, so a worker is kept out by giving it no hub.
      ...(hub?.isGated && machine !== this.machines[0] && { HF_ENDPOINT: undefined }),
    };
    const { lines } = this.#spawn(machine, [...args, '--name', name, ...offer], name, env);
    const [line] = await once(lines, 'line', { signal: AbortSignal.timeout(START_MS_MAX) });
    const { type, fault } = JSON.parse(line);
    if (type === 'fault' || fault) throw new Error(`${name}: ${line}`);
    machine.pid = (await askDaemon(machine, '/v1/status')).pid;
  }
}
