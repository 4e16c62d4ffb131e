/**
 * Shell completion.
 *
 *   the shell's script ──▶ quantd __complete WORDS ──▶ a candidate on each line; without any the shell offers files
 *
 * The scripts know no command or option, so they stay right after an upgrade.
 */

import { Argument, type Command, type CommandUnknownOpts, type Option } from 'commander';
import { printVerbatim } from '../format.ts';
import { findCommand } from '../help.ts';

const scripts = {
  bash: `_quantd() {
  local IFS=$'\\n'
  COMPREPLY=($("\${COMP_WORDS[0]/#\\~/$HOME}" __complete -- "\${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null | cut -d: -f1))
}
complete -o default -F _quantd quantd`,
  zsh: `#compdef quantd
_quantd() {
  local -a found
  found=(\${(f)"$(\${~words[1]} __complete -- "\${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null)"})
  if (( $#found )); then _describe quantd found; else compset -P '--*='; _files; fi
}
if [[ $funcstack[1] == _quantd ]]; then _quantd; else compdef _quantd quantd; fi`,
  fish: String.raw`function __quantd_complete
  set -l words (commandline -opc)
  set -l last (commandline -ct)
  set -l program (string replace -r '^~' $HOME -- $words[1])
  set -g __quantd_found ($program __complete -- $words[2..] "$last" 2>/dev/null | string replace : \t)
  set -q __quantd_found[1]
end
complete -c quantd -f -n __quantd_complete -a '$__quantd_found'`,
};

const FLOAT_TYPES = ['BF16', 'F16', 'F32'];
/** Those of `quantd recipe list`, which needs a daemon; a test compares. */
export const TYPES: readonly string[] =
  `F32 F16 BF16 Q8_0 Q6_K Q5_K_M Q5_K_S Q5_1 Q5_0 Q4_K_M Q4_K_S
  Q4_1 Q4_0 IQ4_NL IQ4_XS MXFP4_MOE Q3_K_L Q3_K_M Q3_K_S IQ3_M
  IQ3_S IQ3_XS IQ3_XXS Q2_K Q2_K_S Q2_0 IQ2_M IQ2_S IQ2_XS
  IQ2_XXS TQ2_0 TQ1_0 IQ1_M IQ1_S Q1_0
  Q6_K_MOE Q5_K_M_MOE Q4_K_M_MOE IQ4_XS_MOE Q3_K_M_MOE`.split(/\s+/);

export function addCompletionsCommand(program: Command): void {
  program
    .command('completions')
    .description('print a shell completion script')
    .addArgument(new Argument('<shell>', 'your shell').choices(['bash', 'zsh', 'fish']))
    .addHelpText(
      'after',
      `
bash, in ~/.bashrc:               eval "$(quantd completions bash)"
zsh, in ~/.zshrc after compinit:  eval "$(quantd completions zsh)"
fish, once:  quantd completions fish > ~/.config/fish/completions/quantd.fish`,
    )
    .action((shell) => printVerbatim(scripts[shell].split('\n')));
  program
    .command('__complete', { hidden: true })
    .argument('[words...]')
    .action((args) => {
      const lines = complete(program, args);
      if (lines.length > 0) printVerbatim(lines);
    });
}

/** `candidate` or `candidate:description` for the last argument. */
function complete(program: CommandUnknownOpts, args: readonly string[]): string[] {
  const last = args.at(-1) ?? '';
  // bash splits `--type=Q4` into three words.
  const before = args.slice(0, -1).filter((word) => word !== '=');
  const command = findCommand(program, before);
  const option = command.options.find(({ long, short, required }) => {
    const flag = /^(--[^=]+)=/.exec(last)?.[1] ?? before.at(-1) ?? '';
    return required && (flag === long || flag === short);
  });
  if (option === undefined) return wordsOf(command, last).filter((word) => word.startsWith(last));
  const typed = /^.*[=,]/.exec(last)?.[0] ?? '';
  return valuesOf(option, command)
    .map((value) => typed + value)
    .filter((word) => word.toLowerCase().startsWith(last.toLowerCase()));
}

function wordsOf(command: CommandUnknownOpts, last: string): readonly string[] {
  const help = command.createHelp();
  if (last.startsWith('-')) {
    const options = help.visibleOptions(command);
    return options.map(({ long, short, description }) => `${long ?? short}:${description}`);
  }
  return [
    ...help.visibleCommands(command).map((child) => `${child.name()}:${child.description()}`),
    ...(command.registeredArguments[0]?.argChoices ?? []),
  ];
}

function valuesOf(
  { long, argChoices = [] }: Option,
  command: CommandUnknownOpts,
): readonly string[] {
  if (long !== '--type') return argChoices;
  return command.name() === 'convert' ? FLOAT_TYPES : TYPES;
}
