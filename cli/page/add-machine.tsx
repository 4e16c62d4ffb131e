/** Invites another machine. If the daemon has no port for it yet, the user is asked first. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { PageSetup } from '../../proto/page/answers.ts';
import type { InviteMade } from '../../proto/reports/cluster.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { listInstallLines } from '../views/install-lines.ts';
import { sinceText } from '../views/overview-view.ts';
import { Action } from './action.tsx';
import { Copy } from './copy.tsx';
import { Fault } from './fault.tsx';
import { Icon, Spinner } from './icon.tsx';
import { post } from './requests.tsx';
import type { Failure } from './wording.ts';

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
  hint: 'to see why, run in a terminal: quantd dashboard --lan',
};

export function AddMachine({ overview, lan }: { overview: Overview; lan: Lan }) {
  const { mayInvite, invites, role, from } = overview;
  const [step, setStep] = useState<'closed' | 'asking' | 'opening'>('closed');
  const [answer, setAnswer] = useState<{ value?: InviteMade; fault?: Failure }>();
  const button = useRef<HTMLButtonElement>(null);
  const invite = async (): Promise<void> => setAnswer(await post<InviteMade>('invite'));
  const moveTo = (next: typeof step): void => {
    setStep(next);
    button.current?.focus();
  };
  useEffect(() => {
    if (step !== 'opening' || !mayInvite) return;
    setStep('closed');
    void invite();
  }, [step, mayInvite]);
  if (role === 'guest' || lan.state === undefined) return null;
  if (role === 'member')
    return (
      <p class="next quiet">To add a machine, open the dashboard on {from ?? 'the coordinator'}.</p>
    );
  if (!mayInvite && lan.state === 'fixed') {
    return (
      <p class="next quiet">
        This daemon was started without a port for other machines. To let them in, stop it and run{' '}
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
          onClick={() => lan.isSwitching || (mayInvite ? void invite() : setStep('asking'))}
        >
          <Icon name="plus" />
          Add a machine
        </button>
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
      </div>
      {step === 'asking' && <Consent onOpen={onOpen} onDecline={() => moveTo('closed')} />}
      {fault && <Fault fault={fault} />}
      {/* It disappears when it is used, revoked or expired. */}
      {answer?.value && invites.includes(answer.value.id) && <Invite invite={answer.value} />}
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
        The invite is for one machine, until {sinceText(invite.expires)}. If this computer's
        firewall asks, allow quantd (Node) on private networks.
      </p>
    </div>
  );
}
