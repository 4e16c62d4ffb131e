import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  anyBlob,
  anyDigest,
  anyLease,
  anyMessage,
} from '../../cluster-tests/support/arbitrary-messages.ts';
import { sampleCount } from '../../cluster-tests/support/soak.ts';
import { joinBytes } from '../encoding/bytes.ts';
import { FaultError } from '../fault.ts';
import {
  decodeBlockReply,
  decodeBlockRequest,
  decodePeerMessage,
  encodeBlockReply,
  encodeBlockRequest,
  encodePeerMessage,
  FRAME_BYTES_MAX,
} from './peer-codec.ts';
import type { BlobName } from './peer-messages.ts';
import { FRAGMENT_BYTES, type Lease, type LeasedTask, type PeerMessage } from './peer-messages.ts';

/** Decodes, and tells whether it was refused in the way it must be. */
function refused(decode: () => unknown): boolean {
  try {
    decode();
    return false;
  } catch (error) {
    expect(error).toBeInstanceOf(FaultError);
    return true;
  }
}

const frameOf = (...parts: number[][]): Uint8Array => Uint8Array.from(parts.flat());
/** A field of the wire type with a length, in front of its bytes. */
function field(number: number, body: Uint8Array | number[]): number[] {
  const length = [];
  for (let rest = body.length; ; rest >>>= 7) {
    length.push(rest > 127 ? (rest & 127) | 128 : rest);
    if (rest <= 127) break;
  }
  const tag = number < 16 ? [(number << 3) | 2] : [((number << 3) & 127) | 130, number >> 4];
  return [...tag, ...length, ...body];
}

const encodeCall = (request: Lease): Uint8Array => encodePeerMessage({ kind: 'call', request });
const request = (number: number, body: number[]): number[] =>
  field(2, field(2, field(number, body)));
const result = (number: number, body: number[]): number[] =>
  field(3, field(2, field(number, body)));

describe('encoding and decoding', () => {
  test('round-trips every message', async () => {
    await fc.assert(
      fc.property(anyMessage, (message) => {
        expect(decodePeerMessage(encodePeerMessage(message))).toEqual(message);
      }),
      { numRuns: sampleCount(500, 125) },
    );
  });

  test('round-trips every block request and both kinds of reply', async () => {
    await fc.assert(
      fc.property(anyBlob, fc.option(anyDigest), fc.maxSafeNat(), (blob, reported, place) => {
        const bytes = Math.min(FRAGMENT_BYTES, blob.bytes);
        const isDigestKnown = reported === null;
        const digest = reported ?? undefined;
        const request = { blob, offset: place % (blob.bytes - bytes + 1), bytes, isDigestKnown };
        expect(decodeBlockRequest(encodeBlockRequest(request))).toEqual(request);
        const reply = { digest, bytes };
        expect(decodeBlockReply(encodeBlockReply(reply))).toEqual(reply);
      }),
    );
    expect(decodeBlockReply(encodeBlockReply({ bytes: 0 }))).toEqual({ bytes: 0 });
  });

  test('truncates an overlong refusal text instead of rejecting the frame', () => {
    const refusal = `${'x'.repeat(5000)}\ud800`;
    const back = decodePeerMessage(
      encodePeerMessage({ kind: 'reply', id: 1, isPart: false, refusal }),
    );
    expect(back).toMatchObject({ refusal: `${'x'.repeat(2047)}…` });
  });
});

describe('decoding gives a message or a fault', () => {
  test('for arbitrary bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), (frame) => {
        refused(() => decodePeerMessage(frame));
        refused(() => decodeBlockRequest(frame));
        refused(() => decodeBlockReply(frame));
      }),
      { numRuns: sampleCount(2000, 500) },
    );
  });

  test('for a message with changed, inserted or truncated bytes', async () => {
    const edits = fc.array(
      fc.record({ at: fc.nat(), drop: fc.nat(3), put: fc.uint8Array({ maxLength: 3 }) }),
      { minLength: 1, maxLength: 4 },
    );
    await fc.assert(
      fc.property(anyMessage, edits, (message, changes) => {
        const frame = [...encodePeerMessage(message)];
        for (const { at, drop, put } of changes) {
          frame.splice(at % (frame.length + 1), drop, ...put);
        }
        let understood: PeerMessage;
        try {
          understood = decodePeerMessage(Uint8Array.from(frame));
        } catch (error) {
          expect(error).toBeInstanceOf(FaultError);
          return;
        }
        // What got through is a message like any other.
        expect(decodePeerMessage(encodePeerMessage(understood))).toEqual(understood);
      }),
      { numRuns: sampleCount(2000, 500) },
    );
  });

  test('for every prefix of a lease', async () => {
    const [lease] = await fc.sample(anyLease, { numRuns: 1, seed: 7 });
    if (lease === undefined) throw new Error('fast-check gave no lease');
    const frame = encodeCall(lease);
    for (let length = 0; length < frame.length; length++) {
      refused(() => decodePeerMessage(frame.subarray(0, length)));
    }
    expect(refused(() => decodePeerMessage(frame.subarray(0, 10)))).toBe(true);
  });
});

