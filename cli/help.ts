/** `--help`, which fits on one screen, and `--help-all`, which lists everything in groups. */

import { type Command, type CommandUnknownOpts, Help, type Option } from 'commander';

/** Names of commands, or of options without their dashes, separated by white space. */
type Names = string;

interface Summary {
  /** What `--help` lists, in this order. Without it: all options but the `ADVANCED` ones. */
  readonly options?: Names;
  /** By name: replaces a description that has details which few users need. */
  readonly brief?: Readonly<Record<string, string>>;
  readonly examples?: readonly string[];
}

const COMMON_COMMANDS: Names = 'quantize choose import release up join status doctor';
const ADVANCED: Names = `hub-url hub-token-file keep-source now notify solo threads gpu ram
  max-buffer-size help`;
const UP: Names = 'lan internet word name threads ram disk gpu hours busy data';
const BRIEF_CALIBRATION = {
  calibration:
    'compute an importance matrix from these texts, or from the built-in one with "default"',
};

const summaries: Readonly<Record<string, Summary>> = {
  quantd: {
    options: 'version',
    examples: [
      'choose org/name --fits 16GB',
      'quantize org/name --fits 16GB --best --out models',
      'quantize --help',
    ],
  },
  choose: {
    examples: ['choose org/name --fits 16GB', 'choose ./checkpoint --vram 8GB --fits 24GB'],
  },
  quantize: {
    options: 'out type best fits vram calibration base ollama lm-studio overwrite dry-run verbose',
    brief: BRIEF_CALIBRATION,
    examples: [
      'quantize org/name --fits 16GB --best --out models',
      'quantize ./checkpoint --type Q4_K_M,Q8_0 --out models',
      'quantize ./adapter --fits 8GB --best --out models --ollama my-model',
    ],
  },
  import: {
    examples: [
      'import model-Q4_K_M.gguf --ollama my-model',
      'import model-Q4_K_M.gguf --lm-studio',
    ],
  },
  release: {
    options: 'out type publish delete-uploaded calibration base spread overwrite dry-run detach',
    brief: BRIEF_CALIBRATION,
    examples: [
      'release org/name --publish me/name-GGUF',
      'release org/one org/two --type Q4_K_M,Q8_0 --out releases --detach',
    ],
  },
  update: {
    options: 'add remove chat-template message check dry-run delete-uploaded overwrite yes',
    examples: ['update me/name-GGUF', 'update me/name-GGUF --add IQ4_XS', "update --check 'me/*'"],
  },
  plan: {
    options: 'type best fits vram size calibration base out json',
    brief: BRIEF_CALIBRATION,
    examples: ['plan org/name --type Q4_K_M', 'plan org/name --fits 16GB --best'],
  },
  score: {
    examples: ['score org/name model-Q4_K_M.gguf', 'score ./checkpoint models/*.gguf'],
  },
  tune: {
    options: 'out steps calibration base overwrite dry-run detach verbose',
    examples: ['tune org/name model-IQ2_M.gguf --out model-IQ2_M-tuned.gguf'],
  },
  imatrix: {
    options: 'out calibration chunks ctx in-file format show-statistics overwrite verbose',
    brief: BRIEF_CALIBRATION,
    examples: [
      'imatrix org/name --out imatrix.gguf',
      'imatrix org/name --calibration my-text.txt --out imatrix.gguf',
    ],
  },
  convert: {
    options: 'type out adapter-only base name overwrite verbose',
    examples: [
      'convert org/name --type BF16 --out model-BF16.gguf',
      'convert ./checkpoint --type F16 --out model-F16.gguf',
    ],
  },
  mmproj: { options: 'type out name overwrite verbose' },
  up: { options: UP, examples: ['up --lan'] },
  install: { options: UP },
  join: {
    options: 'nearby word at name threads ram disk gpu hours busy data',
    examples: ['join -'],
  },
  limits: {
    options: 'threads ram disk gpu hours busy battery upload download auto-upgrade',
    examples: ['limits --hours 22-7 --threads 4', 'limits tower --hours "mon-fri 18:30-7"'],
  },
  resume: { examples: ['resume --for 3h', 'resume tower'] },
  pause: { examples: ['pause --for 3h', 'pause tower'] },
};

// Whatever no group names is listed last.
const commandGroups: Readonly<Record<string, Names>> = {
  'Model commands:':
    'dashboard choose quantize release plan score tune imatrix convert mmproj recipe',
  'Release commands:': 'publish update verify reproduce',
  'GGUF commands:': 'import inspect split merge retouch',
  'Queue commands:': 'runs attach cancel retry status',
  'Cluster commands:':
    'up join invite invites approve revoke peers pause resume limits upgrade agree leave service',
};

