import { homedir } from 'node:os';
import { expect, test } from 'vitest';
import { checkCmdLine, repairArgument } from './powershell-arguments.ts';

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

test('arguments that cmd has changed are refused', () => {
  const cmd = String.raw`C:\WINDOWS\system32\cmd.exe`;
  const call = (args: string) => () =>
    checkCmdLine(String.raw`${cmd} /c ""C:\R&D\quantd\bin\quantd.cmd" quantize m ${args}"`);
  expect(call('--tensor-type ^output=Q8_0')).toThrow('taken the ^');
  expect(call('--out "my models" --tensor-type attn_(q|k)=Q8_0')).toThrow('taken the |');
  expect(call('--tensor-type "^attn_(q|k)=Q8_0" --out "R&D"')).not.toThrow();
  // In cmd itself, users write these characters on purpose.
  for (const line of [`"${cmd}"`, `${cmd} /d /s /c "quantd.cmd runs ^"a^" | more"`, undefined])
    expect(() => checkCmdLine(line)).not.toThrow();
});
