/** The groups and examples of `--help`. Whatever no group names is listed last. */

import type { Command, CommandUnknownOpts, Option } from 'commander';

type Groups = Readonly<Record<string, string>>;

const commandGroups: Groups = {
  'Model commands:': 'choose quantize release plan score imatrix convert mmproj recipe',
  'Release commands:': 'publish verify reproduce',
  'GGUF commands:': 'import inspect split merge retouch',
  'Queue commands:': 'runs attach cancel status dashboard',
  'Cluster commands:': 'up join invite invites approve revoke peers agree leave service',
};

const optionGroups: Groups = {
  'Common options:': 'out type best fits size calibration imatrix ollama lm-studio dry-run detach',
  'Quality options:': 'fits-ctx refine method keep-moments score no-score score-chunks',
  'Calibration options:': `chunks ctx from-chunk chunk chat no-chat parse-special process-output ppl
    no-ppl old-imatrix share-calibration include-weights exclude-weights tied-output
    min-expert-tokens replicas wave`,
  'Tensor options:': `recipe tensor-type tensor-type-file output-tensor-type token-embedding-type
    leave-output-tensor pure allow-requantize prune-layers no-mtp`,
  'Output options:': `overwrite name metadata override-kv card replace-types add-rebuilt mmproj mtp
    split-max-size split-max-tensors keep-split flat-parts compat pool-outputs leave`,
  'Hub options:': 'hub-url hub-token-file keep-source stream',
  'Run options:': 'yes plan now notify solo data threads ram max-buffer-size json',
};

// A shorter list is easier to read without headings.
const GROUPED_MIN = 20;

const examples: Readonly<Record<string, readonly string[]>> = {
  quantd: ['choose org/name --fits 16GB', 'quantize org/name --fits 16GB --best --out models'],
  choose: ['choose org/name --fits 16GB', 'choose ./checkpoint --fits 8GB'],
  quantize: [
    'quantize org/name --fits 16GB --best --out models',
    'quantize ./checkpoint --type Q4_K_M,Q8_0 --out models',
    'quantize ./adapter --fits 8GB --best --out models --ollama my-model',
  ],
  import: ['import model-Q4_K_M.gguf --ollama my-model', 'import model-Q4_K_M.gguf --lm-studio'],
  release: [
    'release org/name --best --out releases',
    'release org/one org/two --type Q4_K_M,Q8_0 --out releases --detach',
  ],
  plan: ['plan org/name --type Q4_K_M', 'plan org/name --fits 16GB --best'],
  score: ['score org/name model-Q4_K_M.gguf', 'score ./checkpoint models/*.gguf'],
  imatrix: [
    'imatrix org/name --out imatrix.gguf',
    'imatrix org/name --calibration my-text.txt --out imatrix.gguf',
  ],
  convert: [
    'convert org/name --type BF16 --out model-BF16.gguf',
    'convert ./checkpoint --type F16 --out model-F16.gguf',
  ],
};

/** For commander's `configureHelp`. */
export function groupItems<Item extends Command | Option>(
  _all: Item[],
  visible: Item[],
  headingOf: (item: Item) => string,
): Map<string, Item[]> {
  const [first] = visible;
  if (first === undefined) return new Map();
  if (visible.length < GROUPED_MIN) return new Map([[headingOf(first), visible]]);
  const isOption = 'flags' in first;
  const groups = Object.entries(isOption ? optionGroups : commandGroups).map(([heading, names]) => {
    const items = names.split(/\s+/).flatMap((name) => visible.filter((it) => it.name() === name));
    return [heading, items] as const;
  });
  const rest = visible.filter((item) => !groups.some(([, items]) => items.includes(item)));
  // Nothing to set apart if most of a command's options are its own.
  if (rest.length > visible.length / 2) return new Map([[headingOf(first), visible]]);
  return new Map([...groups, [isOption ? 'Other options:' : 'Other commands:', rest]]);
}

export function addExamples(program: CommandUnknownOpts): void {
  for (const command of [program, ...program.commands]) {
    const lines = examples[command.name()]?.map((line) => `  $ quantd ${line}`);
    if (lines !== undefined) command.addHelpText('after', ['\nExamples:', ...lines].join('\n'));
  }
}
