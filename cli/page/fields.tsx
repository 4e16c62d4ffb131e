/** Fields that report their value when the user has finished typing, since each new value runs a command. */

import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';

const PAUSE_MS = 800;

interface SettledInputProps {
  readonly id: string;
  readonly value: string;
  readonly onSettle: (value: string) => void;
  /** Called at once, while the value is still changing. */
  readonly onEdit?: () => void;
  readonly attributes?: JSX.IntrinsicElements['input'];
}

/** Settles after a paste, Enter, leaving the field, or a pause. */
export function SettledInput({ id, value, onSettle, onEdit, attributes }: SettledInputProps) {
  const [draft, setDraft] = useState<string>();
  const timer = useRef<number>(undefined);
  const latestOnSettle = useRef(onSettle);
  latestOnSettle.current = onSettle;
  useEffect(() => () => window.clearTimeout(timer.current), []);
  const settle = (text: string): void => {
    window.clearTimeout(timer.current);
    latestOnSettle.current(text);
    setDraft(undefined);
  };
  const edit = (text: string, isPaste: boolean): void => {
    window.clearTimeout(timer.current);
    setDraft(text);
    onEdit?.();
    // The draft stays, so that "1." is not rewritten as "1" under the user's fingers.
    timer.current = window.setTimeout(() => latestOnSettle.current(text), isPaste ? 0 : PAUSE_MS);
  };
  return (
    <input
      id={id}
      autocomplete="off"
      autocapitalize="off"
      spellcheck={false}
      {...attributes}
      value={draft ?? value}
      onInput={(event) => edit(event.currentTarget.value, event.inputType === 'insertFromPaste')}
      onKeyDown={(event) => event.key === 'Enter' && settle(event.currentTarget.value)}
      onBlur={() => draft !== undefined && settle(draft)}
    />
  );
}
