/** Says why no graphics card is used, or else tests and times each. */

import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Checkup } from '../../proto/reports/cluster.ts';
import { type DoctorRequest, type Finding, fine, found } from '../../proto/reports/doctor.ts';
import type { GpuDecision } from '../../proto/reports/upkeep.ts';
import { parseLimits } from '../../proto/requests/limit-options.ts';
import { sizeText } from '../../proto/sizes.ts';
import { openDurableFiles } from '../adapters/disk/durable-files.ts';
import {
  Card,
  hasDriver,
  readTestOptions,
  selectCards,
  WrongHash,
  whyUnusable,
} from '../adapters/gpu/card.ts';
import { type CardInfo, isCardFailure, listCards } from '../adapters/gpu/card-process.ts';
import { system } from '../adapters/system/system.ts';
import { decideGpu } from '../limits/decide-gpu.ts';
import { LimitStore } from '../limits/limit-store.ts';
import { ofFault } from './findings.ts';
import { askDaemon } from './holders.ts';

// The other formats are tested when a run first needs them, since each takes seconds to compile.
const TESTED_JOBS = 'jobs Q4_K';
const HASH_DIGITS = 8;
const DRIVER_HINT =
  'quantd needs an RTX 30 or newer; check that nvidia-smi lists it, and update the driver';
// This module is bundled into a folder below it.
const buildDirectory = dirname(process.argv[1] ?? '');

export async function* checkGpu(request: DoctorRequest): AsyncIterable<Finding> {
  const tested = readTestOptions(process.env);
  if (!hasDriver(tested)) {
    yield fine("no card is used: quantd needs NVIDIA's driver, and an RTX 30 or newer");
    return;
  }
  let store: LimitStore;
  try {
    store = await LimitStore.open(openDurableFiles(request.dataDirectory));
  } catch (error) {
    yield ofFault('bad-setting', error);
    return;
  }
  const decision = decideGpu(store.stored, await isGuest(request));
  if (decision.choice === 'off') {
    yield explainOff(decision);
    return;
  }
  const threads = parseLimits(store.stored.options).threads || availableParallelism();
  const options = { addonPath: request.addonPath, buildDirectory, threads, ...tested };
  if (request.needsBuild || !new Card(options, 0).hasKernels) {
    yield await explainNoKernels(request);
    return;
  }
  const { cards, error } = selectCards(await listCards(options), decision.choice);
  if (cards.length === 0)
    yield found('gpu-unusable', `the card is not used: ${error}`, { hint: DRIVER_HINT });
  for (const info of cards) {
    const card = new Card(options, info.index);
    yield await examine(card, info, threads).finally(() => card.close());
  }
}

async function isGuest({ dataDirectory }: DoctorRequest): Promise<boolean> {
  const checkup = await askDaemon<Checkup>(dataDirectory, '/v1/cluster/checkup');
  return checkup?.view.members.some(({ isSelf, role }) => isSelf && role === 'guest') === true;
}

function explainOff({ cause, why, hint }: Extract<GpuDecision, { choice: 'off' }>): Finding {
  const text = `the card is not used: ${why}`;
  return cause === 'mismatch' ? found('gpu-wrong', text, { hint }) : fine(`${text}; ${hint}`);
}

/** Of kernels/gpu/modules.mjs, which is next to the bundles in a package too. */
interface Modules {
  readonly CLANG_ADVICE: string;
  findPtxCompiler(environment: NodeJS.ProcessEnv): object | undefined;
}

async function explainNoKernels({ addonPath }: DoctorRequest): Promise<Finding> {
  const kernels = join(buildDirectory, '..', 'kernels');
  const modules = pathToFileURL(join(kernels, 'gpu', 'modules.mjs'));
  const { CLANG_ADVICE, findPtxCompiler } = (await import(modules.href)) as Modules;
  const build = [process.execPath, join(kernels, 'build.mjs'), '--ptx'];
  const first = findPtxCompiler(process.env) === undefined ? `${CLANG_ADVICE}, then ` : '';
  return found('gpu-kernels-missing', 'the card is not used: its kernels are not compiled', {
    hint: `${first}compile them, which takes a minute`,
    command: system.shell.run([...build, `--into=${dirname(addonPath)}`]),
  });
}

async function examine(card: Card, info: CardInfo, threads: number): Promise<Finding> {
  const { name, memoryBytes, isSupported } = info;
  if (!isSupported)
    return found('gpu-unusable', `${name} is not used: ${whyUnusable.old}`, { hint: DRIVER_HINT });
  try {
    await card.testLayers();
    await card.test([TESTED_JOBS]);
    const { gpu, cpu } = await card.time();
    const rate = (perSecond: number): string => `${Math.round(perSecond / 1e9)} G`;
    const speeds = `${rate(gpu)} multiplications a second against ${rate(cpu)} on ${threads} threads`;
    if (gpu <= cpu) return fine(`${name} is not used, since it is slower than the CPU: ${speeds}`);
    const hashes = card.passed.map((each) => `${each} ${card.suite[each]?.slice(0, HASH_DIGITS)}`);
    return fine(
      `${name}, ${sizeText(memoryBytes)}, ${speeds}, self-test passed (${hashes.join(', ')})`,
    );
  } catch (error) {
    if (!(error instanceof WrongHash || isCardFailure(error))) throw error;
    const text = `${name} is not used: ${error.message}`;
    if (error instanceof WrongHash)
      return found('gpu-wrong', text, { hint: 'undo any overclocking, and update the driver' });
    const hint =
      error.kind === 'memory'
        ? 'close the programs that use it; nvidia-smi lists them'
        : DRIVER_HINT;
    return found('gpu-unusable', text, { hint });
  }
}
