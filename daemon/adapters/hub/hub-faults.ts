/** Faults of a repository that SOURCE names: QD-25xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { digestMismatch } from '../../../proto/source-changed.ts';

export const hubFaults = {
  badName: {
    code: 'QD-2501',
    exit: exitCodes.usage,
    what: 'this is neither an existing path nor the name of a repository',
    hint: 'write org/name or org/name@revision; for a directory, a path that exists',
  },
  repositoryMissing: {
    code: 'QD-2502',
    exit: exitCodes.input,
    what: 'the repository does not exist, or is private',
    hint: 'check the spelling (did you mean a path?); for a private one, set HF_TOKEN',
  },
  revisionMissing: {
    code: 'QD-2503',
    exit: exitCodes.input,
    what: 'the repository has no such revision',
    hint: 'specify a branch, a tag or a commit: org/name@main',
  },
  tokenWanted: {
    code: 'QD-2504',
    areas: ['hub'],
    exit: exitCodes.input,
    what: 'the repository is gated, and no token was given',
    hint: 'accept its licence on its page, then set HF_TOKEN, or use --hub-token-file FILE',
  },
  licenceNotAccepted: {
    code: 'QD-2505',
    exit: exitCodes.input,
    what: 'the repository is gated, and this account has no access yet',
    hint: 'accept its licence on its page, then run the same command again',
  },
  tokenRefused: {
    code: 'QD-2506',
    areas: ['hub'],
    exit: exitCodes.input,
    what: 'the hub rejects the token',
    hint: 'create a token with read access (write access to publish) in your account settings; public repositories need none: unset HF_TOKEN',
  },
  forbidden: {
    code: 'QD-2524',
    exit: exitCodes.input,
    what: 'the hub, or a proxy in front of it, denies access to this repository',
    hint: 'ask its administrator, or choose another with --hub-url; a token may help: set HF_TOKEN',
  },
  disabled: {
    code: 'QD-2528',
    exit: exitCodes.input,
    what: 'the hub has disabled this repository',
    hint: 'its page says why; a copy under another name may work',
  },
  allowanceUsed: {
    code: 'QD-2529',
    exit: exitCodes.network,
    what: 'the download quota of this account is used up',
    hint: 'wait until it is renewed, or see the billing page of the hub; the same command continues',
  },
  storageFull: {
    code: 'QD-2535',
    exit: exitCodes.input,
    what: 'the account has no storage left on the hub',
    hint: 'delete other repositories, publish without --private, or see the billing page of the hub; the same command continues',
  },
  uploadExpired: {
    code: 'QD-2536',
    exit: exitCodes.network,
    what: 'the upload of a file takes longer than the hub allows',
    hint: 'use a faster connection, or make smaller files: quantd release --split-max-size 5G',
  },
  commitUnknown: {
    code: 'QD-2530',
    exit: exitCodes.network,
    what: 'the hub did not confirm the commit',
    hint: 'run the same command again: it sends only what the repository lacks',
  },
  unreachable: handledFaults.hubUnreachable,
  busy: {
    code: 'QD-2508',
    areas: ['hub'],
    exit: exitCodes.network,
    what: 'the hub is busy, or is rate-limiting requests',
    hint: 'wait a while; the same command continues where this one stopped',
  },
  unexpectedReply: {
    code: 'QD-2509',
    exit: exitCodes.network,
    what: 'the hub sent an unexpected answer',
    hint: 'check --hub-url; if it is right, try the same command again later',
  },
  wrongRange: {
    code: 'QD-2510',
    exit: exitCodes.network,
    what: 'the hub sent a different byte range than requested',
    hint: 'a proxy or mirror may be at fault: try --hub-url; valid downloads are kept',
  },
  wrongLength: {
    code: 'QD-2511',
    exit: exitCodes.network,
    what: 'the hub sent more or fewer bytes than announced',
    hint: 'a proxy or mirror may be at fault: try --hub-url; valid downloads are kept',
  },
  changed: {
    code: 'QD-2512',
    exit: exitCodes.network,
    what: 'the hub sent a different version of the file than requested',
    hint: 'a mirror may lag behind: try --hub-url; valid downloads are kept',
  },
  encoded: {
    code: 'QD-2513',
    exit: exitCodes.network,
    what: 'the hub sent compressed data, which was not requested',
    hint: 'a proxy or mirror may be at fault: try --hub-url; valid downloads are kept',
  },
  digestMismatch,
  fileMissing: {
    code: 'QD-2515',
    exit: exitCodes.input,
    what: 'the repository has no such file',
    hint: 'check its file list for the exact name',
  },
  badListing: {
    code: 'QD-2516',
    exit: exitCodes.input,
    what: 'the hub sent an invalid list of files',
    hint: 'check --hub-url',
  },
  badUrl: {
    code: 'QD-2517',
    exit: exitCodes.usage,
    what: '--hub-url (or HF_ENDPOINT) cannot be used',
    hint: 'use the URL of a hub: https://huggingface.co',
  },
  badToken: {
    code: 'QD-2518',
    exit: exitCodes.usage,
    what: 'this is not a token',
    hint: 'a token is one line of letters and digits: HF_TOKEN=hf_…',
  },
  noSpace: {
    code: 'QD-2519',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'the data directory has no space for the files of the repository',
    hint: 'free some space, or choose another directory with --data; finished downloads are kept',
  },
  storeFailed: {
    code: 'QD-2520',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'downloaded files cannot be written to the data directory',
    hint: 'check its permissions and its disk; the same command continues',
  },
  otherBytes: {
    code: 'QD-2523',
    exit: exitCodes.mismatch,
    what: 'an output on another machine does not match its checksums',
    hint: 'the disk or memory of that machine is failing; rebuild the output with quantd release --overwrite',
  },
  badProxy: {
    code: 'QD-2525',
    exit: exitCodes.usage,
    what: 'the proxy set in the environment cannot be used',
    hint: 'write it as HTTPS_PROXY=http://HOST:PORT, or add the hub to NO_PROXY',
  },
  offline: handledFaults.hubOffline,
  cacheDiffers: {
    code: 'QD-2527',
    exit: exitCodes.mismatch,
    what: "a file in the hub's cache on this machine does not match the repository",
    hint: 'run the same command again: it will use a fresh download of the file',
  },
  inUse: {
    code: 'QD-2521',
    exit: exitCodes.environment,
    what: 'another run of this daemon is reading the same repository',
    hint: 'wait for it to finish: quantd status',
  },
} as const satisfies Record<string, FaultKind>;
