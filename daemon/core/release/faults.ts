/**
 * Everything that can be wrong with a release, and with an attempt to reproduce it.
 *
 * While a release is verified these are findings: all of them are reported, and `mismatch` ends the run.
 */

import { UPGRADE } from '../../../proto/build.ts';
import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';
import { harmlessFaults } from '../../../proto/reports/findings.ts';

const { mismatch } = exitCodes;
const again = 'get the file again from where the release is published';
const remake = 'rebuild it: quantd reproduce quantd.lock.json --source SOURCE';

export const releaseFaults = {
  mismatch: {
    code: 'QD-6501',
    exit: mismatch,
    what: 'the release failed verification',
    remedies: [
      inTerminal(
        'download the files listed above again, or rebuild the release with quantd reproduce',
      ),
    ],
  },
  noLock: {
    code: 'QD-6502',
    exit: mismatch,
    what: 'the folder has no quantd.lock.json',
    remedies: [
      inTerminal('pass a folder created by quantd release, or one GGUF: quantd verify FILE.gguf'),
    ],
  },
  badLock: {
    code: 'QD-6503',
    exit: mismatch,
    what: 'this version cannot read the lockfile',
    remedies: [step('get it again from where the release is published')],
  },
  newerLock: {
    code: 'QD-6508',
    exit: mismatch,
    what: 'the release was made by a newer quantd',
    remedies: [step(`upgrade this one with a newer install script, or in a checkout: ${UPGRADE}`)],
  },
  badSignature: {
    code: 'QD-6504',
    exit: mismatch,
    what: 'the signature of the lockfile is malformed',
    remedies: [step(again)],
  },
  wrongSignature: {
    code: 'QD-6505',
    exit: mismatch,
    what: 'the signature does not match the lockfile',
    remedies: [step('one of the two has been changed: get both again')],
  },
  noSignature: {
    code: 'QD-6506',
    exit: mismatch,
    what: 'the lockfile is not signed',
    remedies: [step('get quantd.lock.json.sig too, or trust where the folder comes from')],
  },
  otherSigner: {
    code: 'QD-6507',
    exit: mismatch,
    what: 'the lockfile is not signed by the expected machine',
    remedies: [step('ask its publisher for the peer id; quantd verify DIR shows who signed it')],
  },
  wrongSize: {
    code: 'QD-6511',
    exit: mismatch,
    what: 'a file has the wrong size',
    remedies: [step(again)],
  },
  wrongDigest: {
    code: 'QD-6512',
    exit: mismatch,
    what: 'a file has the wrong SHA-256',
    remedies: [step(again)],
  },
  wrongTensor: {
    code: 'QD-6513',
    exit: mismatch,
    what: 'a tensor has the wrong SHA-256',
    remedies: [step(again)],
  },
  wrongHeader: {
    code: 'QD-6514',
    exit: mismatch,
    what: 'the header of a GGUF has the wrong SHA-256',
    remedies: [step(again)],
  },
  wrongPadding: {
    code: 'QD-6515',
    exit: mismatch,
    what: 'the padding of a GGUF is not zero',
    remedies: [step(again)],
  },
  otherTensors: {
    code: 'QD-6516',
    exit: mismatch,
    what: 'the tensors of a GGUF differ from the lockfile',
    remedies: [step(again)],
  },
  badGguf: {
    code: 'QD-6517',
    exit: mismatch,
    what: 'a file is not a valid GGUF',
    remedies: [step(again)],
  },
  badSums: {
    code: 'QD-6518',
    exit: mismatch,
    what: 'SHA256SUMS is malformed',
    remedies: [step(again)],
  },
  otherSums: {
    code: 'QD-6519',
    exit: mismatch,
    what: 'SHA256SUMS and the lockfile disagree',
    remedies: [step(again)],
  },
  otherCard: {
    code: 'QD-6528',
    exit: exitCodes.mismatch,
    what: 'the signed section of the model card differs from the lockfile',
    remedies: [
      inTerminal(
        'write your own text above or below it; the same quantd release command restores it',
      ),
    ],
  },
  unlisted: {
    code: 'QD-6520',
    exit: mismatch,
    what: 'a file does not belong to the release',
    remedies: [step('nothing vouches for it: remove it before the folder is published')],
  },
  otherVersion: {
    code: 'QD-6521',
    exit: mismatch,
    what: 'the release was made by another version of quantd',
    remedies: [
      step('build that version if something below differs: npm run setup, in a checkout of it'),
    ],
  },
  noSum: {
    code: 'QD-6522',
    exit: mismatch,
    what: 'there is no checksum to compare the file with',
    remedies: [step('compare the SHA-256 with the one that its publisher names')],
  },
  otherSource: {
    code: 'QD-6523',
    exit: mismatch,
    what: 'the release was made from another SOURCE',
    remedies: [step('get the revision that quantd.lock.json names')],
    isAboutOptions: true,
  },
  otherPlan: {
    code: 'QD-6524',
    exit: mismatch,
    what: 'an output differs from what its recipe produces from SOURCE',
    remedies: [inTerminal(remake)],
    isAboutOptions: true,
  },
  otherBlocks: {
    code: 'QD-6525',
    exit: mismatch,
    what: 'blocks recomputed from SOURCE differ from the release',
    remedies: [inTerminal(remake)],
    isAboutOptions: true,
  },
  badAttestation: {
    code: 'QD-6526',
    exit: mismatch,
    what: 'a line of attestations.ndjson is not signed by the machine that it names',
    remedies: [step(again)],
  },
  otherAttested: {
    code: 'QD-6527',
    exit: mismatch,
    what: 'a machine has signed blocks that differ from those of SOURCE',
    remedies: [
      inTerminal(
        'either SOURCE differs or that machine computed wrong bytes: run quantd reproduce to find out which',
      ),
    ],
    isAboutOptions: true,
  },
  otherContract: {
    code: 'QD-6530',
    exit: mismatch,
    what: 'this version computes different bytes from the one that made the release',
    remedies: [
      step('build the version of quantd that made it: npm run setup, in a checkout of it'),
    ],
  },
  otherInput: {
    code: 'QD-6531',
    exit: mismatch,
    what: 'an input differs from the one that the release was made from',
    remedies: [
      step('get the one that quantd.lock.json names; a different input gives a different release'),
    ],
  },
  noSource: {
    code: 'QD-6532',
    exit: exitCodes.usage,
    what: 'the release was made from local files of its publisher',
    remedies: [
      inTerminal(
        'say where they are on this machine: quantd reproduce quantd.lock.json --source SOURCE',
      ),
    ],
  },
  otherTexts: {
    code: 'QD-6533',
    exit: exitCodes.usage,
    what: 'the release was calibrated on a different number of texts',
    remedies: [
      inTerminal(
        "name all of them in their order, or leave --calibration out to use the release's texts",
      ),
    ],
  },
  privateTexts: {
    code: 'QD-6536',
    exit: exitCodes.usage,
    what: 'the release was calibrated on a text that its publisher keeps private',
    remedies: [
      inTerminal(
        'pass it with --calibration FILE; if you do not have it, compare the blocks: quantd verify DIR --source SOURCE',
      ),
    ],
  },
  badLeft: {
    code: 'QD-6534',
    exit: exitCodes.input,
    what: 'quantd.left.json does not say where the outputs of this release are',
    remedies: [
      inTerminal(
        'run quantd release again: it writes the file again, or without --leave collects the outputs',
      ),
    ],
  },
  leftElsewhere: {
    code: 'QD-6535',
    exit: mismatch,
    what: 'an output is on another machine and was not read',
    remedies: [
      inTerminal(
        'quantd publish sends it from there; quantd release again without --leave brings it here',
      ),
    ],
  },
  notOnHub: {
    code: 'QD-6537',
    exit: mismatch,
    what: 'a file of the release is not in its repository',
    remedies: [inTerminal('the publisher can restore it with quantd update')],
  },
  onlyOnHub: {
    code: 'QD-6538',
    exit: mismatch,
    what: 'an output is only on the hub and was not read',
    remedies: [inTerminal('quantd verify ORG/NAME checks the repository')],
  },
  otherHeaders: {
    code: 'QD-6543',
    exit: mismatch,
    what: 'this version writes the headers of the outputs differently',
    remedies: [step('the tensors are still compared; compare the metadata yourself')],
  },
  noGram: harmlessFaults.noGram,
  notReproduced: {
    code: 'QD-6540',
    exit: mismatch,
    what: 'the reproduced release differs',
    remedies: [inTerminal('run it again with --keep and compare the two folders')],
  },
  madeOther: {
    code: 'QD-6541',
    exit: mismatch,
    what: 'the reproduced files differ',
    remedies: [inTerminal('run it again with --keep and compare the two folders')],
  },
} as const satisfies Record<string, FaultKind>;
