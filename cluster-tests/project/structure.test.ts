/** The rules of the code's shape that the linter cannot know. */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';

const root = fileURLToPath(new URL('../..', import.meta.url));
const FILES_MAX = 30;

function filesBelow(directory: string, ending: RegExp): string[] {
  return readdirSync(join(root, directory), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && ending.test(entry.name))
    .map((entry) => relative(root, join(entry.parentPath, entry.name)));
}

const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const typescript = ['proto', 'daemon', 'cli', 'cluster-tests'].flatMap((folder) =>
  filesBelow(folder, /\.tsx?$/),
);
const native = filesBelow('kernels', /\.(cpp|h)$/);
const scripts = [...filesBelow('scripts', /\.mjs$/), ...filesBelow('kernels', /\.mjs$/)];
const code = [...typescript, ...native, ...scripts].filter((file) => !file.includes('.generated.'));

/** `file:line` of every line of `files` that `pattern` matches. */
function linesWith(files: readonly string[], pattern: RegExp): string[] {
  return files.flatMap((file) =>
    read(file)
      .split('\n')
      .flatMap((line, index) => (pattern.test(line) ? [`${file}:${index + 1}`] : [])),
  );
}

test('finds source files to check', () => {
  expect(typescript.length).toBeGreaterThan(50);
  expect(native.length).toBeGreaterThan(10);
});

test(`no folder has more than ${FILES_MAX} files, not counting tests`, () => {
  const folders = ['proto', 'daemon', 'cli', 'kernels', 'scripts', 'cluster-tests']
    .flatMap((folder) => filesBelow(folder, /(?<!\.test\.ts)$/))
    .map((file) => dirname(file));
  const crowded = [...new Set(folders)].filter(
    (folder) => folders.filter((other) => other === folder).length > FILES_MAX,
  );
  expect(crowded).toEqual([]);
});

