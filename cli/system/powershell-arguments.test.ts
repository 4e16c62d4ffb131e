import { homedir } from 'node:os';
import { expect, test } from 'vitest';
import { repairArgument } from './powershell-arguments.ts';

test.each(['~', '~/models', '~\\models', '--out=~/models'])('expands %s', (argument) => {
  expect(repairArgument(argument)).toBe(argument.replace('~', homedir()));
});

test.each(['~model', 'C:\\PROGRA~1\\m', '{"a": "~/b" }', 'C:\\notify.exe "all done" now'])(
  'leaves %s unchanged',
  (argument) => {
    expect(repairArgument(argument)).toBe(argument);
  },
);

test.each(['.\\my model" --out x', 'D:\\my model"'])('explains the quote in %s', (argument) => {
  expect(() => repairArgument(argument)).toThrow(/backslash after .*my model into/);
});
