/** Interpreters that follow Python's Jinja where @huggingface/jinja does not. */

import { Interpreter } from '@huggingface/jinja';

interface JinjaValue {
  readonly type: string;
  readonly value: unknown;
}

interface JinjaNode {
  readonly type: string;
  readonly value?: unknown;
  readonly callee?: JinjaNode;
  readonly args?: readonly JinjaNode[];
  readonly operator?: { readonly value: string };
}

const pythonNames = new Map<unknown, string>([
  [true, 'True'],
  [false, 'False'],
]);

/** Follows Python's Jinja where the library would print the arguments of a tool call differently. */
export class PythonInterpreter extends Interpreter {
  evaluate(node: JinjaNode | undefined, scope: unknown): JinjaValue {
    const result: JinjaValue = super.evaluate(node, scope);
    const name = pythonNames.get(result.value);
    if (name !== undefined) result.toString = () => name;
    // Where Python refuses to add a mapping to a string, the library appends this.
    if (node?.operator?.value === '+' && typeof result.value === 'string') {
      if (result.value.endsWith('[object Map]'))
        throw new Error('cannot add a mapping to a string');
    }
    return result;
  }

  applyFilter(operand: JinjaValue, filter: JinjaNode, scope: unknown): JinjaValue {
    const name = operand.type === 'NullValue' ? 'None' : pythonNames.get(operand.value);
    if (filter.value !== 'string' || name === undefined) {
      return super.applyFilter(operand, filter, scope);
    }
    return super.evaluate({ type: 'StringLiteral', value: name }, scope);
  }
}

/** Adds what templates use to print the definitions of tools. */
export class ToolsInterpreter extends PythonInterpreter {
  override evaluate(node: JinjaNode | undefined, scope: unknown): JinjaValue {
    if (node?.callee?.value !== 'dict') return super.evaluate(node, scope);
    // A namespace is built from the same arguments.
    const { value } = super.evaluate(
      { ...node, callee: { type: 'Identifier', value: 'namespace' } },
      scope,
    );
    return Object.assign(super.evaluate({ type: 'ObjectLiteral', value: new Map() }, scope), {
      value,
    });
  }

  override applyFilter(operand: JinjaValue, filter: JinjaNode, scope: unknown): JinjaValue {
    const { value } = operand;
    if (filter.value === 'string' && (Array.isArray(value) || value instanceof Map))
      return this.evaluate({ type: 'StringLiteral', value: repr(operand) }, scope);
    const [test, argument] = filter.args ?? [];
    if (filter.callee?.value !== 'reject' || test?.value !== 'in' || !Array.isArray(value))
      return super.applyFilter(operand, filter, scope);
    const rejected = new Set((this.evaluate(argument, scope).value as JinjaValue[]).map(repr));
    const kept = value.filter((item) => !rejected.has(repr(item)));
    return Object.assign(this.evaluate({ type: 'ArrayLiteral', value: [] }, scope), {
      value: kept,
    });
  }
}

/** Python's `repr` of a value from JSON. */
function repr(item: JinjaValue): string {
  const { type, value } = item;
  if (Array.isArray(value)) return `[${value.map(repr).join(', ')}]`;
  if (value instanceof Map)
    return `{${[...value].map(([key, each]) => `${quote(key)}: ${repr(each)}`).join(', ')}}`;
  if (typeof value === 'string') return quote(value);
  return type === 'NullValue' ? 'None' : (pythonNames.get(value) ?? String(item));
}

function quote(text: string): string {
  const json = JSON.stringify(text);
  if (text.includes("'") && !text.includes('"')) return json;
  return `'${json.slice(1, -1).replaceAll('\\"', '"').replaceAll("'", "\\'")}'`;
}