test('every file starts with a comment that states its purpose', () => {
  // A .cpp whose .h tells it need not tell it again.
  const silent = code.filter(
    (file) =>
      !native.includes(file.replace(/\.cpp$/, '.h')) &&
      !/^(#!.*\n)?(\/\*\*|\/\/|#pragma once\n+\/\/)/.test(read(file)) &&
      !/\.test\.ts$/.test(file),
  );
  expect(silent).toEqual([]);
});

describe('layers', () => {
  const core = typescript.filter(
    (file) => /^daemon\/core\//.test(file) && !/\.test\.ts$/.test(file),
  );

  test('the core has no async code and no randomness', () => {
    expect(linesWith(core, /\basync\b|\bawait\b|Math\.random|\bPromise</)).toEqual([]);
  });

  test('the core imports only itself, proto/ and assert', () => {
    const allowed = /^(daemon\/core\/|proto\/|daemon\/util\/assert\.ts$)/;
    const outside = imports.filter(({ from, to }) => core.includes(from) && !allowed.test(to));
    expect([...linesWith(core, /from '(?!\.)/), ...outside]).toEqual([]);
  });

  test('util/ imports nothing from the rest of the daemon', () => {
    const own = imports.filter(({ from }) => from.startsWith('daemon/util/'));
    expect(own.filter(({ to }) => !/^(daemon\/util|proto)\//.test(to))).toEqual([]);
  });

  test('core/ contains only folders', () => {
    expect(core.filter((file) => file.split('/').length === 3)).toEqual([]);
  });

  test('core/ and roles/ never check the operating system', () => {
    const files = typescript.filter((file) =>
      /^daemon\/(core|roles)\/.*(?<!\.test)\.ts$/.test(file),
    );
    expect(linesWith(files, /process\.platform|proto\/system\//)).toEqual([]);
  });

  test('files are renamed and deleted with retries, and the CLI makes portable paths', () => {
    const program = typescript.filter(
      (file) => /^(daemon|cli)\//.test(file) && !/\/system\/|\.test\.ts$/.test(file),
    );
    expect(linesWith(program, /\b(rename|rm)\b.* from 'node:fs\/promises'/)).toEqual([]);
    const cli = program.filter((file) => file.startsWith('cli/'));
    expect(linesWith(cli, /\b(resolve|relative)\b.* from 'node:path'/)).toEqual([]);
  });

  test('ports contain only types', () => {
    expect(
      linesWith(
        filesBelow('daemon/ports', /\.ts$/),
        /^import (?!type)|^export (const|function|class|let)/,
      ),
    ).toEqual([]);
  });

  test('code outside adapters/ imports only allowlisted packages', () => {
    const imports = typescript
      .filter((file) => !/\.test\.ts$|^cluster-tests\//.test(file))
      .filter((file) => !file.startsWith('daemon/adapters/'))
      .flatMap((file) =>
        [...read(file).matchAll(/from '([^'.][^']*)'/g)].map(
          (match) => `${file.split('/')[0]}: ${match[1]}`,
        ),
      )
      .filter((entry) => !entry.includes(': node:'));
    expect([...new Set(imports)].sort()).toEqual([
      'cli: @commander-js/extra-typings',
      'cli: commander',
      'cli: log-update',
      'cli: preact',
      'cli: preact/hooks',
      'cli: tar',
      'cli: zod',
      'proto: @exodus/bytes/encoding-lite.js',
      'proto: protobufjs/minimal.js',
      'proto: zod',
    ]);
  });
});

/** Every import of a file of the program by another; what tests import is their affair. */
const imports = typescript
  .filter((file) => /^(proto|cli|daemon)\//.test(file) && !/\.test\.ts$/.test(file))
  .flatMap((file) =>
    [...read(file).matchAll(/(?:from |import\()'(\.[^']+)'/g)].map(([, target = '']) => ({
      from: file,
      to: normalize(join(dirname(file), target)),
    })),
  );

/** The imports that lead in a circle, where `placeOf` says which files count as one. */
function circles(placeOf: (file: string) => string): string[] {
  let left = imports.filter(({ from, to }) => placeOf(from) !== placeOf(to));
  for (let count = -1; count !== left.length;) {
    count = left.length;
    const importing = new Set(left.map(({ from }) => placeOf(from)));
    const imported = new Set(left.map(({ to }) => placeOf(to)));
    // Whatever imports nothing, or is imported by nothing, is in no circle.
    left = left.filter(({ from, to }) => importing.has(placeOf(to)) && imported.has(placeOf(from)));
  }
  return left.map(({ from, to }) => `${from} imports ${to}`);
}

test('the math of the kernels includes no other folder, so that every back end can compile it', () => {
  const math = native.filter((file) => file.startsWith('kernels/math/'));
  expect(math.length).toBeGreaterThan(20);
  expect(linesWith(math, /^#include "(?!math\/)/)).toEqual([]);
});

test('there are no import cycles between files', () => {
  expect(circles((file) => file)).toEqual([]);
});

test('there are no import cycles between modules', () => {
  // The files of daemon/ itself are above the modules.
  const moduleOf = (file: string): string =>
    /^(daemon\/(core|roles|adapters)\/[^/]+|daemon\/[^/]+|cli|proto)(?=\/)/.exec(file)?.[0] ?? file;
  expect(circles(moduleOf)).toEqual([]);
});

test("there are no import cycles between a module's folders", () => {
  // Files beside subfolders may be above them (cli/main.ts) or below them (cli/format.ts).
  const parents = new Set(imports.map(({ from }) => dirname(dirname(from))));
  expect(circles((file) => (parents.has(dirname(file)) ? file : dirname(file)))).toEqual([]);
});

describe('modules', () => {
  const modules = ['daemon/roles', 'daemon/adapters'].flatMap((floor) =>
    readdirSync(join(root, floor), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => `${floor}/${name}`),
  );
  const head = (module: string): string => `${module}/README.md`;
  /** The files that a module's head names as entry points; undefined where every file is one. */
  const entryPointsOf = (module: string): string[] | undefined => {
    const [, entryPoints = ''] = /^Entry points:(.*?)^\S/ms.exec(read(head(module))) ?? [];
    if (entryPoints.startsWith(' every file')) return undefined;
    return [...entryPoints.matchAll(/^ {4}(\S+\.ts) /gm)].map(([, file]) => `${module}/${file}`);
  };

  test.each(modules)(
    '%s is imported only through its entry points, and all of them are used',
    (module) => {
      const entries = imports.filter(
        ({ from, to }) => dirname(to) === module && !from.startsWith(`${module}/`),
      );
      const entryPoints = entryPointsOf(module);
      const wrong = entries
        .filter(({ to }) => entryPoints !== undefined && !entryPoints.includes(to))
        .map(
          ({ from, to }) =>
            `${from} imports ${to}. Use an entry point of ${head(module)}, or name it there.`,
        );
      expect(wrong).toEqual([]);
      const unused = (entryPoints ?? [])
        .filter((entryPoint) => !entries.some(({ to }) => to === entryPoint))
        .map(
          (entryPoint) => `${entryPoint} is an unused entry point. Take it out of ${head(module)}.`,
        );
      expect(unused).toEqual([]);
    },
  );
});

describe('"Where do I change it?"', () => {
  /** Without the two lines of the table's head. */
  const rowsOf = (page: string): string[] => {
    const [, section = ''] = read(page).split('## Where do I change it?');
    return section
      .split('\n')
      .filter((line) => line.startsWith('|'))
      .slice(2);
  };
  const readmes = ['cli', 'cluster-tests', 'daemon', 'kernels', 'proto'].flatMap((folder) =>
    filesBelow(folder, /README\.md$/),
  );
  const rows = ['ARCHITECTURE.md', ...readmes].flatMap((page) =>
    rowsOf(page).map((row) => [row, dirname(page)] as const),
  );

  test('has rows in ARCHITECTURE.md and in the modules', () => {
    expect(rowsOf('ARCHITECTURE.md')).not.toEqual([]);
    expect(rows.length).toBeGreaterThan(rowsOf('ARCHITECTURE.md').length);
  });

  test.each(rows)('names files that exist: %s', (row, folder) => {
    const cells =
      /^\| [^|]+ \|(?: \[[\w/-]+\]\(([\w/-]+)\/\) \|)? `([^`]+)` \| `([^`]+\.test\.ts)` \|$/.exec(
        row,
      );
    expect(cells, 'each row names a file of a module, and a test').not.toBeNull();
    const [, module = folder, file = '', tested = ''] = cells ?? [];
    const missing = [`${module}/README.md`, `${module}/${file}`, tested].filter(
      (path) => !existsSync(join(root, path)),
    );
    expect(missing).toEqual([]);
  });
});

test('the code has no to-do markers or type-check suppressions', () => {
  const marks = new RegExp(
    ['TO' + 'DO', 'FIX' + 'ME', '@ts-' + 'ignore', '\\bas ' + 'any\\b'].join('|'),
  );
  expect(
    linesWith(
      code.filter((file) => !file.endsWith('structure.test.ts')),
      marks,
    ),
  ).toEqual([]);
});

test('dependency versions are pinned exactly', () => {
  const { dependencies, devDependencies } = JSON.parse(read('package.json')) as Record<
    string,
    Record<string, string>
  >;
  const loose = Object.entries({ ...dependencies, ...devDependencies }).filter(
    ([, version]) => !/^\d+\.\d+\.\d+$/.test(version),
  );
  expect(loose).toEqual([]);
});

test('tests locate build artifacts only through built.ts', () => {
  const tests = typescript.filter((file) => /^cluster-tests\/|\.test\.ts$/.test(file));
  const others = tests.filter((file) => !/\/(built|structure\.test)\.ts$/.test(file));
  expect(linesWith(others, /quantd\.node|daemon\.mjs/)).toEqual([]);
});

test('only proof/ and the pool read unverified bytes', () => {
  const mayRead =
    /^daemon\/(?:ports|adapters\/hub|roles\/proof)\/|\/windows\/pooled-|\/lora\/merged-source\.ts$/;
  const others = typescript.filter((file) => /^daemon\//.test(file) && !mayRead.test(file));
  expect(linesWith(others, /\breadUnverified\b/)).toEqual([]);
});

test('all terminal output goes through writeLines', () => {
  const cli = typescript.filter((file) => /^cli\//.test(file) && !/\.test\.ts$/.test(file));
  // The others write questions, a recipe that comes with quantd, and a mark of their own.
  const others = linesWith(cli, /console\.|\.write\((?!jsonLine\()/);
  expect([...new Set(others.map((place) => place.replace(/:\d+$/, '')))].sort()).toEqual([
    ...[
      'cli/commands/recipe.ts',
      'cli/format.ts',
      // These two have it in the text of other programs.
      'cli/installer/launchers.ts',
      'cli/installer/unpack.ts',
      'cli/read-stdin.ts',
      'cli/run/confirm-run.ts',
    ],
  ]);
});

test('the project contains no machine-specific paths', () => {
  const texts = [
    ...code,
    'README.md',
    'ARCHITECTURE.md',
    'CHANGELOG.md',
    'CONTRIBUTING.md',
    ...filesBelow('docs', /\.md$/),
  ];
  const homes = new RegExp(['/ho' + 'me/', '/ro' + 'ot/', '/wo' + 'rk/', '/Us' + 'ers/'].join('|'));
  expect(linesWith(texts, homes)).toEqual([]);
});

test('the code refers to faults by kind, never by number', () => {
  const program = typescript.filter((file) => !/^cluster-tests\/|\.test\.ts$/.test(file));
  expect(linesWith(program, /(?<!code: )'QD-\d|\/\^?QD-/)).toEqual([]);
});

test('every fault kind has its own code and a remedy', () => {
  const program = typescript.filter((file) => !/^cluster-tests\/|\.test\.ts$/.test(file));
  // A kind's fields are the rest of its line, or the lines that are indented at least as far as its code.
  const KIND = /^( +)code: '(QD-\d{4})',\n((?:\1.*\n)*)|\{ code: '(QD-\d{4})',(.*)/gm;
  const kinds = program.flatMap((file) =>
    [...read(file).matchAll(KIND)].map((match) => ({
      file,
      code: match[2] ?? match[4],
      fields: match[3] ?? match[5] ?? '',
    })),
  );
  expect(kinds).toHaveLength(linesWith(program, /['"`]QD-\d{4}['"`]/).length);
  const codes = kinds.map(({ code }) => code);
  expect(codes.filter((code, index) => codes.indexOf(code) < index)).toEqual([]);
  expect(
    kinds.filter(({ fields }) => !/\b(hint|remedies)(,|:\s+(?!''|""|``|\[\])\S)/.test(fields)),
  ).toEqual([]);
});
