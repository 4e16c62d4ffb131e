import { expect, test } from 'vitest';
import { quantizeRequest } from '../../../proto/requests/requests.ts';
import {
  findDefaultFile,
  type ModelSizes,
  nameOfSize,
  withDefaultFile,
  withImplied,
  withUsefulPreset,
} from './best.ts';
import { completeRequest } from './complete-request.ts';

const requestOf = (fields: object) =>
  quantizeRequest.parse({ kind: 'quantize', source: '/m', out: '/out', ...fields });
const WIDE = {
  Q8_0: 850,
  Q6_K: 660,
  Q5_K_M: 570,
  Q4_K_M: 490,
  Q3_K_M: 400,
  Q2_K: 320,
  IQ4_XS: 440,
  IQ2_M: 280,
};

function expanded(fields: object, bytes: Record<string, number> = WIDE) {
  const bytesOf = (type: string): number => bytes[type] ?? 0;
  const model: ModelSizes = {
    bytesOf,
    fits: (type, limit) => 'fitsBytes' in limit && bytesOf(type) + 100 <= limit.fitsBytes,
  };
  const { types, sizes } = withImplied(requestOf(fields), [], model).request;
  return { types, sizes };
}
const best = (...types: string[]) => types.map((type) => ({ type, refine: true }));
const DEFAULT = [{ type: 'Q4_K_M', refine: true, unscaled: true }, ...best('Q4_K_M')];

test('--best without a size makes a range of sizes, skipping near duplicates', () => {
  expect(expanded({ best: true })).toEqual({
    types: ['Q8_0'],
    sizes: [...best('Q6_K', 'Q5_K_M'), ...DEFAULT, ...best('IQ4_XS', 'Q3_K_M', 'Q2_K', 'IQ2_M')],
  });
  const flat = { Q8_0: 1210, Q6_K: 1204, Q5_K_M: 1172, Q4_K_M: 1162, Q3_K_M: 1150, Q2_K: 1147 };
  expect(expanded({ best: true }, { ...flat, IQ4_XS: 1160, IQ2_M: 1145 }).sizes).toEqual(DEFAULT);
});

test('a dash before the suffix keeps its meaning with --best', () => {
  expect(expanded({ best: true, types: ['q4_k_m-mr', 'q4_k_m-mixr'] }).sizes).toEqual([
    { type: 'Q4_K_M', refine: true, unscaled: true },
    { type: 'Q4_K_M', refine: true, isDefault: true },
  ]);
});

const stated = (name: string) => ({ plain: { recipe: 6, output: [{ name, ftype: 'Q4_K_M' }] } });

test.each([
  [{ sizes: best('Q3_K_M', 'Q4_K_M') }, 'Q3_K_M_MIXR Q4_K_M-MR Q4_K_M_MIXR'],
  [{ sizes: DEFAULT }, 'Q4_K_M-MR Q4_K_M_MIXR'],
  [{ sizes: DEFAULT.slice(0, 1) }, 'Q4_K_M-MR'],
  [{ sizes: best('Q4_K_M'), recipe: stated('Q4_K_M-MR') }, 'Q4_K_M-MR Q4_K_M_MIXR'],
  [{ sizes: best('Q3_K_M') }, 'Q3_K_M_MIXR'],
  [{ sizes: best('Q4_K_M'), best: undefined }, 'Q4_K_M_MIXR'],
  [{ sizes: DEFAULT, types: ['Q4_K'] }, 'Q4_K_M_MIXR'],
  [{ sizes: DEFAULT, recipe: stated('Q4_K_M-MIXR') }, 'Q4_K_M-MIXR'],
])('a release with a best Q4_K_M has one file with that tag: %j', (fields, names) => {
  const { sizes } = withDefaultFile(requestOf({ best: true, ...fields }));
  expect(sizes?.map(nameOfSize).join(' ')).toBe(names);
});

test('the default download is the first file that has the tag before a dash or a dot', () => {
  expect(findDefaultFile(['Q4_K_M_MIXR', 'Q4_K_M', 'Q4_K_M-MR'])).toBe('Q4_K_M-MR');
  expect(findDefaultFile(['Q4_K_M_MIXR', 'Q4_K_M_R', 'Q8_0'])).toBeUndefined();
});

test('a release keeps its default calibration only below 6 bits, and where it can calibrate', () => {
  const calibration = { default: true };
  const preset = (fields: object, canCalibrate = true) =>
    withUsefulPreset(requestOf({ ...fields, calibration }), canCalibrate);
  expect(preset({ types: ['Q8_0', 'Q5_K_M'] }).calibration).toMatchObject(calibration);
  expect(preset({ types: ['Q8_0', 'Q6_K'] }).calibration).toBeUndefined();
  expect(preset({ types: ['Q4_0'] }, false).calibration).toBeUndefined();
  expect(preset({ best: true }, false)).toMatchObject({ types: ['Q8_0'], best: undefined });
});

test('Q8_0 is chosen as soon as it fits, without a search', () => {
  expect(expanded({ best: true, sizes: [{ fitsBytes: 950 }] })).toEqual({ types: ['Q8_0'] });
  expect(expanded({ best: true, types: ['q8_0', 'Q4_K'], sizes: [{ fitsBytes: 949 }] })).toEqual({
    types: ['Q8_0'],
    sizes: [...best('Q4_K_M'), { fitsBytes: 949, refine: true }],
  });
});

test('commands that worked without --best keep their mix', () => {
  const sizes = [{ fitsBytes: 950 }];
  expect(expanded({ sizes })).toEqual({ types: [], sizes });
  expect(expanded({ sizes, refine: true, types: ['Q4_0'] })).toEqual({ types: ['Q4_0'], sizes });
});

test('the card sets the size only if nothing else does', () => {
  const gpu = { vramBytes: 900 };
  expect(expanded({ gpu })).toEqual({ types: [], sizes: [gpu] });
  expect(expanded({ gpu, best: true }).sizes).toEqual([{ ...gpu, refine: true }]);
  expect(expanded({ gpu, types: ['Q4_0'] }).sizes).toBeUndefined();
  expect(expanded({ gpu, recipe: { plain: {} } }).sizes).toBeUndefined();
});

test('a size with --refine makes both mixes, or only the refined one for a named file', () => {
  const asked = { sizes: [{ type: 'Q4_K_M' }], refine: true };
  const { request } = completeRequest(requestOf(asked), undefined);
  expect(request.sizes).toEqual([{ type: 'Q4_K_M' }, ...best('Q4_K_M')]);
  expect(completeRequest(request, undefined).request).toEqual(request);
  const named = completeRequest(requestOf({ ...asked, file: 'one.gguf' }), undefined);
  expect(named.request.sizes).toEqual(best('Q4_K_M'));
});

test('the suffix of a type asks for a search, for refining or for both', () => {
  const types = ['Q4_K_M_MIXR', 'q3_k_mix', 'Q4_K_M_MOE_R'];
  const { request, recipe } = completeRequest(requestOf({ types }), undefined);
  expect(request.sizes).toEqual([...best('Q4_K_M'), { type: 'Q3_K_M' }]);
  expect(recipe.outputs).toMatchObject([{ name: 'Q4_K_M_MOE_R', refine: true }]);
  const alone = completeRequest(requestOf({ types: ['Q4_K_M_MIXR'] }), undefined);
  expect(alone.request.calibration).toMatchObject({ default: true, moments: true });
});
