/**
 * Words a hint for `quantd update`. An update runs the code of `release` and `publish`, whose hints name their own options.
 *
 *   hint ──▶ its alternatives ──▶ those that `update` offers, with its names for the options
 */

/** cli/commands/update.test.ts compares them with the command's. */
export const UPDATE_OPTIONS: readonly string[] = `
  --add --plain --remove --check --exit-code --dry-run --source --chat-template --no-chat-template --by
  --override-kv --metadata --card --add-rebuilt --calibration --overwrite --signer --allow --out --yes
  --publish --no-publish --delete-uploaded --message --private --public --hub-url --hub-token-file --base
  --keep-source --verbose --now --detach --notify --solo --data --threads --gpu --ram --max-buffer-size --json`
  .trim()
  .split(/\s+/);

const OWN_NAMES: Readonly<Record<string, string>> = {
  '--type': '--add',
  '--size': '--add',
  '--repo': '--publish',
};

const NO_OPTION =
  'update has no option for this: leave out the change that causes it, or use quantd release';

// The user has given no SOURCE, and the release's may be on a hub.
const DOWNLOAD_AGAIN = '--local-dir SOURCE';
const OTHER_SOURCE = "repair the release's source, or name another with --source";

const BETWEEN_ALTERNATIVES = /(; or |; |, or )/;
// Another command with its options, or one option. In an update, `--calibration default` would name a file.
const COMMAND_OR_OPTION =
  /\b(?:quantd (?!update\b)[a-z]|hf |cp |git |python |llama-[a-z]+ --|\w+\.py )(?:(?!, ).)*|--calibration default|(?<![\w/.-])--[a-z][a-z0-9-]*/g;

export function hintOfUpdate(hint: string): string {
  if (hint.includes(DOWNLOAD_AGAIN)) return OTHER_SOURCE;
  // The joints are at the odd places.
  const parts = hint.split(BETWEEN_ALTERNATIVES);
  let offered = '';
  for (let at = 0; at < parts.length; at += 2) {
    const text = (parts[at] ?? '').replace(COMMAND_OR_OPTION, (word) => OWN_NAMES[word] ?? word);
    if (namesOtherOption(text)) continue;
    offered += offered === '' ? text : `${parts[at - 1]}${text}`;
  }
  return offered === '' && hint !== '' ? NO_OPTION : offered;
}

function namesOtherOption(text: string): boolean {
  const words = text.match(COMMAND_OR_OPTION) ?? [];
  return words.some((word) => word.startsWith('--') && !UPDATE_OPTIONS.includes(word));
}
