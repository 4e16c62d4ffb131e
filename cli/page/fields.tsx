/** Fields that report their value when the user has finished typing, since each new value runs a command. */

import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { useNavigation } from './shared/form-address.tsx';

const PAUSE_MS = 800;

interface SettledInputProps {
  readonly id: string;
  readonly value: string;
  /** @param isPause whether the user has only paused, and may go on typing */
  readonly onSettle: (value: string, isPause: boolean) => void;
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
  const stopTimer = (): void => {
    window.clearTimeout(timer.current);
    timer.current = undefined;
  };
  const dropDraft = (): void => {
    stopTimer();
    setDraft(undefined);
  };
  useNavigation(dropDraft);
  const settle = (text: string): void => {
    latestOnSettle.current(text, false);
    dropDraft();
  };
  const edit = (text: string, isPaste: boolean): void => {
    stopTimer();
    setDraft(text);
    onEdit?.();
    // The draft stays, so that "1." is not rewritten as "1" under the user's fingers.
    const report = (): void => {
      stopTimer();
      latestOnSettle.current(text, !isPaste);
    };
    timer.current = window.setTimeout(report, isPaste ? 0 : PAUSE_MS);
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
      onBlur={(event) =>
        timer.current === undefined ? dropDraft() : settle(event.currentTarget.value)
      }
    />
  );
}
