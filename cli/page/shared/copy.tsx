/** A command or a path, with a button that copies it. */

import { useEffect, useRef, useState } from 'preact/hooks';
import { Icon } from './icon.tsx';

const COPIED_MS = 4000;

interface CopyProps {
  readonly what: string;
  readonly line: string;
  /** Shows only the start of a line that nobody needs to read. */
  readonly isClipped?: boolean;
}

export function Copy({ what, line, isClipped }: CopyProps) {
  const [status, setStatus] = useState('');
  const text = useRef<HTMLElement>(null);
  useEffect(() => {
    const timer = window.setTimeout(() => setStatus(''), COPIED_MS);
    return () => window.clearTimeout(timer);
  }, [status]);
  const copy = (): void => {
    navigator.clipboard.writeText(line).then(
      () => setStatus('Copied.'),
      () => {
        if (text.current) getSelection()?.selectAllChildren(text.current);
        setStatus('Press Ctrl-C to copy it.');
      },
    );
  };
  return (
    <div class="copy">
      <p class="label">
        {what} <span role="status">{status}</span>
      </p>
      <div>
        <code ref={text} class={isClipped ? 'clipped' : undefined}>
          {isClipped
            ? line
            : line
                .split(/( )/)
                .map((part, at) => (part === ' ' ? part : <span key={at}>{part}</span>))}
        </code>
        <button type="button" class="plain" aria-label={`Copy: ${what}`} onClick={copy}>
          <Icon name="copy" />
        </button>
      </div>
    </div>
  );
}
