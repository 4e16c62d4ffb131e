/** Invites another machine. If the daemon has no port for it yet, the user is asked first. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { PageSetup } from '../../proto/page/answers.ts';
import type { InviteMade, InviteView } from '../../proto/reports/cluster.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { listInstallLines } from '../views/install-lines.ts';
import { sinceText } from '../views/overview-view.ts';
import { Action } from './shared/action.tsx';
import { Copy } from './shared/copy.tsx';
import { Fault } from './shared/fault.tsx';
import { Icon, Spinner } from './shared/icon.tsx';
import { post } from './shared/requests.tsx';
import type { Failure } from './shared/sentences.ts';

/** The daemon's port for other machines. Opening or closing it restarts the daemon. */
export interface Lan {
  readonly state: PageSetup['lan'] | undefined;
  readonly isSwitching: boolean;
  /** Whether the last restart has ended without the wanted state. */
  readonly hasFailed: boolean;
  onSwitch(wanted: 'open' | 'closed'): void;
}

const NOT_SWITCHED: Failure = {
  what: 'the port could not be changed',
  remedies: [
    {
      kind: 'command',
      purpose: 'to see why, run this in a terminal',
      line: 'quantd dashboard --lan',
    },
  ],
};

export function AddMachine({ overview, lan }: { overview: Overview; lan: Lan }) {
  const { mayInvite, invites, role, from, storedMembership: stored } = overview;
  const [step, setStep] = useState<'closed' | 'asking' | 'opening'>('closed');
  /** False if the user opens the port only to see the machines that have joined. */
  const wantsInvite = useRef(true);
  const [answer, setAnswer] = useState<{ value?: InviteMade; fault?: Failure }>();
  const button = useRef<HTMLButtonElement>(null);
  // It disappears when it is used, cancelled or expired.
  const shown = invites.some(({ id }) => id === answer?.value?.id) ? answer?.value : undefined;
  const isInviting = useRef(false);
  useEffect(() => {
    isInviting.current = false;
  }, [shown?.id, answer?.fault]);
  const invite = async (): Promise<void> => {
    if (shown !== undefined || isInviting.current) return;
    isInviting.current = true;
    setAnswer(await post<InviteMade>('invite'));
  };
  const ask = (isForInvite: boolean): void => {
    wantsInvite.current = isForInvite;
    setStep('asking');
  };
  const moveTo = (next: typeof step): void => {
    setStep(next);
    button.current?.focus();
  };
  useEffect(() => {
    if (step !== 'opening' || !mayInvite) return;
    setStep('closed');
    if (wantsInvite.current) void invite();
  }, [step, mayInvite]);
  if (lan.state === undefined) return null;
  if (role === 'member' || role === 'guest' || stored?.role === 'joined') {
    return (
      <div class="next">
        {role === 'member' && (
          <p class="quiet">To add a machine, open the dashboard on {from ?? 'the coordinator'}.</p>
        )}
        {stored?.role === 'joined' && <Rejoin coordinator={stored.coordinator} />}
        <div class="buttons">
          <ClosePort lan={lan} />
        </div>
        {lan.hasFailed && <Fault fault={NOT_SWITCHED} />}
      </div>
    );
  }
  if (!mayInvite && lan.state === 'fixed') {
    return (
      <p class="next quiet">
        quantd was started without a port for other machines. To let them in, stop it and run{' '}
        <code>quantd up --lan</code>.
      </p>
    );
  }
  const onOpen = (): void => {
    moveTo('opening');
    lan.onSwitch('open');
  };
  const fault = lan.hasFailed ? NOT_SWITCHED : answer?.fault;
  return (
    <div class="next">
      <div class="buttons">
        <button
          ref={button}
          type="button"
          aria-disabled={lan.isSwitching}
          onClick={() => lan.isSwitching || (mayInvite ? void invite() : ask(true))}
        >
          <Icon name="plus" />
          Add a machine
        </button>
        <ClosePort lan={lan} />
      </div>
      {lan.state === 'closed' && stored?.hasMembers && !lan.isSwitching && (
        <p class="quiet small">
          Machines that have joined are still members, and reconnect when the port is open.{' '}
          <button type="button" class="link" onClick={() => ask(false)}>
            Show or remove them
          </button>
        </p>
      )}
      {step === 'asking' && <Consent onOpen={onOpen} onDecline={() => moveTo('closed')} />}
      {fault && <Fault fault={fault} />}
      {shown && <Invite invite={shown} />}
      {invites.map((open) => (
        <OpenInvite key={open.id} invite={open} />
      ))}
    </div>
  );
}

/** Every role gets it, since the port may have been opened before the machine joined a cluster. */
function ClosePort({ lan }: { lan: Lan }) {
  return (
    <>
      {lan.state === 'open' && !lan.isSwitching && (
        <Action path="lan" body={{ isOpen: false }} onAnswer={() => lan.onSwitch('closed')}>
          Close the port
        </Action>
      )}
      <span class="quiet" role="status">
        {lan.isSwitching && (
          <>
            <Spinner /> Restarting quantd. Runs continue.
          </>
        )}
      </span>
    </>
  );
}

function Rejoin({ coordinator = 'another machine' }: { coordinator: string | undefined }) {
  return (
    <>
      <p class="quiet">
        This machine has joined {coordinator}, but is not connected now. Machines are added there.
      </p>
      <Copy what="To work for it again" line="quantd join" />
      <Copy what="To leave, and start a cluster here" line="quantd leave" />
    </>
  );
}

function OpenInvite({ invite: { id, created, expires } }: { invite: InviteView }) {
  return (
    <div class="buttons small">
      <span class="quiet">
        The invite from {sinceText(created)} can be used until {sinceText(expires)}.
      </span>
      <Action path={`revoke/${id}`} label={`Cancel the invite ${id}`}>
        Cancel the invite
      </Action>
    </div>
  );
}

function Consent({ onOpen, onDecline }: { onOpen: () => void; onDecline: () => void }) {
  return (
    <div class="outcome">
      <div role="alert">
        <p>
          <b>This opens a port on your home network.</b>
        </p>
        <p>
          Other devices there can then see that quantd runs here, and download its installer. Only a
          machine with your invite can join, and it sees the models that it helps with. The port
          stays open until you close it here or restart this computer.
        </p>
      </div>
      <div class="buttons">
        <Action path="lan" body={{ isOpen: true }} isMain onAnswer={onOpen}>
          Open the port
        </Action>
        <button type="button" onClick={onDecline}>
          Not now
        </button>
      </div>
    </div>
  );
}

function Invite({ invite }: { invite: InviteMade }) {
  // Not as an argument, which every user of that machine can read.
  const join = `echo ${invite.token} | quantd join -`;
  const installLines = invite.package ? listInstallLines(invite.package, join) : [];
  return (
    <div class="outcome">
      <p>
        <b>Paste one line into a terminal on the other machine.</b> It appears here when it has
        joined.
      </p>
      {installLines.map(({ systems, line }) => (
        <Copy key={systems} what={`On ${systems}`} line={line} isClipped />
      ))}
      <Copy what="If quantd is installed there" line={join} isClipped />
      {invite.needsInternet && (
        <Copy what="From another network" line={`${join} --internet`} isClipped />
      )}
      <p class="quiet small">
        The invite is for one machine. If this computer's firewall asks, allow quantd (Node) on
        private networks.
      </p>
    </div>
  );
}
