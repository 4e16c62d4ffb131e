/**
 * `quantd choose`: recommends a quantization type for a model and a machine.
 *
 *   arguments ──▶ daemon ──▶ ChoiceReport ──▶ a table and two commands, or one JSON object
 */

import { totalmem } from 'node:os';
import type { Command } from 'commander';
import { shellWord } from '../../proto/encoding/escape.ts';
import { exitCodes } from '../../proto/fault.ts';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { connect } from '../client/daemon.ts';
import { bytesText, countText, print, printJson, tableText } from '../format.ts';
import { withShared } from '../options/shared-options.ts';
import { contextTokens, memorySize } from '../options/size-options.ts';
import { sourceFields, withHubOptions } from '../options/source-options.ts';

// The rest is for the system and other programs.
const FREE_SHARE = 0.75;

export function addChooseCommand(program: Command): void {
  const command = program
    .command('choose')
    .description('find the best type that fits in a given amount of memory')
    .argument('<source>', 'checkpoint directory, GGUF, or org/name[@revision] on a hub')
    .option(
      '--fits <size>',
      "free memory of the machine that will run it, such as 8GB (default: 3/4 of this machine's)",
      memorySize,
    )
    .option(
      '--fits-ctx <tokens>',
      'context length that must also fit, such as 32k (default: 8k)',
      contextTokens,
    )
    .addHelpText('after', '\nIt reads only headers, and exits with 3 if no type fits.');
  withShared(withHubOptions(command)).action(async (source, options) => {
    const fitsBytes = options.fits ?? Math.floor(totalmem() * FREE_SHARE);
    const request = { ...sourceFields(source, options), fitsBytes, context: options.fitsCtx };
    const { client } = await connect(options);
    const report = (await client.ask('POST', '/v1/recipes/choose', request)) as ChoiceReport;
    const best = report.best && { ...report.best, make: makeLine(source, report) };
    if (options.json === true) printJson({ type: 'choice', ...report, best });
    else print([...tableLines(report, options.fits), '', ...adviceLines(source, report)]);
    if (best === undefined) process.exitCode = exitCodes.environment;
  });
}

function tableLines(report: ChoiceReport, fits: number | undefined): string[] {
  const { model, elements, fitsBytes, context, types, best, typical } = report;
  const scores = typical.map((_, index) => `KLD[${index + 1}]`);
  const rows = types.map((type) => [
    `${type.ftype === best?.ftype ? '>' : ' '} ${type.ftype}`,
    bytesText(type.bytes),
    bytesText(type.memoryBytes),
    ...typical.map(({ divergences }) => divergences[type.ftype]?.toPrecision(2) ?? '–'),
    type.fits ? type.verdict : 'does not fit',
  ]);
  const whose = fits === undefined ? " (3/4 of this machine's; change it with --fits)" : '';
  return [
    `model    ${model} · ${countText(elements)} weights`,
    `memory   ${bytesText(fitsBytes)} free${whose} · context of ${context} tokens`,
    '',
    ...tableText([['  type', 'size', 'memory', ...scores, ''], ...rows], [1, 2]),
    '',
    'KLD is the typical distance from the original, with an importance matrix; lower is better, – means not measured',
    ...typical.map(({ model, how }, index) => `  [${index + 1}] ${model}, ${how}`),
  ];
}

function adviceLines(source: string, report: ChoiceReport): string[] {
  const { best, types, notices } = report;
  const notes = notices.map((text) => `note     ${text}`);
  if (best === undefined) {
    const least = Math.min(...types.map(({ memoryBytes }) => memoryBytes));
    return [...notes, `none of these types fits: the smallest needs ${bytesText(least)}`];
  }
  return [
    ...notes,
    `take     ${best.ftype} · ${bytesText(best.bytes)} · ${best.verdict}`,
    `make     ${makeLine(source, report)}`,
    `run      ${best.run}`,
  ];
}

function makeLine(source: string, { best, isCalibrated }: ChoiceReport): string {
  // Q8_0 does not use an imatrix.
  const matrix = isCalibrated && best?.ftype !== 'Q8_0' ? ' --calibration default' : '';
  return `quantd quantize ${shellWord(source)} --type ${best?.ftype}${matrix} --out .`;
}
