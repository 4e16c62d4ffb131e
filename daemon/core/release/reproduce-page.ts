/**
 * Renders a release's REPRODUCE.md: the individual steps, with all inputs.
 *
 *   lock + run ──▶ reproducePageOf ──▶ Markdown
 *
 * Unlike the card it also says how long it took and on what, so it is not a pure file.
 */

import { type Build, buildText, howToGet } from '../../../proto/build.ts';
import { codeBlock, codeText, markdownText } from '../../../proto/encoding/escape.ts';
import type { LockedRun, PureLock } from '../../../proto/formats/lockfile.ts';
import { SUMS_FILE } from './checksums.ts';
import { producerOf } from './producer.ts';
import { pureFiles } from './read-lock.ts';
import { textsOf } from './rebuild.ts';
import { type Places, releaseCommand } from './release-command.ts';
import { reproduceLine, variablesOf } from './shell.ts';
import { encodeSums } from './write-sums.ts';

/** @param names as in Places */
export function reproducePageOf(
  lock: PureLock,
  run: LockedRun,
  names: Pick<Places, 'title' | 'isNamed'>,
): string {
  const producer = producerOf({ lock, run });
  return `${[
    `# Rebuild ${lock.model.name}-GGUF`,
    'A release is a function of checkpoint, recipe, calibration and program: the same bytes on any machine.',
    commandSection(lock, producer, names),
    inputSection(lock),
    costSection(lock, run),
    expectedSection(lock),
  ].join('\n\n')}\n`;
}

function commandSection(
  lock: PureLock,
  producer: Build,
  names: Pick<Places, 'title' | 'isNamed'>,
): string {
  const folder = `rebuilt/${lock.model.name}-GGUF`;
  // No option of `quantd release` says what an update or `--like` has recorded.
  const { measuredKeys, layoutsFrom } = lock.options;
  const hasSteps = (measuredKeys ?? layoutsFrom ?? lock.earlier) === undefined;
  const steps = [
    releaseCommand(lock, { at: (file) => file, out: 'rebuilt', ...names }),
    `cd ${folder} && sha256sum -c ../../${SUMS_FILE}`,
  ];
  const which = ' The first command does everything; the others are the individual steps.';
  return [
    '## Commands',
    '',
    `With quantd ${buildText(producer)}, in this folder.${hasSteps ? which : ''}`,
    '',
    codeBlock('sh', [
      `# That quantd: ${howToGet(producer)}`,
      ...variablesOf(lock).map((line) => `# ${line}`),
      reproduceLine(lock),
      ...(hasSteps ? steps : []),
    ]),
  ].join('\n');
}

function inputSection(lock: PureLock): string {
  const { source, calibration, imatrix } = lock;
  const rows = source.files.map(({ file, bytes, sha256 }) => digestRow(file, bytes, sha256));
  const given = calibration === undefined && imatrix !== undefined ? [imatrix] : [];
  return [
    '## Inputs',
    '',
    '| file | bytes | SHA-256 |',
    '|---|---|---|',
    ...rows,
    ...(lock.base?.files ?? []).map(({ file, bytes, sha256 }) =>
      digestRow(`base model: ${file}`, bytes, sha256),
    ),
    ...(lock.mtp?.files ?? []).map(({ file, bytes, sha256 }) =>
      digestRow(`MTP head: ${file}`, bytes, sha256),
    ),
    ...[...textsOf(lock), ...given].map(({ name, file = name, bytes, sha256 }) =>
      digestRow(file, bytes, sha256),
    ),
  ].join('\n');
}

function digestRow(file: string, bytes: number, sha256: string): string {
  return `| ${codeText(file)} | ${bytes} | \`${sha256}\` |`;
}

function costSection(lock: PureLock, run: LockedRun): string {
  const outputs = lock.outputs.reduce((sum, { bytes }) => sum + bytes, 0);
  const peers = run.peers.map(
    ({ name, tasks, sourceBytes, resultBytes }) =>
      `| ${markdownText(name)} | ${tasks} | ${sourceBytes} | ${resultBytes} |`,
  );
  return [
    '## What it took',
    '',
    `${run.seconds.toFixed(1)} s with ${run.threads} threads (${run.isa}) where it was begun; ` +
      `${run.sourceBytes} bytes of source, ${outputs} bytes of outputs, ${run.diskBytes} bytes on disk in the end.`,
    '',
    '| machine | tasks | source bytes | bytes made |',
    '|---|---|---|---|',
    ...peers,
  ].join('\n');
}

function expectedSection(lock: PureLock): string {
  return ['## Expected', '', codeBlock('', [encodeSums(pureFiles(lock)).trimEnd()])].join('\n');
}
