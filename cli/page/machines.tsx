/** Shows what each machine is doing, with buttons to add a machine or leave the cluster. */

import { useRef, useState } from 'preact/hooks';
import type { InviteMade } from '../../proto/reports/cluster.ts';
import type { MachineLine, Overview } from '../../proto/reports/overview.ts';
import { listInstallLines } from '../views/install-lines.ts';
import { sinceText, spaceText, stateLabel, whyText } from '../views/overview-view.ts';
import { Action } from './action.tsx';

const LEAVING =
  'This machine will finish its tasks, leave the cluster, and delete what it stores for others. Rejoining needs a new invite.';

export function Machines({ overview }: { overview: Overview }) {
  const { machines, fingerprint, role } = overview;
  return (
    <section aria-labelledby="machines">
      <h2 id="machines">Machines</h2>
      <ul class="rows">
        {machines.map((machine) => {
          const isSelf = machine.fingerprint === fingerprint;
          return <Machine key={machine.fingerprint} {...{ machine, isSelf, role }} />;
        })}
      </ul>
      <NextMachine overview={overview} />
    </section>
  );
}

interface MachineProps {
  readonly machine: MachineLine;
  readonly isSelf: boolean;
  readonly role: Overview['role'];
}

function Machine({ machine, isSelf, role }: MachineProps) {
  const { name, fingerprint, state, since, mayApprove, isLeaving } = machine;
  return (
    <li aria-label={name}>
      <div class="head">
        <h3>
          {name} <span>{isSelf ? 'this machine' : fingerprint}</span>
        </h3>
        <p class="quiet">
          <span class={`state ${state}`}>{stateLabel(state)}</span> since {sinceText(since)}
        </p>
      </div>
      <p class="why">{whyText(machine)}</p>
      <Space name="memory" space={machine.memory} />
      <Space name="disk" space={machine.disk} />
      {mayApprove && (
        <Action path={`approve/${fingerprint}`} isMain>
          {`Approve ${name} (${fingerprint})`}
        </Action>
      )}
      {isSelf && (role === 'member' || role === 'guest') && !isLeaving && (
        <Action path="leave" question={LEAVING}>
          Finish this task and leave
        </Action>
      )}
    </li>
  );
}

function Space({ name, space }: { name: string; space: MachineLine['memory'] }) {
  const { offered = Number.POSITIVE_INFINITY, needed = 0 } = space;
  if (spaceText(space) === '') return null;
  return (
    <p class={needed > offered ? 'usage short' : 'usage'}>
      <span>{name}</span> {spaceText(space)}
    </p>
  );
}

function NextMachine({ overview: { mayInvite, invites, role, from } }: { overview: Overview }) {
  const [made, setMade] = useState<InviteMade>();
  // It disappears when it is used, revoked or expired.
  const invite = made && invites.includes(made.id) ? made : undefined;
  if (role === 'guest') return null;
  if (role === 'member') {
    return (
      <p class="next quiet">
        To add a machine, on {from ?? 'the coordinator'}: <code>quantd invite</code>
      </p>
    );
  }
  if (!mayInvite) {
    return (
      <p class="next quiet">
        Other machines cannot connect. To let them in: <code>quantd up --lan</code>
      </p>
    );
  }
  // Not as an argument, which every user of that machine can read.
  const join = `echo ${invite?.token} | quantd join -`;
  return (
    <div class="next">
      <Action path="invite" onAnswer={(answer) => setMade(answer as InviteMade)}>
        Add a machine
      </Action>
      {invite && (
        <div key={invite.id}>
          <Copy what="Type this on the next machine" line={join} />
          {invite.needsInternet && <Copy what="On another network" line={`${join} --internet`} />}
          {invite.package &&
            listInstallLines(invite.package, join).map(({ systems, line }) => (
              <Copy key={systems} what={`If quantd is not installed, on ${systems}`} line={line} />
            ))}
          <p class="quiet">The invite is for one machine, until {sinceText(invite.expires)}.</p>
        </div>
      )}
    </div>
  );
}

function Copy({ what, line }: { what: string; line: string }) {
  const [told, setTold] = useState('');
  const field = useRef<HTMLInputElement>(null);
  const copy = (): void => {
    navigator.clipboard.writeText(line).then(
      () => setTold('Copied.'),
      () => {
        field.current?.select();
        setTold('The browser does not allow it: press Ctrl-C.');
      },
    );
  };
  return (
    <div class="copy">
      <label>
        {what}
        <input ref={field} readOnly value={line} />
      </label>
      <button type="button" aria-label={`Copy: ${what}`} onClick={copy}>
        Copy
      </button>
      <p class="quiet" role="status">
        {told}
      </p>
    </div>
  );
}
