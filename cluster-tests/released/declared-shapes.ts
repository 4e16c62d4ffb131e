/**
 * Declared shapes: what the types of a checkout say of the JSON that it prints, and of its faults.
 *
 *   checkout ──▶ TypeScript's checker ──▶ printed objects by their `type`, files, exit codes of faults
 *
 * Types and not samples: many events need a hub, several machines or bad luck before they come.
 */

import { readFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import {
  isCallExpression,
  isObjectLiteralExpression,
  isPropertyAssignment,
  isShorthandPropertyAssignment,
  isStringLiteral,
  type Node,
  type ObjectLiteralExpression,
} from 'typescript/unstable/ast';
import { API, type Project, SymbolFlags, type Type } from 'typescript/unstable/sync';
import type { Shape } from './shape.ts';

type Fields = { readonly [field: string]: Shape };

export class DeclaredShapes {
  readonly #api: API;
  readonly #root: string;
  readonly #project: Project;

  /** @param root of a checkout with its packages */
  constructor(root: string) {
    this.#root = root;
    this.#api = new API({ cwd: root });
    const config = join(root, 'tsconfig.json');
    const project = this.#api.updateSnapshot({ openProject: config }).getProject(config);
    if (project === undefined) throw new Error(`${config} is no project`);
    this.#project = project;
  }

  close(): void {
    this.#api.close();
  }

  /** Every object that a command prints as a line of JSON, by its `type`. */
  printed(): Record<string, Fields> {
    const printed = new Map<string, Type[]>();
    for (const node of this.#nodes('cli', /printJson\(|JSON\.stringify\(/)) {
      const [line] = isCallExpression(node) ? node.arguments : [];
      if (line === undefined || !isObjectLiteralExpression(line)) continue;
      for (const type of alternativesOf(this.#typeAt(line))) {
        for (const name of this.#lineTypes(line, type)) {
          printed.set(name, [...(printed.get(name) ?? []), type]);
        }
      }
    }
    return Object.fromEntries(
      [...printed].sort().map(([name, types]) => {
        const { type: _, ...fields } = this.#fieldsOf(types);
        return [name, fields];
      }),
    );
  }

  /** The type that `name` stands for in one of the checkout's files. */
  named(file: string, name: string): Shape {
    const found = this.#exportedSymbols(file).find((each) => each.name === name);
    if (found === undefined) throw new Error(`${file} exports no ${name}`);
    return this.#shapeOf([this.#project.checker.getDeclaredTypeOfSymbol(found)]);
  }

  /** The types that a file exports, and the signatures of its functions. */
  exported(file: string): [name: string, shape: Shape][] {
    const { checker } = this.#project;
    return this.#exportedSymbols(file).map((symbol) => {
      const isFunction = (symbol.flags & SymbolFlags.Function) !== 0;
      const signature = isFunction ? checker.getTypeOfSymbol(symbol) : undefined;
      const shape = signature ? checker.typeToString(signature) : this.named(file, symbol.name);
      return [symbol.name, shape];
    });
  }

  #exportedSymbols(file: string) {
    const source = this.#project.program.getSourceFile(join(this.#root, file));
    const module = source && this.#project.checker.getSymbolAtLocation(source);
    return [...(module?.getExports().values() ?? [])].sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** What a process ends with, by the code of the fault. */
  exits(): Fields {
    const exits = new Map<string, string>();
    for (const folder of ['cli', 'daemon', 'proto']) {
      for (const node of this.#nodes(folder, /'QD-\d{4}'/)) {
        if (!isObjectLiteralExpression(node)) continue;
        const code = valueIn(node, 'code');
        const exit = valueIn(node, 'exit');
        if (code === undefined || !isStringLiteral(code) || exit === undefined) continue;
        const type = this.#typeAt(exit);
        if (!type.isNumberLiteralType()) throw new Error(`${code.text} ends with any code`);
        exits.set(code.text, String(type.value));
      }
    }
    return Object.fromEntries([...exits].sort());
  }

  /** Every node of the files below `folder` whose text matches. */
  *#nodes(folder: string, pattern: RegExp): Generator<Node> {
    const { program } = this.#project;
    for (const path of program.getSourceFileNames()) {
      const file = relative(this.#root, path);
      if (!file.startsWith(`${folder}/`) || file.endsWith('.test.ts')) continue;
      if (!pattern.test(readFileSync(path, 'utf8'))) continue;
      const source = program.getSourceFile(path);
      if (source !== undefined) yield* nodesBelow(source);
    }
  }

  #typeAt(node: Node): Type {
    const type = this.#project.checker.getTypeAtLocation(node);
    if (type === undefined) throw new Error(`nothing is known of ${node.getText()}`);
    return type;
  }

  /** An event has its `type` in its type; elsewhere it is written where the line is put together. */
  #lineTypes(line: ObjectLiteralExpression, type: Type): string[] {
    const written = valueIn(line, 'type');
    if (written !== undefined) {
      return [written, ...nodesBelow(written)].flatMap((node) =>
        isStringLiteral(node) ? [node.text] : [],
      );
    }
    const { checker } = this.#project;
    const symbol = checker.getPropertyOfType(type, 'type');
    const declared = symbol && checker.getTypeOfSymbol(symbol);
    return declared?.isStringLiteralType() ? [declared.value] : [];
  }

  #shapeOf(types: readonly Type[]): Shape {
    const kinds = types.flatMap(alternativesOf).filter((type) => nameOf(type) !== 'undefined');
    const objects: Type[] = kinds.filter(
      (type) => type.isObjectType() || type.isIntersectionType(),
    );
    const [first] = objects;
    if (first === undefined) return kindsText(kinds);
    const primitives = kinds.filter((type) => !objects.includes(type));
    if (primitives.length > 0) return { either: kindsText(primitives), or: this.#shapeOf(objects) };
    const { checker } = this.#project;
    // Its fields depend on the version of Node.
    if (checker.typeToString(first) === 'AbortSignal') return 'AbortSignal';
    if (checker.isTupleType(first))
      return this.#entriesOf(first).map((own) => this.#shapeOf([own]));
    if (!checker.isArrayType(first)) return this.#fieldsOf(objects);
    return [this.#shapeOf(objects.flatMap((list) => this.#entriesOf(list)))];
  }

  #entriesOf(list: Type): readonly Type[] {
    return list.isTypeReference() ? this.#project.checker.getTypeArguments(list) : [];
  }

  /** Of objects that are of one of these types: what only some of them have may be absent. */
  #fieldsOf(types: readonly Type[]): Fields {
    const { checker } = this.#project;
    const fields = new Map<string, { types: Type[]; isOptional: boolean }>();
    for (const type of types) {
      for (const { valueType } of checker.getIndexInfosOfType(type)) {
        fields.set('*', { types: [valueType], isOptional: false });
      }
      for (const symbol of checker.getPropertiesOfType(type)) {
        const field = fields.get(symbol.name) ?? { types: [], isOptional: false };
        field.types.push(checker.getTypeOfSymbol(symbol) ?? checker.getUnknownType());
        field.isOptional ||= (symbol.flags & SymbolFlags.Optional) !== 0;
        fields.set(symbol.name, field);
      }
    }
    return Object.fromEntries(
      [...fields].map(([name, { types: own, isOptional }]) => {
        const mayLack = isOptional || (name !== '*' && own.length < types.length);
        return [mayLack ? `${name}?` : name, this.#shapeOf(own)];
      }),
    );
  }
}

