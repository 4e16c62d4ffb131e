/**
 * Logs what happens on control links.
 *
 *   members that connect and disconnect, runs that start and end, messages ──▶ LinkLog ──▶ Log (index.ts)
 *
 * Single messages are logged only with QUANTD_LOG=peers: kind, peer, size and numbers,
 * never the bytes, which may contain a network key.
 */

import type { PeerId, PeerMessage, Request } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, Log } from '../../ports/index.ts';

/** Numbers of a list that are logged: enough to follow a task, few enough for a line. */
const NUMBERS_MAX = 8;

export type Way = 'in' | 'out';

export class LinkLog {
  readonly #log: Log | undefined;
  readonly #names = new Map<PeerId, string>();

  constructor(log: Log | undefined) {
    this.#log = log;
  }

  came({ peer, role, hello }: ConnectedPeer): void {
    const { name, version, isa, threads } = hello;
    this.#names.set(peer, name);
    const what = `${role}, quantd ${version}, ${isa}, ${threads} threads`;
    this.#log?.write('info', `${name} is connected (${what})`, { peer: name });
  }

  went(peer: PeerId): void {
    const name = this.#nameOf(peer);
    this.#log?.write('info', `${name} is disconnected`, { peer: name });
    this.#names.delete(peer);
  }

  passed(way: Way, peer: PeerId, message: PeerMessage, bytes: number): void {
    if (this.#log === undefined) return;
    const name = message.kind === 'hello' && way === 'in' ? message.name : this.#nameOf(peer);
    const request = message.kind === 'call' ? message.request : undefined;
    const run = request && 'run' in request ? request.run : undefined;
    if (request?.kind === 'run') {
      const begins = way === 'in' ? `works for a run of ${name}` : `shares a run with ${name}`;
      const text = request.isSealed === undefined ? begins : `the run with ${name} is over`;
      this.#log.write('info', text, { run, peer: name });
    }
    if (!this.#log.hasMessages) return;
    const inner = message.kind === 'reply' ? message.result : request;
    const kind = inner === undefined ? message.kind : `${message.kind} ${inner.kind}`;
    const what = way === 'in' ? `got ${kind} from` : `sent ${kind} to`;
    const numbers = numbersOf({ ...message, ...inner, task: listTasks(request) });
    const text = [`${what} ${name}: ${bytes} bytes`, ...numbers].join(' ');
    this.#log.write('debug', text, { run, peer: name, bytes });
  }

  #nameOf(peer: PeerId): string {
    return this.#names.get(peer) ?? peer;
  }
}

function listTasks(request: Request | undefined): number[] {
  return request?.kind === 'lease' ? request.tasks.map(({ task }) => task) : [];
}

/** The numbers of a message, as `task=12`; no text and no bytes. */
function numbersOf(message: object): string[] {
  return (Object.entries(message) as [string, unknown][]).flatMap(([key, value]) => {
    if (typeof value === 'number') return `${key}=${value}`;
    const isList = Array.isArray(value) && value.length > 0;
    if (!isList || !value.every((each) => typeof each === 'number')) return [];
    const more = value.length > NUMBERS_MAX ? '…' : '';
    return `${key}=${value.slice(0, NUMBERS_MAX).join(',')}${more}`;
  });
}
