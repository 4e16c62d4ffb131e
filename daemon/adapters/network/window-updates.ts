/**
 * Makes yamux reopen the window of a stream only after a good part of it is used.
 *
 * The library answers every data frame, even a heartbeat, with a window update. That doubles the messages that
 * both machines encrypt, send and wake up for.
 */

import type { MessageStream, StreamMuxer, StreamMuxerFactory } from '@libp2p/interface';

/** The parts of @libp2p/yamux that it does not export. window-updates.test.ts fails if they change. */
interface Yamux extends StreamMuxer {
  _newStream(...wanted: unknown[]): {
    readonly recvWindow: number;
    readonly recvWindowCapacity: number;
    sendWindowUpdate(): void;
  };
}

// The sender always has the rest of the window.
const USED_SHARE = 1 / 4;

export function batchWindowUpdates<Factory extends StreamMuxerFactory>(factory: Factory): Factory {
  const create = factory.createStreamMuxer.bind(factory);
  const createStreamMuxer = (connection: MessageStream): StreamMuxer => {
    const muxer = create(connection) as Yamux;
    const newStream = muxer._newStream.bind(muxer);
    muxer._newStream = (...wanted) => {
      const stream = newStream(...wanted);
      const update = stream.sendWindowUpdate.bind(stream);
      // The first update also opens or accepts the stream.
      let isFirst = true;
      stream.sendWindowUpdate = () => {
        if (isFirst || stream.recvWindowCapacity <= (1 - USED_SHARE) * stream.recvWindow) update();
        isFirst = false;
      };
      return stream;
    };
    return muxer;
  };
  return Object.assign(factory, { createStreamMuxer });
}
