/** Faults of a repository that SOURCE names: QD-25xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';
import { digestMismatch } from '../../../proto/source-changed.ts';

export const hubFaults = {
  badName: {
    code: 'QD-2501',
    exit: exitCodes.usage,
    what: 'this is neither an existing path nor the name of a repository',
    remedies: [step('write org/name or org/name@revision; for a directory, a path that exists')],
  },
  repositoryMissing: {
    code: 'QD-2502',
    exit: exitCodes.input,
    what: 'the repository does not exist, or is private',
    remedies: [
      inTerminal('check the spelling (did you mean a path?); for a private one, set HF_TOKEN'),
      step('check the spelling; a private repository needs a token'),
      remedies.token,
    ],
  },
  revisionMissing: {
    code: 'QD-2503',
    exit: exitCodes.input,
    what: 'the repository has no such revision',
    remedies: [step('specify a branch, a tag or a commit: org/name@main')],
  },
  tokenWanted: {
    code: 'QD-2504',
    areas: ['hub'],
    exit: exitCodes.input,
    what: 'the repository is gated, and no token was given',
    remedies: [
      inTerminal('accept its licence on its page, then set HF_TOKEN, or use --hub-token-file FILE'),
      remedies.token,
    ],
  },
  licenceNotAccepted: {
    code: 'QD-2505',
    exit: exitCodes.input,
    what: 'the repository is gated, and this account has no access yet',
    remedies: [step('accept its licence on its page'), remedies.retry],
  },
  tokenRefused: {
    code: 'QD-2506',
    areas: ['hub'],
    exit: exitCodes.input,
    what: 'the hub rejects the token',
    remedies: [
      inTerminal(
        'create a token with read access (write access to publish) in your account settings; public repositories need none: unset HF_TOKEN',
      ),
      step('this token is not valid; create one with read access in your account settings'),
      remedies.token,
    ],
  },
  forbidden: {
    code: 'QD-2524',
    exit: exitCodes.input,
    what: 'the hub, or a proxy in front of it, denies access to this repository',
    remedies: [
      inTerminal(
        'ask its administrator, or choose another with --hub-url; a token may help: set HF_TOKEN',
      ),
      step('ask its administrator; a token may help'),
      remedies.token,
    ],
  },
  disabled: {
    code: 'QD-2528',
    exit: exitCodes.input,
    what: 'the hub has disabled this repository',
    remedies: [step('its page says why; a copy under another name may work')],
  },
  allowanceUsed: {
    code: 'QD-2529',
    exit: exitCodes.network,
    what: 'the download quota of this account is used up',
    remedies: [
      inTerminal(
        'wait until it is renewed, or see the billing page of the hub; the same command continues',
      ),
      step('wait until it is renewed, or see the billing page of the hub'),
      remedies.retry,
    ],
  },
  storageFull: {
    code: 'QD-2535',
    exit: exitCodes.input,
    what: 'the account has no storage left on the hub',
    remedies: [
      inTerminal(
        'delete other repositories, publish to a public repository, or see the billing page of the hub; the same command continues',
      ),
      step('delete other repositories, or see the billing page of the hub'),
      remedies.retry,
    ],
  },
  uploadExpired: {
    code: 'QD-2536',
    exit: exitCodes.network,
    what: 'the upload of a file takes longer than the hub allows',
    remedies: [
      inTerminal(
        'use a faster connection, or make smaller files: quantd release --split-max-size 5G',
      ),
      step('use a faster connection'),
      remedies.retry,
    ],
  },
  branchMoved: {
    code: 'QD-2537',
    exit: exitCodes.mismatch,
    what: 'somebody else has committed to the repository during the upload',
    remedies: [
      inTerminal(
        'look at that commit, then run the same command again: the large files are not sent twice',
      ),
      step('look at that commit'),
      remedies.retry,
    ],
  },
  commitUnknown: {
    code: 'QD-2530',
    exit: exitCodes.network,
    what: 'the hub did not confirm the commit',
    remedies: [
      inTerminal('run the same command again: it sends only what the repository lacks'),
      remedies.retry,
    ],
  },
  unreachable: handledFaults.hubUnreachable,
  busy: {
    code: 'QD-2508',
    areas: ['hub'],
    exit: exitCodes.network,
    what: 'the hub is busy, or is rate-limiting requests',
    remedies: [
      inTerminal('wait a while; the same command continues where this one stopped'),
      step('wait a while'),
      remedies.retry,
    ],
  },
  unexpectedReply: {
    code: 'QD-2509',
    exit: exitCodes.network,
    what: 'the hub sent an unexpected answer',
    remedies: [
      inTerminal('check --hub-url; if it is right, try the same command again later'),
      remedies.connection,
      remedies.retry,
    ],
  },
  wrongRange: {
    code: 'QD-2510',
    exit: exitCodes.network,
    what: 'the hub sent a different byte range than requested',
    remedies: [
      inTerminal('a proxy or mirror may be at fault: try --hub-url; valid downloads are kept'),
      remedies.connection,
      remedies.retry,
    ],
  },
  wrongLength: {
    code: 'QD-2511',
    exit: exitCodes.network,
    what: 'the hub sent more or fewer bytes than announced',
    remedies: [
      inTerminal('a proxy or mirror may be at fault: try --hub-url; valid downloads are kept'),
      remedies.connection,
      remedies.retry,
    ],
  },
  changed: {
    code: 'QD-2512',
    exit: exitCodes.network,
    what: 'the hub sent a different version of the file than requested',
    remedies: [
      inTerminal('a mirror may lag behind: try --hub-url; valid downloads are kept'),
      remedies.connection,
      remedies.retry,
    ],
  },
  encoded: {
    code: 'QD-2513',
    exit: exitCodes.network,
    what: 'the hub sent compressed data, which was not requested',
    remedies: [
      inTerminal('a proxy or mirror may be at fault: try --hub-url; valid downloads are kept'),
      remedies.connection,
      remedies.retry,
    ],
  },
  digestMismatch,
  fileMissing: {
    code: 'QD-2515',
    exit: exitCodes.input,
    what: 'the repository has no such file',
    remedies: [step('check its file list for the exact name')],
  },
  badListing: {
    code: 'QD-2516',
    exit: exitCodes.input,
    what: 'the hub sent an invalid list of files',
    remedies: [inTerminal('check --hub-url'), remedies.connection, remedies.retry],
  },
  badUrl: {
    code: 'QD-2517',
    exit: exitCodes.usage,
    what: 'the address of the hub cannot be used',
    remedies: [step('use the URL of a hub: https://huggingface.co')],
  },
  badToken: {
    code: 'QD-2518',
    exit: exitCodes.usage,
    what: 'this is not a token',
    remedies: [
      inTerminal('a token is one line of letters and digits: HF_TOKEN=hf_…'),
      remedies.token,
    ],
  },
  noSpace: {
    code: 'QD-2519',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'the disk is full: the data directory has no space for the download',
    remedies: [
      inTerminal(
        'free some space, or choose another directory with --data; finished downloads are kept',
      ),
      remedies.freeSpace,
      remedies.clean,
      remedies.retry,
    ],
  },
  storeFailed: {
    code: 'QD-2520',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'downloaded files cannot be written to the data directory',
    remedies: [
      inTerminal('check its permissions and its disk; the same command continues'),
      step('check the permissions and the disk of that folder'),
      remedies.retry,
    ],
  },
  otherBytes: {
    code: 'QD-2523',
    exit: exitCodes.mismatch,
    what: 'an output on another machine does not match its checksums',
    remedies: [
      inTerminal(
        'the disk or memory of that machine is failing; rebuild the output with quantd release --overwrite',
      ),
      step('test the disk and the memory of that machine'),
    ],
  },
  badProxy: {
    code: 'QD-2525',
    exit: exitCodes.usage,
    what: 'the proxy set in the environment cannot be used',
    remedies: [
      inTerminal('write it as HTTPS_PROXY=http://HOST:PORT, or add the hub to NO_PROXY'),
      step('correct the proxy settings of this computer, and start quantd again'),
    ],
  },
  offline: handledFaults.hubOffline,
  cacheDiffers: {
    code: 'QD-2527',
    exit: exitCodes.mismatch,
    what: "a file in the hub's cache on this machine does not match the repository",
    remedies: [
      inTerminal('run the same command again: it will use a fresh download of the file'),
      remedies.retry,
    ],
  },
  inUse: {
    code: 'QD-2521',
    exit: exitCodes.environment,
    what: 'another run of this daemon is reading the same repository',
    remedies: [
      inTerminal('wait for it to finish: quantd status'),
      step('wait a while'),
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;
