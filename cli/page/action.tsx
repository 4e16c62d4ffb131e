/** A button that asks the daemon for something, and shows its fault if it refuses. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import type { RunView } from '../../proto/reports/overview.ts';
import { faultText } from '../views/overview-view.ts';

type Findings = NonNullable<RunView['fault']>;

interface ActionProps {
  readonly path: string;
  readonly children: ComponentChildren;
  /** The name for screen readers, where several buttons have the same text. */
  readonly label?: string;
  /** A confirmation to ask first. */
  readonly question?: string;
  readonly isMain?: boolean;
  readonly onAnswer?: (answer: unknown) => void;
}

export function Action({ path, children, label, question, isMain, onAnswer }: ActionProps) {
  const [isBusy, setBusy] = useState(false);
  const [fault, setFault] = useState<Findings>();
  const act = async (): Promise<void> => {
    if (isBusy || (question !== undefined && !window.confirm(question))) return;
    setBusy(true);
    try {
      const answer = await fetch(path, { method: 'POST' });
      const body: unknown = await answer.json();
      setFault(answer.ok ? undefined : (body as Findings));
      if (answer.ok) onAnswer?.(body);
    } catch {
      // The daemon is gone; the page already shows that.
    }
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

export function Fault({ fault }: { fault: Findings }) {
  return (
    <div class="fault" role="alert">
      <p>{faultText(fault)}</p>
      <p>
        <b>Next:</b> {fault.hint}
      </p>
    </div>
  );
}
