// @ts-check
// Makes the type `Operation`, and the lists of its fields that name a register or a weight, from the kernels' table.

/** The TypeScript type of each type of a field. @type {Record<string, string>} */
const TYPES = {
  ...{ Register: 'Register', Weight: 'TensorName', Vector: 'TensorName' },
  ...{ Truth: 'boolean', Flag: 'true' },
  ...{ Number: 'number', Size: 'number', Count: 'number', Used: 'number', Real: 'number' },
  ...{ Activation: 'Activation', Function: 'UnaryFunction', Scoring: 'Scoring' },
  ExpertActivation: "Activation | 'situ' | 'relu2'",
  Pairing: "'neighbours' | 'neighbours back'",
  NumberPair: 'readonly [number, number]',
};

// A macro, with the comment lines directly above it.
const STEP = /^((?:\/\/.*\n)*)STEP(?:_LIKE)?\((\w+), "(.+?)",(.*\n(?:.+\n)*)/gm;
const FIELD = /((?:\/\/.*\n *)*)(FIELD|OPTION|ALIAS)\((\w+), (\w+)/g;

/** @param {string} lines */
const toDoc = (lines) => (lines ? `/** ${lines.replaceAll('//', '').trim()} */\n` : '');

/** @param {string} body */
function parseFields(body) {
  return [...body.matchAll(FIELD)].map(([, comment = '', macro, type = '', member = '']) => {
    if (!Object.hasOwn(TYPES, type))
      throw new Error(`operations.inc: ${member} has the unknown type ${type}`);
    const name = member.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
    const mark = macro === 'OPTION' ? '?' : '';
    return { name, type, line: `${toDoc(comment)}readonly ${name}${mark}: ${TYPES[type]};\n` };
  });
}

/** @param {string} table the text of kernels/layer/operations.inc */
export function generateOperations(table) {
  /** @type {Map<string, ReturnType<typeof parseFields>>} */
  const structs = new Map();
  const members = [...table.matchAll(STEP)].map(
    ([, comment = '', struct = '', kind, body = '']) => {
      const fields = structs.get(body.replace(')', '').trim()) ?? parseFields(body);
      structs.set(struct, fields);
      return `${toDoc(comment)}| {\nreadonly kind: '${kind}';\n${fields.map(({ line }) => line).join('')}}`;
    },
  );
  const all = [...structs.values()].flat();
  const lists = Object.entries({ registerFields: 'Register', weightFields: 'TensorName' });
  const code = lists.map(([list, wanted]) => {
    const names = new Set(all.flatMap(({ name, type }) => (TYPES[type] === wanted ? name : [])));
    return `export const ${list} = ${JSON.stringify([...names])};\n`;
  });
  const declarations = [
    "import type { Activation, Register, Scoring, TensorName, UnaryFunction } from '../../proto/operations.ts';",
    ...lists.map(([list]) => `export declare const ${list}: readonly string[];`),
    `export type Operation =\n${members.join('\n')};\n`,
  ];
  return { code: code.join(''), declarations: declarations.join('\n') };
}
