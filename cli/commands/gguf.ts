/**
 * The split, merge and retouch commands, which leave every tensor as it is.
 *
 *   arguments ──▶ GgufRequest ──▶ the daemon
 */

import { basename } from 'node:path';
import { type Command, Option } from 'commander';
import { allowOption } from '../options/allow-option.ts';
import { collect, partBytes, wholeNumber } from '../options/option-values.ts';
import { withDaemonOptions } from '../options/shared-options.ts';
import { submit } from '../run/submit.ts';
import { join, resolve } from '../system/paths.ts';
import { system } from '../system/system.ts';

export function addGgufCommands(program: Command): void {
  withDaemonOptions(splitCommand(program)).action((file, options) => {
    const { splitMaxTensors: maxTensors, splitMaxSize: maxBytes } = options;
    return submit(options, {
      kind: 'split',
      source: resolve(file),
      out: prefixOf(file, options.out),
      maxTensors,
      maxBytes,
      noTensorFirstSplit: !options.tensorFirstSplit,
      dryRun: options.dryRun ?? false,
      overwrite: options.overwrite ?? false,
    });
  });
  withDaemonOptions(mergeCommand(program)).action((file, options) =>
    submit(options, {
      kind: 'merge',
      source: resolve(file),
      out: resolve(options.out),
      overwrite: options.overwrite ?? false,
    }),
  );
  const retouch = withDaemonOptions(editMetadataCommand(program));
  retouch.action((file, options) => {
    const { out, name, chatTemplate } = options;
    if (out === undefined && options.inPlace !== true) {
      retouch.error("error: one of '--out <file>' and '--in-place' is needed");
    }
    return submit(options, {
      kind: 'retouch',
      source: resolve(file),
      out: out === undefined ? undefined : resolve(out),
      set: options.set,
      remove: options.remove,
      name,
      chatTemplate: chatTemplate === undefined ? undefined : resolve(chatTemplate),
      force: options.force ?? false,
      allow: options.allow,
      overwrite: options.overwrite ?? false,
    });
  });
}

function splitCommand(program: Command) {
  return program
    .command('split')
    .description('split a GGUF into parts, as llama-gguf-split does')
    .argument('<file>', 'an unsplit GGUF')
    .requiredOption('-o, --out <prefix>', 'name of the parts before -00001-of-00003.gguf')
    .addOption(
      new Option('--split-max-tensors <n>', 'tensors per part (default: 128)')
        .argParser(wholeNumber(1))
        .conflicts('splitMaxSize'),
    )
    .addOption(
      new Option('--split-max-size <size>', 'bytes of tensors per part: 500M or 20G').argParser(
        partBytes,
      ),
    )
    .option('--no-tensor-first-split', 'put only metadata in the first part')
    .option('--dry-run', 'print the parts and their sizes; write nothing')
    .option('--overwrite', 'overwrite existing files')
    .addHelpText(
      'after',
      '\nM is 10^6 and G is 10^9 bytes. A larger tensor gets a part of its own. With a' +
        '\nprefix that ends in /, the parts keep the name of the file. quantd merge' +
        '\nrestores the original file.',
    );
}

function mergeCommand(program: Command) {
  return program
    .command('merge')
    .description('join the parts of a split GGUF')
    .argument('<part>', 'any of the parts; the others are in the same folder')
    .requiredOption('-o, --out <file>', 'output file')
    .option('--overwrite', 'overwrite an existing file')
    .addHelpText('after', '\nThe parts are kept, so you need disk space for a second copy.');
}

function editMetadataCommand(program: Command) {
  return program
    .command('retouch')
    .description('change metadata of a GGUF; its tensors are copied as they are')
    .argument('<file>', 'a GGUF, or the first part of a split one')
    .option('--set <key=type:value>', 'set a key (repeatable)', collect, [])
    .option('--remove <key>', 'remove a key (repeatable)', collect, [])
    .option('--name <text>', 'set general.name')
    .option('--chat-template <file>', 'set tokenizer.chat_template to the contents of this file')
    .option(
      '--force',
      'also set keys that describe the tensors or do not fit the model, and change types',
    )
    .addOption(allowOption())
    .addOption(new Option('-o, --out <file>', 'output file').conflicts('inPlace'))
    .option('--in-place', 'replace the input file once the new one is complete')
    .option('--overwrite', 'overwrite the --out file')
    .addHelpText(
      'after',
      '\nTypes: int, float, bool, str, u8 to i64, f32, f64; add [] for a JSON array:' +
        '\n  --set general.license=str:mit --set \'general.tags=str[]:["chat","de"]\'' +
        '\nquantd writes a new file and reads it back, so a crash cannot damage the old' +
        '\none. Even --in-place therefore needs disk space for a second copy.',
    );
}

/** A path that ends in a slash is a directory: the parts are named after the file. */
function prefixOf(file: string, out: string): string {
  return system.toPortablePath(out).endsWith('/')
    ? join(resolve(out), basename(file, '.gguf'))
    : resolve(out);
}
