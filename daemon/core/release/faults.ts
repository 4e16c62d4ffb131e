/**
 * Everything that can be wrong with a release, and with an attempt to reproduce it.
 *
 * While a release is verified these are findings: all of them are reported, and `mismatch` ends the run.
 */

import { UPGRADE } from '../../../proto/build.ts';
import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { harmlessFaults } from '../../../proto/reports/findings.ts';

const { mismatch } = exitCodes;
const again = 'get the file again from where the release is published';
const remake = 'rebuild it: quantd reproduce quantd.lock.json --source SOURCE';

export const releaseFaults = {
  mismatch: {
    code: 'QD-6501',
    exit: mismatch,
    what: 'the release failed verification',
    hint: 'download the files listed above again, or rebuild the release with quantd reproduce',
  },
  noLock: {
    code: 'QD-6502',
    exit: mismatch,
    what: 'the folder has no quantd.lock.json',
    hint: 'pass a folder created by quantd release, or one GGUF: quantd verify FILE.gguf',
  },
  badLock: {
    code: 'QD-6503',
    exit: mismatch,
    what: 'this version cannot read the lockfile',
    hint: 'get it again from where the release is published',
  },
  newerLock: {
    code: 'QD-6508',
    exit: mismatch,
    what: 'the release was made by a newer quantd',
    hint: `upgrade this one with a newer install script, or in a checkout: ${UPGRADE}`,
  },
  badSignature: {
    code: 'QD-6504',
    exit: mismatch,
    what: 'the signature of the lockfile is malformed',
    hint: again,
  },
  wrongSignature: {
    code: 'QD-6505',
    exit: mismatch,
    what: 'the signature does not match the lockfile',
    hint: 'one of the two has been changed: get both again',
  },
  noSignature: {
    code: 'QD-6506',
    exit: mismatch,
    what: 'the lockfile is not signed',
    hint: 'get quantd.lock.json.sig too, or trust where the folder comes from',
  },
  otherSigner: {
    code: 'QD-6507',
    exit: mismatch,
    what: 'the lockfile is not signed by the expected machine',
    hint: 'ask its publisher for the peer id; quantd verify DIR shows who signed it',
  },
  wrongSize: {
    code: 'QD-6511',
    exit: mismatch,
    what: 'a file has the wrong size',
    hint: again,
  },
  wrongDigest: {
    code: 'QD-6512',
    exit: mismatch,
    what: 'a file has the wrong SHA-256',
    hint: again,
  },
  wrongTensor: {
    code: 'QD-6513',
    exit: mismatch,
    what: 'a tensor has the wrong SHA-256',
    hint: again,
  },
  wrongHeader: {
    code: 'QD-6514',
    exit: mismatch,
    what: 'the header of a GGUF has the wrong SHA-256',
    hint: again,
  },
  wrongPadding: {
    code: 'QD-6515',
    exit: mismatch,
    what: 'the padding of a GGUF is not zero',
    hint: again,
  },
  otherTensors: {
    code: 'QD-6516',
    exit: mismatch,
    what: 'the tensors of a GGUF differ from the lockfile',
    hint: again,
  },
  badGguf: {
    code: 'QD-6517',
    exit: mismatch,
    what: 'a file is not a valid GGUF',
    hint: again,
  },
  badSums: {
    code: 'QD-6518',
    exit: mismatch,
    what: 'SHA256SUMS is malformed',
    hint: again,
  },
  otherSums: {
    code: 'QD-6519',
    exit: mismatch,
    what: 'SHA256SUMS and the lockfile disagree',
    hint: again,
  },
  otherCard: {
    code: 'QD-6528',
    exit: exitCodes.mismatch,
    what: 'the signed section of the model card differs from the lockfile',
    hint: 'write your own text above or below it; the same quantd release command restores it',
  },
  unlisted: {
    code: 'QD-6520',
    exit: mismatch,
    what: 'a file does not belong to the release',
    hint: 'nothing vouches for it: remove it before the folder is published',
  },
  otherVersion: {
    code: 'QD-6521',
    exit: mismatch,
    what: 'the release was made by another version of quantd',
    hint: 'build that version if something below differs: npm run setup, in a checkout of it',
  },
  noSum: {
    code: 'QD-6522',
    exit: mismatch,
    what: 'there is no checksum to compare the file with',
    hint: 'compare the SHA-256 with the one that its publisher names',
  },
  otherSource: {
    code: 'QD-6523',
    exit: mismatch,
    what: 'the release was made from another SOURCE',
    hint: 'get the revision that quantd.lock.json names',
  },
  otherPlan: {
    code: 'QD-6524',
    exit: mismatch,
    what: 'an output differs from what its recipe produces from SOURCE',
    hint: remake,
  },
  otherBlocks: {
    code: 'QD-6525',
    exit: mismatch,
    what: 'blocks recomputed from SOURCE differ from the release',
    hint: remake,
  },
  badAttestation: {
    code: 'QD-6526',
    exit: mismatch,
    what: 'a line of attestations.ndjson is not signed by the machine that it names',
    hint: again,
  },
  otherAttested: {
    code: 'QD-6527',
    exit: mismatch,
    what: 'a machine has signed blocks that differ from those of SOURCE',
    hint: 'either SOURCE differs or that machine computed wrong bytes: run quantd reproduce to find out which',
  },
  otherContract: {
    code: 'QD-6530',
    exit: mismatch,
    what: 'this version computes different bytes from the one that made the release',
    hint: 'build the version of quantd that made it: npm run setup, in a checkout of it',
  },
  otherInput: {
    code: 'QD-6531',
    exit: mismatch,
    what: 'an input differs from the one that the release was made from',
    hint: 'get the one that quantd.lock.json names; a different input gives a different release',
  },
  noSource: {
    code: 'QD-6532',
    exit: exitCodes.usage,
    what: 'the release was made from local files of its publisher',
    hint: 'say where they are on this machine: quantd reproduce quantd.lock.json --source SOURCE',
  },
  otherTexts: {
    code: 'QD-6533',
    exit: exitCodes.usage,
    what: 'the release was calibrated on a different number of texts',
    hint: 'name all of them in their order, or leave --calibration out to use those of the release',
  },
  privateTexts: {
    code: 'QD-6536',
    exit: exitCodes.usage,
    what: 'the release was calibrated on a text that its publisher keeps private',
    hint: 'pass it with --calibration FILE; if you do not have it, compare the blocks: quantd verify DIR --source SOURCE',
  },
  badLeft: {
    code: 'QD-6534',
    exit: exitCodes.input,
    what: 'quantd.left.json does not say where the outputs of this release are',
    hint: 'run quantd release again: it writes the file again, or without --leave collects the outputs',
  },
  leftElsewhere: {
    code: 'QD-6535',
    exit: mismatch,
    what: 'an output is on another machine and was not read',
    hint: 'quantd publish sends it from there; quantd release again without --leave brings it here',
  },
  notOnHub: {
    code: 'QD-6537',
    exit: mismatch,
    what: 'a file of the release is not in its repository',
    hint: 'the publisher can restore it with quantd update',
  },
  onlyOnHub: {
    code: 'QD-6538',
    exit: mismatch,
    what: 'an output is only on the hub and was not read',
    hint: 'quantd verify ORG/NAME checks the repository',
  },
  otherHeaders: {
    code: 'QD-6543',
    exit: mismatch,
    what: 'this version writes the headers of the outputs differently',
    hint: 'the tensors are still compared; compare the metadata yourself',
  },
  noGram: harmlessFaults.noGram,
  notReproduced: {
    code: 'QD-6540',
    exit: mismatch,
    what: 'the reproduced release differs',
    hint: 'run it again with --keep and compare the two folders',
  },
  madeOther: {
    code: 'QD-6541',
    exit: mismatch,
    what: 'the reproduced files differ',
    hint: 'run it again with --keep and compare the two folders',
  },
} as const satisfies Record<string, FaultKind>;
