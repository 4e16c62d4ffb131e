import { expect, test } from 'vitest';
import { defects } from '../defects.ts';
import { FaultError } from '../fault.ts';
import { admitNotices, defect, detail, listAccepted } from './notices.ts';

const overflow = defect(defects.overflow, { tensor: 'output.weight' });
const template = defect(defects.brokenTemplate, { hint: 'close the tag' });

function refusalOf(...[notices, allowed]: Parameters<typeof admitNotices>) {
  try {
    admitNotices(notices, allowed);
  } catch (error) {
    if (error instanceof FaultError) return error.toMessage();
  }
  return undefined;
}

test('a defect is refused with its remedy and the way to accept it', () => {
  expect(refusalOf(['a note', template])).toMatchObject({
    code: 'QD-2905',
    hint: 'close the tag; to accept the defect, add --allow QD-2905',
  });
});

test('allowing one defect allows no other', () => {
  expect(refusalOf([overflow, template], ['QD-2911'])?.code).toBe('QD-2905');
});

test('each event has the level of its notice', () => {
  const events = admitNotices([detail('harmless'), 'a note', overflow], ['QD-2911']);
  expect(events.map(({ kind }) => kind)).toEqual(['detail', undefined, 'defect']);
  expect(events[2]?.text).toMatch(/^QD-2911 .* NaN \(tensor output\.weight\)$/);
});

test('a lockfile gets each defect once', () => {
  expect(listAccepted([overflow, 'a note', template, overflow])).toEqual(['QD-2905', 'QD-2911']);
  expect(listAccepted(['a note'], ['QD-2905'])).toBeUndefined();
  expect(listAccepted([], ['QD-2911'])).toEqual(['QD-2911']);
});
