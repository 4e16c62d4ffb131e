import { expect, test, vi } from 'vitest';
import { builtSets, leftOutLines, printLeftOut } from './left-out-sets.ts';

test('reports an instruction set that was built but that the CPU lacks', () => {
  expect(leftOutLines(['scalar', 'avx2', 'avx512'], ['avx2', 'scalar'])).toEqual([
    'avx512: left out: CPU',
  ]);
  expect(leftOutLines(['scalar'], ['scalar'])).toEqual([]);
});

// Goal: the line is printed for what the addon really holds. Method: a CPU that runs none of it.
test('the report covers every instruction set built into the addon', () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => undefined);
  printLeftOut([]);
  const lines = warn.mock.calls.flat();
  warn.mockRestore();
  expect(lines).toContain('scalar: left out: CPU');
  expect(lines).toHaveLength(builtSets().length);
});
