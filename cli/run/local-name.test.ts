import { expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { renderLayers, renderPlacement } from '../views/run-view.ts';
import { withOwnName } from './local-name.ts';

test('tables show the name of the machine instead of "local"', () => {
  const stages = [{ from: 0, to: 2, names: ['local', 'tower'] }];
  const layers = withOwnName({ type: 'layers', stages }, 'nas');
  expect(layers.type === 'layers' && renderLayers(layers)).toContain('  layers 0 to 1  nas, tower');
  const peers = [{ name: 'local', tasks: 1, sourceBytes: 1 }];
  const placement = withOwnName({ type: 'placement', peers }, 'nas');
  expect(placement.type === 'placement' && renderPlacement(placement)[1]).toMatch(/^ {2}nas /);
  // A text may have any name.
  const file = { name: 'local', sha256: '', bytes: 1, tokens: 1, chunks: 1 };
  const text = { type: 'calibration', files: [file] } as unknown as RunEvent;
  expect(withOwnName(text, 'nas')).toBe(text);
});