/** An `assemble` of a file of 100 bytes. */
function assembleFields(file: string, headerBytes = 10): number[] {
  const digest = new Array<number>(32).fill(1);
  return [
    ...field(1, digest.slice(0, 16)),
    ...field(2, [...field(1, digest.slice(0, 16)), ...field(2, [...Buffer.from(file)])]),
    ...field(6, digest),
    ...[56, 100, 64, (headerBytes & 127) | (headerBytes > 127 ? 128 : 0)],
    ...(headerBytes > 127 ? [headerBytes >> 7] : []),
    ...field(10, digest),
  ];
}

describe('rejection of hostile frames', () => {
  test('accepts the undamaged assembly request (control case)', () => {
    const frame = frameOf(request(4, assembleFields('a.gguf')));
    expect(decodePeerMessage(frame)).toMatchObject({ request: { output: { file: 'a.gguf' } } });
  });

  const run = field(1, new Array<number>(16).fill(7));
  const cases: Record<string, Uint8Array> = {
    'nothing at all': frameOf(),
    'an unknown message': frameOf(field(30, [])),
    'an assembly of no output': frameOf(request(4, run)),
    'an output outside its folder': frameOf(request(4, assembleFields('../x'))),
    'an output in a folder': frameOf(request(4, assembleFields('a/b.gguf'))),
    'an output that would be hidden': frameOf(request(4, assembleFields('.part'))),
    'an empty call': frameOf(field(2, [8, 1])),
    'a call for unknown work': frameOf(request(30, [])),
    'a run id of 15 bytes': frameOf(request(1, field(1, new Array<number>(15).fill(1)))),
    'a run id of 17 bytes': frameOf(request(1, field(1, new Array<number>(17).fill(1)))),
    'a run id that is missing': frameOf(request(1, [])),
    'a run id that is a number': frameOf(request(1, [8, 5])),
    'an empty hello': frameOf(field(1, [])),
    'a length past the end': Uint8Array.from([18, 100, 1, 2]),
    'a length of 2^32': Uint8Array.from([18, 0x80, 0x80, 0x80, 0x80, 0x10]),
    'a varint of 11 bytes': frameOf(field(4, [8, ...new Array<number>(10).fill(0xff), 1])),
    'an end without a group': Uint8Array.from([(2 << 3) | 4]),
    'a group that never ends': Uint8Array.from([(20 << 3) | 3]),
    'a bomb of groups': new Uint8Array(FRAME_BYTES_MAX).fill((9 << 3) | 3),
    'a wire type that does not exist': Uint8Array.from([(2 << 3) | 7, 0, 0]),
    'field number 0': Uint8Array.from([2, 0]),
    'more than a frame': new Uint8Array(FRAME_BYTES_MAX + 1),
    'more numbers than a list may have': frameOf(result(3, field(3, [...new Array(100).keys()]))),
    'too many records': frameOf(field(8, new Array(2000).fill(field(1, [])).flat())),
    'an empty record': frameOf(field(8, field(1, []))),
    'a network key of 31 bytes': frameOf(field(9, field(2, new Uint8Array(31)))),
  };
  for (const [what, frame] of Object.entries(cases)) {
    test(what, () => {
      expect(refused(() => decodePeerMessage(frame))).toBe(true);
    });
  }

  const task: LeasedTask = {
    task: 1,
    tensor: 'blk.0.attn_q.weight',
    element: 'BF16',
    shape: [256, 4],
    rowStart: 0,
    rows: 4,
    pieces: [
      {
        file: 'model.safetensors',
        fileDigest: '1'.repeat(64),
        offset: 8,
        bytes: FRAGMENT_BYTES + 1,
        fragments: [new Uint8Array(32), new Uint8Array(32)],
      },
    ],
    extents: [{ unit: '2'.repeat(64), type: 'Q4_K', bytes: 144 }],
  };
  const lease: Lease = {
    kind: 'lease',
    run: '0'.repeat(32),
    sources: ['12D3KooW'.padEnd(52, 'x')],
    assemblers: [],
    tasks: [task],
  };
  const withTask = (changes: Partial<LeasedTask>): Lease => ({
    ...lease,
    tasks: [{ ...task, ...changes }],
  });
  const [piece] = task.pieces;
  const [leased] = task.extents;
  if (piece === undefined || leased === undefined) throw new Error('the lease has its parts');
  const leases: Record<string, Lease> = {
    'a digest of 31 bytes': withTask({ pieces: [{ ...piece, fileDigest: '1'.repeat(62) }] }),
    'a piece of no bytes': withTask({ pieces: [{ ...piece, bytes: 0, fragments: [] }] }),
    'a piece of a terabyte': withTask({ pieces: [{ ...piece, bytes: 2 ** 40 }] }),
    'a number above 2^53': withTask({ rowStart: 2 ** 60 }),
    'five dimensions': withTask({ shape: [1, 1, 1, 1, 1] }),
    'a dimension of 0': withTask({ shape: [256, 0] }),
    'no rows': withTask({ rows: 0 }),
    'no name': withTask({ tensor: '' }),
    'a name that moves the cursor': withTask({ tensor: 'blk\u001b[2J' }),
    'an overlong name': withTask({ tensor: 'x'.repeat(2000) }),
    'an invalid peer id': { ...lease, sources: ['../../etc/passwd'] },
    'too many sources': { ...lease, sources: new Array(65).fill(lease.sources[0]) },
    'an invalid assembler id': { ...lease, assemblers: ['/dns4/evil'] },
    'too many tasks': { ...lease, tasks: new Array(9).fill(task) },
    'too many runs': withTask({ extents: new Array(65).fill(leased) }),
    'importance of 5 bytes': withTask({ importance: new Uint8Array(5) }),
  };
  for (const [what, message] of Object.entries(leases)) {
    test(`rejects a lease with ${what}`, () => {
      expect(refused(() => decodePeerMessage(encodeCall(message)))).toBe(true);
    });
  }
  test('accepts the undamaged lease (control case)', () => {
    expect(decodePeerMessage(encodeCall(lease))).toEqual({ kind: 'call', request: lease });
  });

  test('rejects a block outside its blob', () => {
    const blob: BlobName = {
      kind: 'extent',
      run: '0'.repeat(32),
      unit: '2'.repeat(64),
      bytes: 100,
    };
    const request = (offset: number, bytes: number): boolean =>
      refused(() =>
        decodeBlockRequest(encodeBlockRequest({ blob, offset, bytes, isDigestKnown: true })),
      );
    expect(request(0, 100)).toBe(false);
    expect(request(1, 100)).toBe(true);
    expect(request(100, 1)).toBe(true);
    expect(request(0, 0)).toBe(true);
    expect(request(0, 101)).toBe(true);
  });

  test('rejects a frame full of unknown fields', () => {
    const bomb = frameOf(field(30, new Array<number[]>(20_000).fill(field(15, [])).flat()));
    expect(refused(() => decodePeerMessage(bomb))).toBe(true);
    const inside = frameOf(field(2, new Array<number[]>(20_000).fill(field(15, [])).flat()));
    expect(() => decodePeerMessage(inside)).toThrow('more than 4096 fields');
  });

  // Goal: no frame is worth much more memory than itself. Method: the densest lists that a frame
  // can hold, each entry two bytes long; the decoder must give up early in them.
  const inTask: typeof request = (message, fields) => request(message, field(2, fields));
  const lists: Record<string, [within: typeof request, message: number, list: number]> = {
    tasks: [request, 2, 2],
    pieces: [inTask, 2, 8],
    sources: [request, 2, 9],
    runs: [inTask, 2, 10],
    made: [result, 2, 3],
    records: [field, 8, 1],
  };
  for (const [what, [within, message, list]] of Object.entries(lists)) {
    test(`rejects a frame full of empty ${what}`, () => {
      const empty = new Array<number[]>(32_000).fill(field(list, [])).flat();
      const bomb = frameOf(within(message, empty));
      expect(bomb.length).toBeLessThan(FRAME_BYTES_MAX);
      expect(() => decodePeerMessage(bomb)).toThrow(/entries|bytes, but|it is empty|is missing/);
    });
  }
});

test('joinBytes concatenates in order', () => {
  expect(joinBytes([Uint8Array.of(1), Uint8Array.of(), Uint8Array.of(2, 3)])).toEqual(
    Uint8Array.of(1, 2, 3),
  );
});
