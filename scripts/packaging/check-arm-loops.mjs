// @ts-check
// Checks that the inner matmul loops for Apple silicon keep the vector units multiplying, and do not spill. Needs LLVM's tools.
//   node scripts/packaging/check-arm-loops.mjs [FILE...]      an addon or objects; by default the addon of the last `npm run package`
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { provide } from '../debian-packages.mjs';

const MULTIPLY_ADD_PERCENT_MIN = 90;
const PACKAGED_ADDON = '../../build/package/prebuilds/darwin-arm64/quantd.node';

/** @param {string[]} loop @param {RegExp} pattern */
const count = (loop, pattern) => loop.filter((instruction) => pattern.test(instruction)).length;

const MULTIPLY_ADD = /^(sdot|smmla|smlal2?|fmla)\b/;
// Plain loads and stores name q or s registers. Loads that name a v register, such as ld1r, occupy a vector unit.
// LLVM 14 prints some forms of sdot and smmla without operands for macOS.
const VECTOR_OPERATION = /\bv\d+\b|^(sdot|smmla)\b/;
const STACK_ACCESS_OR_STORE = /\b(sp|x29)\b|^st/;
const BRANCH = /^(b|bl|br|blr|ret|[ct]bn?z)\b/;

/**
 * The addon has no symbols, so loops are recognized by their instructions. Of the float tiles, only full ones count.
 * @type {Record<string, (loop: string[]) => boolean>}
 */
const matchers = {
  I8: (loop) => count(loop, /^(sdot|smmla)\b/) > 0,
  I16: (loop) => count(loop, /^smlal2?\b/) > 0,
  // The loops that round to integers also multiply by a lane, but they shift.
  float: (loop) =>
    count(loop, /^fmla\b/) === 16 &&
    count(loop, /^fmla\b.*\]$/) > 0 &&
    count(loop, /^(shl|sli)\b/) === 0,
};

/** Lists the loops whose only branch is the one back to their start. @param {string} file */
function listInnerLoops(file) {
  const listing = execFileSync(
    'llvm-objdump',
    ['--disassemble', '--no-show-raw-insn', '--mattr=+dotprod,+i8mm', file],
    { encoding: 'utf8', maxBuffer: 1 << 28 },
  );
  /** @type {string[][]} */
  const loops = [];
  /** @type {string[]} */
  let sinceBranch = [];
  for (const [, address, instruction = ''] of listing.matchAll(/^ *([\da-f]+):\s+(.+)$/gm)) {
    if (!BRANCH.test(instruction)) {
      sinceBranch.push(instruction);
      continue;
    }
    const [, target] = /(0x[\da-f]+)( <.*)?$/.exec(instruction) ?? [];
    const length = (Number(`0x${address}`) - Number(target)) / 4;
    if (length > 0 && length <= sinceBranch.length) loops.push(sinceBranch.slice(-length));
    sinceBranch = [];
  }
  return loops;
}

/** @param {string[]} loop */
const multiplyAddPercent = (loop) =>
  Math.floor((100 * count(loop, MULTIPLY_ADD)) / count(loop, VECTOR_OPERATION));

if (!provide(['llvm-objdump'], ['llvm'])) process.exit(3);
const named = process.argv.slice(2);
const files = named.length > 0 ? named : [join(import.meta.dirname, PACKAGED_ADDON)];
const innerLoops = files.flatMap(listInnerLoops);
for (const [name, matches] of Object.entries(matchers)) {
  const loops = innerLoops.filter(matches);
  if (loops.length === 0) throw new Error(`found no ${name} loop in ${files.join(', ')}`);
  const percent = Math.min(...loops.map(multiplyAddPercent));
  const spilling = loops.filter((loop) => count(loop, STACK_ACCESS_OR_STORE) > 0).length;
  console.log(
    `${name}: ${loops.length} loops, ${spilling} spill, at least ${percent} % of vector operations are multiply-adds`,
  );
  if (percent < MULTIPLY_ADD_PERCENT_MIN || spilling > 0) {
    console.error(`${name}: expected no spills and at least ${MULTIPLY_ADD_PERCENT_MIN} %`);
    process.exitCode = 1;
  }
}
