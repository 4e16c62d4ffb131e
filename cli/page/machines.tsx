/** Shows what each machine is doing, with buttons to add a machine or leave the cluster. */

import type { MachineLine, Overview } from '../../proto/reports/overview.ts';
import { sinceText, spaceText, stateLabel, whyText } from '../views/overview-view.ts';
import { Action } from './action.tsx';
import { AddMachine, type Lan } from './add-machine.tsx';

const LEAVING =
  'This machine will finish its tasks, leave the cluster, and delete what it stores for others. Rejoining needs a new invite.';

export function Machines({ overview, lan }: { overview: Overview; lan: Lan }) {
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
      <AddMachine overview={overview} lan={lan} />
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