const optionGroups: Readonly<Record<string, Names>> = {
  'Common options:':
    'out type best fits vram size calibration imatrix base ollama lm-studio dry-run',
  'Quality options:': 'fits-ctx cache-type refine keep-moments steps score no-score score-chunks',
  'Calibration options:': `chunks ctx from-chunk chat no-chat parse-special process-output ppl
    no-ppl share-calibration include-weights exclude-weights tied-output min-expert-tokens
    replicas wave`,
  'Tensor options:': `like recipe tensor-type tensor-type-file output-tensor-type token-embedding-type
    leave-output-tensor pure allow-requantize prune-layers no-mtp`,
  'Output options:': `overwrite name metadata override-kv card replace-types add-rebuilt mmproj mtp
    split-max-size split-max-tensors keep-split flat-parts allow compat pool-outputs leave`,
  'Hub options:': 'hub-url hub-token-file keep-source stream',
  'Run options:': 'yes detach keep-going now notify spread solo data threads gpu ram verbose json',
  'Aliases from llama.cpp:': 'chunk max-buffer-size target-size target-bpw',
};

// A shorter list is easier to read without headings.
const GROUPED_MIN = 20;
const EXIT_CODES = `Exit codes: 0 ok, 1 failed, 2 usage, 3 environment, 4 input refused, 5 network,
6 mismatch, 130 interrupted`;

/** Call it once all commands are added. */
export function addHelp(program: CommandUnknownOpts, args: readonly string[]): void {
  for (const command of listCommands(program)) {
    command.option('--help-all', `show all ${command === program ? 'commands' : 'options'}`);
    command.configureHelp({ formatHelp: formatShortHelp });
    const lines = summaries[command.name()]?.examples?.map((line) => `  $ quantd ${line}`);
    if (lines !== undefined) command.addHelpText('after', ['\nExamples:', ...lines].join('\n'));
  }
  // The program takes its own options from anywhere in the arguments, before a command sees them.
  program.on('option:help-all', () => {
    const command = findCommand(program, args);
    if (command === program) program.addHelpText('after', `\n${EXIT_CODES}`);
    command.configureHelp({ groupItems, optionDescription: describeOption }).help();
  });
}

/** The innermost command that the arguments name. */
export function findCommand(
  program: CommandUnknownOpts,
  args: readonly string[],
): CommandUnknownOpts {
  return args.reduce(
    (parent, word) => parent.commands.find((child) => child.name() === word) ?? parent,
    program,
  );
}

function listCommands(command: CommandUnknownOpts): CommandUnknownOpts[] {
  return [command, ...command.commands.flatMap(listCommands)];
}

/** Only the text is shortened: completions and corrections of typos still know every name. */
function formatShortHelp(command: CommandUnknownOpts, full: Help): string {
  const { options: common, brief } = summaries[command.name()] ?? {};
  const options = full.visibleOptions(command);
  const commands = full.visibleCommands(command);
  const advanced = pick(options, ADVANCED);
  const short: Help = Object.assign(new Help(), {
    helpWidth: full.helpWidth,
    visibleOptions: () =>
      common === undefined
        ? options.filter((option) => !advanced.includes(option))
        : pick(options, `${common} help-all`),
    visibleCommands: () => (command.parent === null ? pick(commands, COMMON_COMMANDS) : commands),
    subcommandTerm: (child: CommandUnknownOpts) => child.name(),
    optionDescription: (option: Option) => brief?.[option.name()] ?? describeOption(option),
    groupItems: <Item>(_all: Item[], visible: Item[], headingOf: (item: Item) => string) =>
      groupAsOne(visible, headingOf),
  });
  return short.formatHelp(command, short);
}

function describeOption(option: Option): string {
  // An empty list as the default of a repeatable option says nothing.
  return new Help().optionDescription(option).replace(' (default: [])', '');
}

function pick<Item extends { name(): string }>(items: readonly Item[], names: Names): Item[] {
  return names.split(/\s+/).flatMap((name) => items.filter((item) => item.name() === name));
}

function groupAsOne<Item>(items: Item[], headingOf: (item: Item) => string): Map<string, Item[]> {
  const [first] = items;
  return new Map(first === undefined ? [] : [[headingOf(first), items]]);
}

function groupItems<Item extends Command | Option>(
  _all: Item[],
  visible: Item[],
  headingOf: (item: Item) => string,
): Map<string, Item[]> {
  if (visible.length < GROUPED_MIN) return groupAsOne(visible, headingOf);
  const isOption = visible.some((item) => 'flags' in item);
  const groups = Object.entries(isOption ? optionGroups : commandGroups).map(
    ([heading, names]) => [heading, pick(visible, names)] as const,
  );
  const rest = visible.filter((item) => !groups.some(([, items]) => items.includes(item)));
  // Nothing to set apart if most of a command's options are its own.
  if (rest.length > visible.length / 2) return groupAsOne(visible, headingOf);
  return new Map([...groups, [isOption ? 'Other options:' : 'Other commands:', rest]]);
}
