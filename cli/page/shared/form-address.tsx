/**
 * Keeps the form in the page's address, so that a reload, Back and a bookmark restore it.
 *
 *   changeForm ──▶ #model=…&type=… ──▶ useForm
 */

import { useEffect, useState } from 'preact/hooks';

const FIELDS = [
  'model',
  'base',
  'ram',
  'card',
  'context',
  'cache',
  'type',
  'effort',
  'folder',
  'allow',
] as const;

/**
 * The sizes are in GiB, and `allow` has codes with commas between them. An empty `base` shows its field, and a
 * `context` that is no number is automatic.
 */
export type Form = { readonly [Field in (typeof FIELDS)[number]]?: string | undefined };

const CHANGED = 'form-changed';
// A hub token that is pasted into the wrong field, or a password in a clone address, must not reach the browser's history.
const SECRET = /hf_[A-Za-z0-9]{20}|:\/\/[^/]*@/;

function readAddress(): Form {
  const given = new URLSearchParams(location.hash.slice(1));
  return Object.fromEntries(FIELDS.map((field) => [field, given.get(field) ?? undefined]));
}

let form = readAddress();

function announce(next: Form): void {
  form = next;
  window.dispatchEvent(new Event(CHANGED));
}

window.addEventListener('popstate', () => announce(readAddress()));

/** The state of an entry in the history whose model may be only the start of a name. */
const TENTATIVE = 'tentative';

/**
 * Another model is a new entry in the history, and starts without the choices for the last one.
 * @param isTentative whether the user may still be typing the model; the next one then replaces its entry
 */
export function changeForm(change: Form, isTentative = false): void {
  const isOtherModel = 'model' in change && change.model !== form.model;
  const forgotten = isOtherModel
    ? { base: undefined, type: undefined, allow: undefined, context: undefined }
    : {};
  const next = { ...form, ...forgotten, ...change };
  const entries = Object.entries(next).flatMap(([field, value]) =>
    value === undefined || SECRET.test(value) ? [] : [[field, value]],
  );
  const address = `#${new URLSearchParams(entries)}`;
  const state = isTentative ? TENTATIVE : null;
  if (!isOtherModel) history.replaceState(history.state, '', address);
  else if (history.state === TENTATIVE) history.replaceState(state, '', address);
  else history.pushState(state, '', address);
  announce(next);
}

/** The model has turned out to exist, so Back should return to it. */
export function confirmModel(): void {
  history.replaceState(null, '');
}

/** Calls `forget` after Back and Forward, which outdate whatever the user was typing. */
export function useNavigation(forget: () => void): void {
  useEffect(() => {
    window.addEventListener('popstate', forget);
    return () => window.removeEventListener('popstate', forget);
  }, []);
}

export function allowDefect(code: string): void {
  changeForm({ allow: [...new Set([...listAllowed(form), code])].join() });
}

export function listAllowed({ allow = '' }: Form): string[] {
  return allow.split(',').filter(Boolean);
}

export function useForm(): Form {
  const [, setShown] = useState(form);
  useEffect(() => {
    const show = (): void => setShown(form);
    show();
    window.addEventListener(CHANGED, show);
    return () => window.removeEventListener(CHANGED, show);
  }, []);
  return form;
}

/** Moves the focus to a field of the form, or to its first field while the other is not there yet. */
export function focusField(id: 'source' | 'base' | 'folder'): void {
  requestAnimationFrame(() => {
    (document.getElementById(id) ?? document.getElementById('source'))?.focus();
  });
}
