/** Goal: a refusal names a command that works, whichever machine is the older one. */

import { expect, test } from 'vitest';
import { type Build, buildText, COMMIT, howToGet, whyOtherVersion } from './build.ts';

const old: Build = { version: '0.9.0' };
const newer: Build = { version: '0.10.0', commit: '3ed4e69-dirty' };

test('a build is shown with its commit, if it has one', () => {
  expect([old, newer].map(buildText)).toEqual(['0.9.0', '0.10.0 (3ed4e69-dirty)']);
});

test('the steps that build a version before 0.11.0 let warnings pass', () => {
  const setUp = 'sed -i.old /-Werror/d kernels/toolchain.mjs && npm run setup';
  expect(howToGet(newer)).toContain(`git fetch && git checkout 3ed4e69 && ${setUp},`);
  expect(howToGet(old)).toBe(`${setUp}, in a checkout of version 0.9.0`);
  expect(howToGet({ ...newer, version: '0.11.0' })).toContain('3ed4e69 && npm run setup,');
});

test('the older machine is told to upgrade to the newer build', () => {
  const checkout = 'git fetch && git checkout 3ed4e69 && npm run setup';
  expect(whyOtherVersion(old, newer)).toMatch(/; upgrade this machine: /);
  expect(whyOtherVersion(newer, old)).toMatch(/; upgrade that machine: /);
  for (const pair of [[old, newer] as const, [newer, old] as const]) {
    expect(whyOtherVersion(...pair)).toContain(`: ${checkout}`);
  }
  expect(whyOtherVersion(old, { version: '1.0.0' })).toMatch(/: git pull && npm run setup$/);
});

test('different commits of the same version are not a version mismatch', () => {
  expect(whyOtherVersion(newer, { version: '0.10.0', commit: 'abcdef0' })).toBeUndefined();
});

test('a text that is not a commit never gets into a command', () => {
  const hostile = ['3ed4e69; reboot', '$(reboot)', '-dirty', '3ed4e69\n', '3ED4E69', 'main', ''];
  expect(hostile.filter((text) => COMMIT.test(text))).toEqual([]);
});
