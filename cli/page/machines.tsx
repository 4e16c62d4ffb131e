/** Shows what each machine is doing, with buttons to pause it, turn off its cards, remove it, add another, and free their disks. */

import { useState } from 'preact/hooks';
import type { MachineLine, Overview } from '../../proto/reports/overview.ts';
import type { PauseView } from '../../proto/reports/upkeep.ts';
import { bytesText } from '../../proto/sizes.ts';
import { cardText, sinceText, stateLabel, whyText } from '../views/overview-view.ts';
import { AddMachine, type Lan } from './add-machine.tsx';
import { Action } from './shared/action.tsx';
import { FreeSpace } from './shared/free-space.tsx';

const LEAVING =
  'This machine will finish its tasks, leave the cluster, and delete what it stores for others. Rejoining needs a new invite.';

const OVERTIME_HOURS = 3;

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
      <FreeSpace />
    </section>
  );
}

interface MachineProps {
  readonly machine: MachineLine;
  readonly isSelf: boolean;
  readonly role: Overview['role'];
}

function Machine({ machine, isSelf, role }: MachineProps) {
  const { name, fingerprint, state, since } = machine;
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
      {machine.cards?.map((card) => (
        <p key={card.index} class="usage">
          <span>gpu {card.index}</span> {cardText(card)}
        </p>
      ))}
      <MachineActions machine={machine} isSelf={isSelf} role={role} />
    </li>
  );
}

function MachineActions({ machine, isSelf, role }: MachineProps) {
  const { name, fingerprint, state, mayApprove, isLeaving, isPaused } = machine;
  const isManaged = !isSelf && role === 'coordinator' && state !== 'asks';
  const mayPause = isSelf || (isManaged && state !== 'away' && state !== 'guest');
  const [verb, path] = isPaused ? ['Resume', 'resume'] : ['Pause', 'pause'];
  const body = isSelf ? {} : { machine: fingerprint };
  const [resumed, setResumed] = useState<PauseView>();
  const onAnswer = (answer: unknown): void =>
    setResumed(isPaused ? (answer as PauseView) : undefined);
  // It is true only while that pause lasts.
  const refusal =
    resumed?.pause !== undefined && machine.why.endsWith(resumed.pause) ? resumed : undefined;
  return (
    <>
      <div class="buttons small">
        {mayApprove && (
          <Action path={`approve/${fingerprint}`} isMain>
            {`Approve ${name} (${fingerprint})`}
          </Action>
        )}
        {mayPause && (
          <Action path={path} body={body} label={`${verb} ${name}`} onAnswer={onAnswer}>
            {verb}
          </Action>
        )}
        {isSelf && machine.cards && <CardSwitch cards={machine.cards} />}
        {refusal?.mayWorkOvertime && (
          <Action
            path="resume"
            body={{ ...body, seconds: 3600 * OVERTIME_HOURS }}
            onAnswer={onAnswer}
          >
            {`Work for ${OVERTIME_HOURS} hours anyway`}
          </Action>
        )}
        {isManaged && (
          <Action
            path={`revoke/${fingerprint}`}
            label={`Remove ${name}`}
            question={`${name} will no longer work for this machine, and open invites end. Rejoining needs a new invite.`}
          >
            Remove
          </Action>
        )}
        {isSelf && (role === 'member' || role === 'guest') && !isLeaving && (
          <Action path="leave" question={LEAVING}>
            Finish this task and leave
          </Action>
        )}
      </div>
      <div role="status">{refusal && <p class="caveat">{refusalText(refusal)}</p>}</div>
    </>
  );
}

function CardSwitch({ cards }: { cards: NonNullable<MachineLine['cards']> }) {
  const gpu = cards.every(({ isOff }) => isOff) ? 'on' : 'off';
  return (
    <Action path="gpu" body={{ gpu }}>
      {`Turn ${gpu} the graphics ${cards.length > 1 ? 'cards' : 'card'}`}
    </Action>
  );
}

function refusalText({ machine, pause, isRemote, mayWorkOvertime }: PauseView): string {
  const fact = `${machine} is still paused ${pause}.`;
  if (mayWorkOvertime) return fact;
  return isRemote
    ? `${fact} Its owner can change that, on ${machine} itself.`
    : `${fact} It resumes by itself when that is over.`;
}

function Space({ name, space }: { name: string; space: MachineLine['memory'] }) {
  const { offered, used, needed } = space;
  // The offered disk space does not limit what this machine's own runs have stored.
  const diskTaker = needed === undefined ? 'runs of other machines' : 'the run';
  const taker = name === 'disk' ? diskTaker : 'it';
  const parts = [
    used !== undefined && `quantd uses ${bytesText(used)}`,
    offered !== undefined && `${taker} may take ${bytesText(offered)}`,
    needed !== undefined && `the run needs at least ${bytesText(needed)}`,
  ].filter((text) => text !== false);
  if (parts.length === 0) return null;
  const isShort = (needed ?? 0) > (offered ?? Number.POSITIVE_INFINITY);
  return (
    <p class={isShort ? 'usage short' : 'usage'}>
      <span>{name}</span> {parts.join('; ')}
    </p>
  );
}
