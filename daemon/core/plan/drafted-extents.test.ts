import { expect, test } from 'vitest';
import type { UnitId } from '../ids/unit-id.ts';
import { adoptedExtents, type DraftedExtent } from './drafted-extents.ts';
import { outputExtents } from './extent-list.ts';

test('an output begins with the extents at its places whose units it asks for', () => {
  const made = (unit: string, offset: number, bytes = 10): DraftedExtent => {
    return { unit: unit as UnitId, offset, bytes, digest: Uint8Array.of(offset) };
  };
  const planned = ['a', 'b', 'c', 'd'].map((unit, task) => {
    return { unit: unit as UnitId, task, offset: 100 + 10 * task, bytes: 10 };
  });
  const extents = outputExtents(planned);
  const found = adoptedExtents({ extents }, [
    made('c', 120),
    // Of other weights, of another length, of another place, and of no output.
    made('z', 100),
    made('b', 110, 8),
    made('d', 140),
    made('e', 150),
  ]);
  expect(found).toEqual([{ extent: 2, digest: Uint8Array.of(120) }]);
  expect(adoptedExtents({ extents }, [])).toEqual([]);
});
