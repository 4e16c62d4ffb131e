/** A button that asks the daemon for something, and shows its fault if it refuses. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Fault } from './fault.tsx';
import { post } from './requests.tsx';
import type { Failure } from './sentences.ts';

interface ActionProps {
  readonly path: string;
  readonly body?: object;
  readonly children: ComponentChildren;
  /** The name for screen readers, where several buttons have the same text. */
  readonly label?: string;
  /** A confirmation to ask first. */
  readonly question?: string;
  readonly isMain?: boolean;
  readonly onAnswer?: (answer: unknown) => void;
}

export function Action({ path, body, children, label, question, isMain, onAnswer }: ActionProps) {
  const [isBusy, setBusy] = useState(false);
  const [fault, setFault] = useState<Failure>();
  const act = async (): Promise<void> => {
    if (isBusy || (question !== undefined && !window.confirm(question))) return;
    setBusy(true);
    const answer = await post(path, body);
    setFault(answer.fault);
    if (answer.fault === undefined) onAnswer?.(answer.value);
    setBusy(false);
  };
  return (
    <>
      {/* A disabled button would lose the keyboard's focus. */}
      <button
        type="button"
        class={isMain ? 'main' : undefined}
        aria-label={label}
        aria-disabled={isBusy}
        onClick={() => void act()}
      >
        {children}
      </button>
      {fault && <Fault fault={fault} />}
    </>
  );
}
