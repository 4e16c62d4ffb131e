// Time left: compares what a run says of its time left with the time that it then takes.
//   node scripts/bench/bench-time-left.mjs [--workers N] [--share 0.1] [--kill-after SECONDS] -- quantize SOURCE --type Q4_K_M
// --share holds each daemon to that share of a core, as on a slow machine; it needs root.
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ask, startDaemon, stopDaemons, untilMembers } from '../daemons.mjs';

const NAMES = ['tower', 'laptop', 'mini'];
const PERIOD_US = 100_000;
// Of less time left, a few seconds are a large share.
const END_SECONDS = 30;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    workers: { type: 'string', default: '0' },
    share: { type: 'string' },
    'kill-after': { type: 'string' },
  },
});
const scratch = mkdtempSync(join(tmpdir(), 'quantd-time-'));
const data = (index) => join(scratch, `data-${index}`);
const quantd = fileURLToPath(new URL('../../cli/quantd', import.meta.url));
const args = [quantd, ...positionals, '--out', join(scratch, 'out'), '--data', data(0), '--json'];
const groups = [];

/** With a high weight, so that it gets its share whatever else runs. */
function holdTo(pid, share) {
  const isFirst = existsSync('/sys/fs/cgroup/cpu/cpu.shares');
  const group = join('/sys/fs/cgroup', isFirst ? 'cpu' : '', `quantd-time-${pid}`);
  const quota = Math.round(share * PERIOD_US);
  const settings = isFirst
    ? { 'cpu.cfs_period_us': PERIOD_US, 'cpu.cfs_quota_us': quota, 'cpu.shares': 100_000 }
    : { 'cpu.max': `${quota} ${PERIOD_US}`, 'cpu.weight': 10_000 };
  mkdirSync(group);
  groups.push(group);
  for (const [file, value] of Object.entries({ ...settings, 'cgroup.procs': pid })) {
    writeFileSync(join(group, file), String(value));
  }
}

async function startCluster(count) {
  const one = ['--threads', '1'];
  const { invite } = await startDaemon(
    NAMES[0],
    ['up', ...one, '--listen', '127.0.0.1:0'],
    data(0),
  );
  for (let at = 1; at < count; at++)
    await startDaemon(NAMES[at] ?? `m${at}`, ['join', invite.token, ...one], data(at));
  await untilMembers(data(0), count);
  const all = Array.from({ length: count }, (_, at) => ask(data(at), '/v1/status'));
  return (await Promise.all(all)).map(({ pid }) => pid);
}

/** What the run has said when, and how long it took. */
async function follow() {
  const run = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const told = [];
  let startMs;
  for await (const line of createInterface({ input: run.stdout })) {
    const event = JSON.parse(line);
    startMs ??= performance.now();
    const seconds = (performance.now() - startMs) / 1000;
    if (event.type === 'progress')
      told.push({ seconds, stage: event.stage, left: event.secondsLeft });
    if (event.type === 'done') return { told, real: seconds, stages: event.stages };
    if (event.type === 'fault') throw new Error(line);
  }
  throw new Error('the run has ended without a word');
}

function report({ told, real, stages }, plan) {
  const list = (all) =>
    all.map(({ stage, seconds }) => `${stage} ${seconds?.toFixed(0)}`).join(', ');
  console.log(`plan  ${plan.seconds?.toFixed(0)} s with whole cores: ${list(plan.stages)}`);
  console.log(`real  ${real.toFixed(0)} s: ${list(stages)}`);
  const later = told.filter(({ seconds }) => seconds >= real / 4);
  const missed = ({ seconds, left = Number.POSITIVE_INFINITY }) => left - (real - seconds);
  const share = (one) => missed(one) / (real - one.seconds);
  const say = (when, one) => {
    const { seconds, stage, left } = one;
    const both = `says ${left?.toFixed(0)} s, real ${(real - seconds).toFixed(0)} s`;
    console.log(
      `${when.padEnd(10)} at ${seconds.toFixed(0)} s, ${stage}: ${both}, ${(100 * share(one)).toFixed(0)} %`,
    );
  };
  const worst = (all, by) => all.reduce((a, b) => (Math.abs(by(b)) > Math.abs(by(a)) ? b : a));
  for (const tenths of [2.5, 5, 7.5, 9]) {
    say(
      `${tenths * 10} %`,
      later.find(({ seconds }) => seconds >= (real * tenths) / 10) ?? told.at(-1),
    );
  }
  const isEnd = ({ seconds }) => real - seconds < END_SECONDS;
  if (!later.every(isEnd))
    say(
      'worst',
      worst(
        later.filter((one) => !isEnd(one)),
        share,
      ),
    );
  say(`last ${END_SECONDS} s`, worst(later.filter(isEnd), missed));
}

try {
  const pids = await startCluster(1 + Number(values.workers));
  const planned = spawnSync(process.execPath, [...args, '--dry-run'], { encoding: 'utf8' }).stdout;
  const plan = JSON.parse(planned.split('\n').find((line) => line.includes('"estimate"')));
  if (values.share !== undefined) for (const pid of pids) holdTo(pid, Number(values.share));
  const kill = () => process.kill(pids.at(-1), 'SIGKILL');
  if (values['kill-after'] !== undefined) setTimeout(kill, 1000 * values['kill-after']).unref();
  console.log(`data  ${data(0)}`);
  report(await follow(), plan);
} finally {
  await stopDaemons();
  for (const group of groups) rmdirSync(group);
  rmSync(scratch, { recursive: true, force: true });
}
