/** Lets a machine finish its current tasks before it leaves, without accepting new ones. */

import type { Request } from '../../proto/peer/peer-messages.ts';
import type { Method, Methods } from '../ports/index.ts';

export class Leaving {
  readonly #running = new Set<Promise<unknown>>();
  #leavers = 0;

  get isLeaving(): boolean {
    return this.#leavers > 0;
  }

  /** The same methods, which refuse tasks, layers and runs while the machine is leaving. */
  guard({ lease, stage, assign, ...others }: Methods): Methods {
    const { 'tune-layers': layers, 'tune-pass': pass } = others;
    return {
      ...others,
      lease: lease && this.#guard(lease),
      stage: stage && this.#guard(stage),
      assign: assign && this.#guard(assign),
      'tune-layers': layers && this.#guard(layers),
      // A backward pass, which has no factors, finishes a chunk. Refusing the next one frees the layers.
      'tune-pass': pass && this.#guard(pass, ({ factors }) => factors !== undefined),
    };
  }

  /** Calls `leave` when the coordinators have all results of the current tasks. */
  async afterTasks<Result>(leave: () => Promise<Result>): Promise<Result> {
    this.#leavers++;
    try {
      await Promise.allSettled(this.#running);
      return await leave();
    } finally {
      this.#leavers--;
    }
  }

  #guard<Asked extends Request>(
    method: Method<Asked>,
    isNewTask: (request: Asked) => boolean = () => true,
  ): Method<Asked> {
    const run: Method<Asked>['run'] = async (work) => {
      if (this.isLeaving && isNewTask(work.request))
        throw new Error('it leaves the cluster after its tasks');
      const running = Promise.resolve(method.run(work));
      this.#running.add(running);
      await running.finally(() => this.#running.delete(running));
    };
    return { ...method, run };
  }
}
