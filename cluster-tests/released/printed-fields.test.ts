/**
 * Goal: a script still finds every JSON field that a released version printed, however deeply it is nested.
 * Method: the same commands run again, and their fields are compared with each version's record.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { launcher, root } from '../support/built.ts';
import { listPrintedFields, type PrintedFields } from './printed-fields.ts';

test('commands print all the fields that they printed in released versions', async () => {
  const printed = await listPrintedFields(launcher, join(root, 'fixtures'));
  const released = join(root, 'fixtures', 'released');
  const files = readdirSync(released, { recursive: true, encoding: 'utf8' });
  const records = files.filter((file) => file.endsWith('fields.json'));
  expect(records).toContain('0.4.0/fields.json');
  for (const record of records) {
    const promised: PrintedFields = JSON.parse(readFileSync(join(released, record), 'utf8'));
    for (const [command, fields] of Object.entries(promised)) {
      const lost = fields.filter((field) => !printed[command]?.includes(field));
      expect(lost, `${record}: ${command}`).toEqual([]);
    }
  }
});
