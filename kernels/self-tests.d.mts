import type { SelfTests } from '../proto/self-tests.ts';

export function readSelfTests(): SelfTests;
