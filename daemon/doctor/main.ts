/**
 * The checks of one area, in a process of their own: a dead disk or crashing kernels cost no other findings.
 *
 *   the area as argument, DoctorRequest on standard input ──▶ a line of JSON for each Finding
 */

import '../polyfill.ts';
import { json } from 'node:stream/consumers';
import type { Area, DoctorRequest, Finding } from '../../proto/doctor.ts';
import { reasonOf } from '../../proto/fault.ts';
import { checkCluster } from './cluster.ts';
import { checkDisk } from './disk.ts';
import { checkHub } from './hub.ts';
import { checkLlama } from './llama.ts';
import { checkMachine } from './machine.ts';

const checks: Record<Area, (request: DoctorRequest) => AsyncIterable<Finding>> = {
  machine: checkMachine,
  disk: checkDisk,
  cluster: checkCluster,
  hub: checkHub,
  'llama.cpp': checkLlama,
};

try {
  const request = (await json(process.stdin)) as DoctorRequest;
  for await (const finding of checks[process.argv[2] as Area](request)) {
    process.stdout.write(`${JSON.stringify(finding)}\n`);
  }
  // A connection that is still being made would keep the process alive.
  process.stdout.write('', () => process.exit(0));
} catch (error) {
  process.stderr.write(reasonOf(error), () => process.exit(1));
}
