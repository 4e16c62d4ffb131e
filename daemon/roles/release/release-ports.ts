/** Defines the ports that a release needs, and what its steps share. */

import type { Build } from '../../../proto/build.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { LockedOutput, PureLock } from '../../../proto/formats/lockfile.ts';
import type { CardParts } from '../../core/release/card/card-text.ts';
import type { Verify } from '../../core/release/signature.ts';
import type { Identity } from '../../ports/index.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import type { Origin } from '../shared/source-origin.ts';
import type { HubPorts } from './hub-release.ts';
import type { readGiven } from './rebuilders.ts';

export interface ReleasePorts
  extends RunPorts,
    Pick<HubPorts, 'openPublishTarget' | 'openRelease'> {
  /** The key of this machine; made if there is none. */
  readonly identity: () => Promise<Identity>;
  readonly build: Build;
  readonly programUrl?: Build['url'];
  readonly verify: Verify;
  /** Milliseconds since 1970. */
  readonly wallClock: () => number;
}

/** What `reproduce` takes from the old lockfile, since nothing here determines it. */
export interface PreviousRelease {
  /** The origin of a source whose files all match the old lockfile. */
  readonly origin: Origin;
  /** The origin of an adapter's base model. */
  readonly base?: Origin | undefined;
  /** The origin of the MTP head. */
  readonly head: Origin | undefined;
  /** They name the graphics cards that its mixes were made for, and count their confirmations. */
  readonly outputs: readonly LockedOutput[];
  /** The number of keys that the card mentions. */
  readonly rebuilt: number;
  /** The dated list on the card. */
  readonly changes: PureLock['changes'];
  /** Whether it contains the texts, and the names of texts and matrix. */
  readonly isNamed: boolean;
}

export interface Making {
  readonly report: Report;
  readonly drain: AbortSignal;
  /** This machine's key. */
  readonly key: Identity;
  readonly previous?: PreviousRelease | undefined;
  readonly isNamed: boolean;
  /** The attestations that others have signed. */
  readonly given: Awaited<ReturnType<typeof readGiven>>;
  /** The file of `--card`. */
  readonly own: CardParts | undefined;
  readonly startMs: number;
}
