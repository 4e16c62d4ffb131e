/**
 * Runs the checks of one area in a separate process, so that a dead disk or a crashing kernel cannot affect the
 * others.
 *
 *   the area as argument, DoctorRequest on standard input ──▶ a line of JSON for each Finding
 */

import { json } from 'node:stream/consumers';
import { jsonLine } from '../../proto/encoding/escape.ts';
import { reasonOf } from '../../proto/fault.ts';
import {
  type Area,
  type DoctorRequest,
  END_OF_FINDINGS,
  type Finding,
} from '../../proto/reports/doctor.ts';

type Check = (request: DoctorRequest) => AsyncIterable<Finding>;

// Loading takes longer than checking, so each process loads its own area only.
const checks: Record<Area, () => Promise<Check>> = {
  machine: async () => (await import('./machine.ts')).checkMachine,
  gpu: async () => (await import('./gpu.ts')).checkGpu,
  disk: async () => (await import('./disk.ts')).checkDisk,
  cluster: async () => (await import('./cluster.ts')).checkCluster,
  hub: async () => (await import('./hub.ts')).checkHub,
  'llama.cpp': async () => (await import('./llama.ts')).checkLlama,
};

try {
  const request = (await json(process.stdin)) as DoctorRequest;
  const check = await checks[process.argv[2] as Area]();
  for await (const finding of check(request)) {
    process.stdout.write(jsonLine(finding));
  }
  // A connection that is still being made would keep the process alive.
  process.stdout.write(`${END_OF_FINDINGS}\n`, () => process.exit(0));
} catch (error) {
  process.stderr.write(reasonOf(error), () => process.exit(1));
}
