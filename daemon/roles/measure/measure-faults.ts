/** Faults of measuring the importance matrix. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';

export const measureFaults = {
  notEnoughMemory: {
    code: 'QD-5301',
    areas: ['machine'],
    exit: exitCodes.environment,
    what: 'too little memory to run one chunk through a layer',
    hint: 'offer more memory: --ram 1GiB; or take shorter chunks: --ctx 256',
  },
  weightsMissing: {
    code: 'QD-5302',
    areas: ['cluster'],
    exit: exitCodes.network,
    what: 'the weights of a layer could not be fetched',
    hint: 'look at quantd peers: the machine that reads SOURCE must stay connected',
  },
  noStage: {
    code: 'QD-5303',
    areas: ['disk', 'cluster'],
    exit: exitCodes.environment,
    what: 'no machine has room for a layer of the model',
    hint: 'offer more disk (quantd join --disk 50GiB) or invite another machine: quantd invite',
  },
  nothingLeft: {
    code: 'QD-5304',
    exit: exitCodes.input,
    what: 'every calibration chunk gives numbers that are not finite',
    hint: 'the model diverges on this text: choose another, or look at the checkpoint',
  },
  gguf: {
    code: 'QD-5305',
    exit: exitCodes.usage,
    what: 'an importance matrix cannot be measured on this GGUF',
    hint: 'give the checkpoint that it was made of, or a GGUF in BF16, F16 or F32, where quantd knows the family; or measure it with llama-imatrix and give that matrix: --imatrix FILE',
  },
  keepsFailing: {
    code: 'QD-5306',
    exit: exitCodes.failed,
    what: 'a worker keeps sending corrupt data',
    hint: 'remove it from the cluster (quantd revoke NAME) and test its memory',
  },
} as const satisfies Record<string, FaultKind>;
