/**
 * Subscribes to the daemon's overview. All tabs share one stream: a browser has only six connections to a server,
 * and each use of the menu entry opens another tab.
 *
 *   `state`, each second ──▶ the tab that has the lock ──▶ BroadcastChannel ──▶ the other tabs
 */

import { useEffect, useState } from 'preact/hooks';
import type { Overview } from '../../proto/reports/overview.ts';

// A daemon that is silent for this long may hang, and what the page shows is no longer true.
const SILENT_MS = 6000;

/** @param onState gets null when the connection breaks */
function listen(onState: (json: string | null) => void): void {
  const events = new EventSource('state');
  events.onmessage = ({ data }) => onState(data);
  events.onerror = () => {
    onState(null);
    // After a refusal the browser does not try again by itself.
    if (events.readyState === events.CLOSED) window.setTimeout(() => listen(onState), SILENT_MS);
  };
}

function subscribe(onState: (json: string | null) => void): void {
  // The path has the token, so the tabs of an earlier daemon on this port stay apart.
  const channel = new BroadcastChannel(location.pathname);
  channel.onmessage = ({ data }) => onState(data);
  const share = (json: string | null): void => {
    channel.postMessage(json);
    onState(json);
  };
  navigator.locks
    // The lock passes to another tab when this one is closed.
    .request(location.pathname, () => new Promise(() => listen(share)))
    // A browser that blocks all site data also refuses locks.
    .catch(() => listen(onState));
}

/** The last overview; it is marked as lost as soon as it may be out of date. */
export function useOverview(): { overview: Overview | undefined; isLost: boolean } {
  const [overview, setOverview] = useState<Overview>();
  const [isLost, setLost] = useState(false);
  useEffect(() => {
    let silence: number | undefined;
    const expectState = (): void => {
      window.clearTimeout(silence);
      silence = window.setTimeout(() => setLost(true), SILENT_MS);
    };
    expectState();
    subscribe((json) => {
      setLost(json === null);
      if (json === null) return;
      expectState();
      setOverview(JSON.parse(json) as Overview);
    });
  }, []);
  return { overview, isLost };
}
