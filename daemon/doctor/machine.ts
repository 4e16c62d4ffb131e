/** Checks settings, CPU and kernels, memory, the open file limit, and the running daemon. */

import { availableParallelism } from 'node:os';
import { dirname } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { type Build, buildText } from '../../proto/build.ts';
import { FaultError } from '../../proto/fault.ts';
import { type DoctorRequest, type Finding, fine, found } from '../../proto/reports/doctor.ts';
import type { Status } from '../../proto/reports/status.ts';
import { sizeText } from '../../proto/sizes.ts';
import { loadForward } from '../adapters/native/forward.ts';
import { kernelFaults } from '../adapters/native/kernel-faults.ts';
import { loadKernels } from '../adapters/native/kernels.ts';
import { system } from '../adapters/system/system.ts';
import { planRegisters } from '../core/models/forward/registers.ts';
import { memoryBytes, parseData, parseLog } from '../settings.ts';
import { ofFault } from './findings.ts';
import { askDaemon, lockHolder, textOf } from './holders.ts';

declare const QUANTD_BUILD: Build;

// The daemon itself, a vocabulary and the smallest tasks.
const MEMORY_BYTES_MIN = 512 * 1024 ** 2;
// Large checkpoints have a few hundred shards.
const OPEN_FILES_MIN = 1024;

export async function* checkMachine(request: DoctorRequest): AsyncIterable<Finding> {
  const { dataDirectory, addonPath } = request;
  try {
    parseData(dataDirectory);
    parseLog(process.env['QUANTD_LOG']);
  } catch (error) {
    yield ofFault('bad-setting', error);
  }
  yield fine(`quantd ${buildText(QUANTD_BUILD)}`);
  yield request.needsBuild ? await checkCompiler(request) : await checkKernels(addonPath);
  yield checkMemory();
  const files = Number(/^Max open files +(\d+)/m.exec(await textOf('/proc/self/limits'))?.[1]);
  if (files < OPEN_FILES_MIN) {
    yield found('few-files', `a process may open only ${files} files`, {
      hint: 'an administrator must raise nofile to 4096 in /etc/security/limits.conf; for a container: --ulimit nofile=4096',
    });
  }
  yield* checkDaemon(request);
}

async function checkKernels(addonPath: string): Promise<Finding> {
  try {
    // Loading runs the self-tests.
    const { isa, isas } = loadKernels({ addonPath, threads: 1 }).info;
    loadForward({ addonPath, threads: 1, planRegisters }).close();
    if (await system.isUnderRosetta()) {
      return found('isa-slow', 'this Node is for Intel Macs, so Rosetta emulates the kernels', {
        hint: 'install Node for arm64 from https://nodejs.org, then install quantd again',
      });
    }
    if (isa !== 'scalar') {
      return fine(`${availableParallelism()} threads, ${isa}, self-test passed`);
    }
    if (isas.length === 1) {
      return found('isa-slow', 'only the scalar kernels run here, which are many times slower', {
        hint: "the others need AVX2 or NEON; in a virtual machine, choose the host's CPU type",
      });
    }
    return found('isa-slow', `QUANTD_ISA chooses the slowest kernels of ${isas.join(', ')}`, {
      hint: 'remove it, unless the others fail their self-test',
      command: system.shell.unsetVariable('QUANTD_ISA'),
    });
  } catch (error) {
    switch (error instanceof FaultError && error.kind) {
      case kernelFaults.isaUnavailable:
        return ofFault('isa-unavailable', error, system.shell.unsetVariable('QUANTD_ISA'));
      case kernelFaults.addonBroken:
        return ofFault('kernels-broken', error, system.shell.remove([addonPath]));
      default:
        return ofFault('kernels-wrong', error, system.shell.setVariable('QUANTD_ISA', 'scalar'));
    }
  }
}

/** Of kernels/toolchain.mjs, which is next to the bundles in a package too. */
interface Toolchain {
  findCompiler(environment: NodeJS.ProcessEnv): object | undefined;
  compilerCommand(): string;
}

async function checkCompiler({ addonPath, prebuilt }: DoctorRequest): Promise<Finding> {
  const file = new URL('../kernels/toolchain.mjs', pathToFileURL(process.argv[1] ?? ''));
  const { findCompiler, compilerCommand } = (await import(file.href)) as Toolchain;
  const text = prebuilt?.why ?? 'the kernels are not compiled for this machine yet';
  if (findCompiler(process.env) === undefined) {
    const hint = prebuilt?.hint ?? `an administrator must install one: ${compilerCommand()}`;
    return found('no-compiler', `${text}, and there is no C++ compiler`, { hint });
  }
  const build = [process.execPath, fileURLToPath(new URL('build.mjs', file))];
  return found('kernels-missing', text, {
    hint: 'the first run compiles them in a minute or two, or you can compile them now',
    command: system.shell.run([...build, `--into=${dirname(addonPath)}`]),
  });
}

function checkMemory(): Finding {
  const total = memoryBytes();
  const free = Math.min(system.availableMemory(), total);
  if (free >= MEMORY_BYTES_MIN) return fine(`${sizeText(total)} of memory`);
  return found('little-memory', `quantd can use only ${sizeText(free)} of memory`, {
    hint: "stop other programs or raise the container's limit; until then use --ram 64MiB --threads 1",
  });
}

async function* checkDaemon({ dataDirectory }: DoctorRequest): AsyncIterable<Finding> {
  const status = await askDaemon<Status>(dataDirectory, '/v1/status');
  if (status === undefined) {
    const holder = await lockHolder(dataDirectory);
    if (holder?.isHere !== true) return;
    const { pid, isSuspended } = holder;
    yield found('daemon-silent', `the daemon (process ${pid}) does not answer`, {
      hint: isSuspended
        ? 'it is suspended: resume it'
        : 'unless it is just starting or stopping, kill it: the next one continues its runs',
      command: isSuspended ? `kill -CONT ${pid}` : system.shell.kill(pid),
    });
    return;
  }
  const command = system.shell.stop(status.pid);
  if (buildText(status) !== buildText(QUANTD_BUILD)) {
    yield found('daemon-other-version', `the running daemon is quantd ${buildText(status)}`, {
      hint: 'stop it, and start it as before: it continues its runs',
      command,
    });
  }
  if (status.ramBytes > memoryBytes()) {
    const text = `the daemon may use ${sizeText(status.ramBytes)} of memory, more than is available`;
    yield found('ram-too-large', text, { hint: 'stop it, and start it without --ram', command });
  }
}