function* nodesBelow(node: Node): Generator<Node> {
  const children: Node[] = [];
  node.forEachChild((child) => {
    children.push(child);
  });
  for (const child of children) {
    yield child;
    yield* nodesBelow(child);
  }
}

/** What stands behind `name:` in an object as it is written, or the variable of that name. */
function valueIn({ properties }: ObjectLiteralExpression, name: string): Node | undefined {
  for (const property of properties) {
    if (isPropertyAssignment(property) && property.name.getText() === name) {
      return property.initializer;
    }
    if (isShorthandPropertyAssignment(property) && property.name.getText() === name) {
      return property.name;
    }
  }
  return undefined;
}

function kindsText(types: readonly Type[]): string {
  const names = new Set(types.map(nameOf));
  const isAnyText = names.has('string');
  return [...names]
    .filter((name) => !(isAnyText && name.startsWith("'")))
    .sort()
    .join(' | ');
}

const alternativesOf = (type: Type): readonly Type[] =>
  type.isUnionType() ? type.getTypes() : [type];

function nameOf(type: Type): string {
  if (type.isStringLiteralType()) return `'${type.value}'`;
  if (type.isNumberLiteralType()) return 'number';
  if (type.isBooleanLiteralType()) return 'boolean';
  if (type.isTemplateLiteralType()) return 'string';
  return type.isIntrinsicType() ? type.intrinsicName : 'unknown';
}
