/** Faults that one layer raises and another handles, where the second may not import the first. */

import { exitCodes, type FaultKind } from './fault.ts';
import { inTerminal, remedies, step } from './remedy.ts';

export const handledFaults = {
  badUsage: {
    code: 'QD-1002',
    exit: exitCodes.usage,
    what: 'invalid command line',
    remedies: [
      inTerminal('run quantd --help for the commands, or quantd COMMAND --help for their options'),
    ],
  },
  sourceMissing: {
    code: 'QD-6201',
    exit: exitCodes.input,
    what: 'no such file or directory',
    remedies: [step('check the path; for a model on a hub, use org/name')],
  },
  hubUnreachable: {
    code: 'QD-2507',
    areas: ['hub'],
    exit: exitCodes.network,
    what: 'the hub cannot be reached',
    remedies: [
      inTerminal(
        'check the connection, or choose a mirror with --hub-url; the same command continues',
      ),
      remedies.connection,
      remedies.retry,
    ],
  },
  otherSigner: {
    code: 'QD-6901',
    exit: exitCodes.usage,
    what: 'another key has signed this release, and an update would sign its files as yours',
    remedies: [inTerminal('if you trust that key, add --signer with it')],
  },
  otherTensors: {
    code: 'QD-6902',
    exit: exitCodes.usage,
    what: 'the tensors of the release cannot be kept',
    remedies: [inTerminal('add --overwrite to quantize everything again')],
  },
  hubOffline: {
    code: 'QD-2526',
    exit: exitCodes.input,
    what: "quantd is offline, and the hub's cache on this machine lacks a file",
    remedies: [
      inTerminal('with a connection: hf download org/name, or unset HF_HUB_OFFLINE'),
      step('download the model first, or start quantd again without the offline mode'),
    ],
  },
  badTemplate: {
    code: 'QD-8432',
    exit: exitCodes.input,
    what: 'the chat template of the model cannot be parsed',
    remedies: [
      inTerminal(
        'fix the template (chat_template.jinja if there is one, else chat_template in tokenizer_config.json), or calibrate on a file of plain text: --calibration FILE',
      ),
      step('correct its chat template'),
      remedies.model,
    ],
  },
  refusedMessages: {
    code: 'QD-8433',
    exit: exitCodes.input,
    what: 'the chat template of the model rejects a conversation',
    remedies: [
      step(
        'write conversations as the model card shows them, or give plain text samples: {"text":"..."}',
      ),
    ],
  },
  locked: {
    code: 'QD-6103',
    areas: ['disk'],
    exit: exitCodes.environment,
    what: 'another run is using this directory',
    remedies: [step('wait for it to finish, or choose another directory')],
  },
  interrupted: {
    code: 'QD-1301',
    exit: exitCodes.interrupted,
    what: 'the run was interrupted; finished work is kept',
    remedies: [inTerminal('run the same command again to continue'), remedies.retry],
  },
  noSuchRun: {
    code: 'QD-7101',
    exit: exitCodes.usage,
    what: 'no run with this number is active',
    remedies: [inTerminal('list them with quantd runs'), step('reload this page')],
  },
} as const satisfies Record<string, FaultKind>;
