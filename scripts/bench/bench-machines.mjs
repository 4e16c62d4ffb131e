// Bench machines: a cluster of slow machines on this computer. A machine is a daemon of one thread in a
// network namespace, with a share of a core and a link that is slowed alike.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { Cgroup } from './bench-cgroup.mjs';

// A machine's share of a core stands for this many cores.
const REAL_CORES = 8;
// A network card hands over many packets at once. At a slow rate each small one would wake the daemon.
const MTU = 32_000;
const START_MS_MAX = 180_000;
const HUB_ADDRESS = '10.77.0.254';
// quantd leaves this much of a disk free.
const RESERVE_BYTES = 64 * 2 ** 20;

const run = (line) => execFileSync(line.split(' ')[0], line.split(' ').slice(1), { stdio: 'pipe' });
const read = (...path) => readFileSync(join(...path), 'utf8');

/** Why this computer cannot hold such machines; undefined if it can. */
export function whyNoMachines() {
  if (process.platform !== 'linux' || process.getuid() !== 0) return 'it needs root on Linux';
  const name = `quantd${process.pid}-trial`;
  const trial = new Home(name, {});
  try {
    trial.addGroup('trial', 1);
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

  /**
   * @param options `program`, `scratch`, `shares` of a core for each machine, the real `megabits` of a link, and
   * optionally the `diskBytes` that each data directory can take
   */
  constructor(name, options) {
    this.#name = name;
    this.#options = options;
  }

  async start() {
    const { shares } = this.#options;
    this.addGroup('commands');
    this.addNamespace('switch');
    run(`ip -n ${this.#name}-switch link add br0 up mtu ${MTU} type bridge`);
    this.machines = shares.map((share, at) => this.#addMachine(share, at));
    const [first, ...others] = this.machines;
    await this.#startDaemon(first, ['up', '--no-invite']);
    const [invited] = await this.command(['invite', '--uses', `${shares.length}`]);
    const { token } = invited.invite ?? invited;
    // Two at a time, which version 0.3.0 manages too.
    for (let at = 0; at < others.length; at += 2) {
      const pair = others.slice(at, at + 2);
      await Promise.all(pair.map((machine) => this.#startDaemon(machine, ['join', token])));
    }
    for (const endMs = Date.now() + START_MS_MAX; Date.now() < endMs; await sleep(1000)) {
      const [{ members }] = await this.command(['peers']);
      if (members.filter(({ isConnected }) => isConnected).length === shares.length) return;
    }
    throw new Error('not all machines have connected');
  }

  /** Runs a command on the first machine, outside of its quota. @returns its events */
  async command(args, onEvent = (_event) => undefined) {
    const events = [];
    for await (const line of this.#spawn(this.machines[0], args, 'commands').lines) {
      events.push(JSON.parse(line));
      onEvent(events.at(-1));
    }
    return events;
  }

  /** Serves a folder as a repository from the switch, so that only the machines' links limit a download. @returns the hub's URL */
  async startHub(folder, repository) {
    run(`ip -n ${this.#name}-switch addr add ${HUB_ADDRESS}/24 dev br0`);
    const script = fileURLToPath(new URL('bench-hub.mjs', import.meta.url));
    const { lines } = this.#spawnNode(
      'switch',
      [script, HUB_ADDRESS, folder, repository],
      'commands',
    );
    const [url] = await once(lines, 'line', { signal: AbortSignal.timeout(START_MS_MAX) });
    return url;
  }

  /** CPU seconds and bytes of each machine so far. */
  sample() {
    const machines = this.machines.map(({ name, pid }) => {
      const net = read(`/proc/${pid}/net/dev`).split('eth0:')[1].trim().split(/\s+/);
      const cpu = this.#groups.get(name).cpuSeconds();
      return { cpu, received: Number(net[0]), sent: Number(net[8]) };
    });
    return { seconds: performance.now() / 1000, machines };
  }

  /** What each machine does or waits for, by its name, as `quantd status` says. */
  async activities() {
    const socketPath = join(this.machines[0].data, 'api.sock');
    const [answer] = await once(get({ socketPath, path: '/v1/overview' }), 'response');
    const { machines } = await json(answer);
    return new Map(machines.map(({ name, why }) => [name, why]));
  }

  async stop() {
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

  addGroup(name, share) {
    const group = new Cgroup(`${this.#name}-${name}`);
    this.#undo.push(() => group.remove());
    this.#groups.set(name, group);
    if (share !== undefined) group.limit(share);
  }

  addNamespace(name) {
    run(`ip netns add ${this.#name}-${name}`);
    this.#undo.push(() => run(`ip netns del ${this.#name}-${name}`));
    run(`ip -n ${this.#name}-${name} link set lo up`);
  }

  #addMachine(share, at) {
    const { shares, megabits, scratch, diskBytes } = this.#options;
    const [name, address] = [`m${at}`, `10.77.0.${at + 1}`];
    const [hub, own] = [`${this.#name}-switch`, `${this.#name}-${name}`];
    this.addNamespace(name);
    this.addGroup(name, share);
    run(
      `ip -n ${hub} link add ${name} mtu ${MTU} type veth peer name eth0 mtu ${MTU} netns ${own}`,
    );
    run(`ip -n ${hub} link set ${name} master br0 up`);
    run(`ip -n ${own} addr add ${address}/24 dev eth0`);
    run(`ip -n ${own} link set eth0 up`);
    const kilobits = Math.round((1000 * megabits * shares[0]) / REAL_CORES);
    const limit = `root tbf rate ${kilobits}kbit burst 64k latency 400ms`;
    run(`tc -n ${hub} qdisc add dev ${name} ${limit}`);
    run(`tc -n ${own} qdisc add dev eth0 ${limit}`);
    const disk = join(scratch, name);
    mkdirSync(disk, { recursive: true });
    if (diskBytes !== undefined) {
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskBytes + RESERVE_BYTES}`, name, disk]);
      this.#undo.push(() => execFileSync('umount', [disk]));
    }
    return { name, address, share, bytesPerSecond: 125 * kilobits, data: join(disk, 'data') };
  }

  #spawn({ name, data }, args, group) {
    return this.#spawnNode(name, [this.#options.program, ...args, '--data', data, '--json'], group);
  }

  #spawnNode(namespace, args, group) {
    const command = [
      // `ip netns exec` would hide the cgroup from which a daemon learns its CPU quota.
      ...['nsenter', `--net=/run/netns/${this.#name}-${namespace}`],
      ...[process.execPath, ...args],
    ];
    const child = spawn('sh', this.#groups.get(group).wrap(command), {
      env: { ...process.env, QUANTD_DHT: 'none' },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    return { child, lines: createInterface({ input: child.stdout }) };
  }

  async #startDaemon(machine, args) {
    const own = ['--name', machine.name, '--listen', `${machine.address}:7421`];
    const { diskBytes = 4 * 2 ** 30 } = this.#options;
    const offer = ['--threads=1', `--disk=${Math.floor(diskBytes / 2 ** 20)}MiB`];
    const { child, lines } = this.#spawn(machine, [...args, ...own, ...offer], machine.name);
    const [line] = await once(lines, 'line', { signal: AbortSignal.timeout(START_MS_MAX) });
    if (JSON.parse(line).type === 'fault') throw new Error(`${machine.name}: ${line}`);
    machine.pid = child.pid;
  }
}
