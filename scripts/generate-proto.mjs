// Makes the types of peer.proto's messages, and the table that proto/peer/peer-codec.ts reads and checks them by.
//   node scripts/generate-proto.mjs      writes build/proto/peer.js and operations.js, with their types
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';
import { generateOperations } from './generate-operations.mjs';

const at = (name) => fileURLToPath(new URL(`../${name}`, import.meta.url));
const NAME_CHARACTERS_MAX = 128;
const SENTENCE_CHARACTERS_MAX = 2048;

const dashed = (name) => name.replaceAll('_', '-');
const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const comment = (text, indent = '') => {
  const lines = (text ?? '').split('\n').filter((line) => line !== '');
  if (lines.length === 0) return '';
  return `${indent}/**\n${lines.map((line) => `${indent} * ${line}\n`).join('')}${indent} */\n`;
};

/** The smallest and the largest value or length that a field may have. */
function range(field, option) {
  const { type } = field;
  if (type === 'string') {
    const free = option('sentence');
    const max = free ? SENTENCE_CHARACTERS_MAX : NAME_CHARACTERS_MAX;
    return { min: free ? 0 : 1, max: option('max') ?? max };
  }
  if (type === 'bytes') return { min: option('min') ?? option('max'), max: option('max') };
  const max = type === 'uint32' ? 2 ** 32 - 1 : Number.MAX_SAFE_INTEGER;
  return { min: option('min') ?? 0, max: option('max') ?? max };
}

/** What the codec has to know of a field; see FieldTable there. */
function tableOf(field) {
  const option = (name) => field.options?.[`(${name})`];
  const { id, name, repeated } = field;
  const found = { id, name, key: camel(name), ...limitsOf(field, option) };
  for (const each of ['like', 'sentence', 'ascending'])
    if (option(each)) found[each] = option(each);
  if (repeated) Object.assign(found, { isList: true, most: option('most') });
  if (field.options?.proto3_optional) found.isOptional = true;
  const isBounded = !(repeated || found.type === 'digests') || found.most > 0;
  if (isBounded && Object.values(found).every((value) => value !== undefined)) return found;
  throw new Error(`peer.proto: ${field.parent.name}.${name} has no limit`);
}

/** The type of a field, and the limits of one value. */
function limitsOf(field, option) {
  const { type } = field;
  const to = field.resolve().resolvedType;
  if (to !== null) return { type: 'message', of: to.name };
  if (option('digests')) return { type: 'digests', most: option('digests') };
  if (type === 'bool' || type === 'double') return { type };
  return { type: option('hex') ? 'hex' : type, ...range(field, option) };
}

const types = {
  ...{ string: 'string', hex: 'string', bool: 'boolean', bytes: 'Uint8Array' },
  ...{ uint32: 'number', uint64: 'number', double: 'number', digests: 'readonly Uint8Array[]' },
};

function typeOf({ type, of, isList }) {
  const one = types[type] ?? of;
  return isList ? `readonly ${one}[]` : one;
}

/** Writes peer.js, operations.js and their types into `build/proto/`. */
export function generateProto() {
  const source = readFileSync(at('proto/peer/peer.proto'), 'utf8');
  const { root } = protobuf.parse(source, { alternateCommentMode: true, keepCase: true });
  const all = root.lookup('quantd').nestedArray.filter((each) => each instanceof protobuf.Type);
  const kinds = new Map();
  const tables = {};
  const unions = [];
  for (const message of all) {
    const fields = message.fieldsArray.map(tableOf);
    const isUnion = fields.some(({ id }) => message.fieldsById[id].partOf?.fieldsArray.length > 1);
    tables[message.name] = { fields, ...(isUnion && { isUnion }) };
    if (!isUnion) continue;
    for (const { name, of } of fields) kinds.set(of, dashed(name));
    unions.push(
      `export type ${message.name} =\n${fields.map(({ of }) => `  | ${of}`).join('\n')};\n`,
    );
  }
  const interfaces = all.flatMap((message) => {
    const { fields, isUnion } = tables[message.name];
    if (isUnion) return [];
    const kind = kinds.get(message.name);
    if (kind !== undefined) tables[message.name].kind = kind;
    const lines = fields.map((field) => {
      const optional = field.isOptional ? ['?', ' | undefined'] : ['', ''];
      const doc = comment(message.fieldsById[field.id].comment, '  ');
      return `${doc}  readonly ${field.key}${optional[0]}: ${typeOf(field)}${optional[1]};\n`;
    });
    const first = kind === undefined ? '' : `  readonly kind: '${kind}';\n`;
    return [
      `${comment(message.comment)}export interface ${message.name} {\n${first}${lines.join('')}}\n`,
    ];
  });
  mkdirSync(at('build/proto'), { recursive: true });
  const head = '// Made from proto/peer.proto by scripts/generate-proto.mjs.\n';
  writeIfChanged(
    at('build/proto/peer.js'),
    `${head}export const tables = ${JSON.stringify(tables, undefined, 1)};\n`,
  );
  const declared = 'export declare const tables: Record<string, unknown>;\n';
  writeIfChanged(
    at('build/proto/peer.d.ts'),
    [head + declared, ...interfaces, ...unions].join('\n'),
  );
  const operations = generateOperations(readFileSync(at('kernels/layer/operations.inc'), 'utf8'));
  writeIfChanged(at('build/proto/operations.js'), operations.code);
  writeIfChanged(at('build/proto/operations.d.ts'), operations.declarations);
}

/** Another test process may be reading the file. */
function writeIfChanged(path, text) {
  if (!existsSync(path) || readFileSync(path, 'utf8') !== text) writeFileSync(path, text);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) generateProto();
