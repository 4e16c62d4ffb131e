/** Interpreters that follow Python's Jinja where @huggingface/jinja does not. */

import { Environment, Interpreter } from '@huggingface/jinja';
import {
  type Call,
  filters,
  MissingBuiltin,
  runTest,
  stringMethods,
  TEXT_FILTERS,
} from './jinja-builtins.ts';
import { TEST_FILTER } from './jinja-syntax.ts';
import {
  contains,
  isEqual,
  isTrue,
  isUndefined,
  type JinjaNode,
  type JinjaValue,
  listItems,
  pythonNames,
  toList,
  toMapping,
  toText,
  toValue,
} from './jinja-values.ts';

/** Follows Python's Jinja where the library would print the arguments of a tool call differently. */
export class BasicInterpreter extends Interpreter {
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

/** Hands a value to the library, which would otherwise evaluate its expression a second time. */
const evaluated = (value: JinjaValue): JinjaNode => ({ type: 'Evaluated', value });
const identifier = (value: string): JinjaNode => ({ type: 'Identifier', value });

/** For the methods that the library does not declare. A test of each construct shows if they change. */
const library = Interpreter.prototype;

const LIBRARY_FILTERS =
  /^(?:abs|capitalize|dictsort|float|indent|int|items|join|lower|replace|reverse|sort|title|tojson|trim|upper)$/;

/** Adds the rest of what both transformers and llama.cpp can render. */
export class FullInterpreter extends BasicInterpreter {
  // The library throws at `break` and `continue`, and so loses what the iteration has printed.
  #jump: string | undefined;
  readonly #loopBodies = new WeakSet<object>();

  override evaluate(node: JinjaNode | undefined, scope: unknown): JinjaValue {
    const result = (node && this.#evaluateOwn(node, scope)) ?? super.evaluate(node, scope);
    // The library takes every key of a mapping for a string.
    if (result.type === 'StringValue' && typeof result.value === 'number')
      return toValue(result.value);
    // The library would print lists and mappings as JSON.
    if (/^(?:Boolean|Array|Object)Value$/.test(result.type)) result.toString = () => toText(result);
    return result;
  }

  override applyFilter(operand: JinjaValue, filter: JinjaNode, scope: unknown): JinjaValue {
    const name = String((filter.callee ?? filter).value);
    const call = this.#readCall(filter, scope);
    if (name === TEST_FILTER) {
      const [test = operand, isNegated, argument] = call.positional;
      return toValue(runTest(toText(test), operand, argument) !== isTrue(isNegated));
    }
    // A list stays one, so that a template that needs a string refuses content in parts.
    const isText = TEXT_FILTERS.includes(name) && Object(operand.value) !== operand.value;
    const subject = isText ? toValue(toText(operand)) : operand;
    const own = filters.get(name)?.(subject, call);
    if (own !== undefined) return own;
    const isBare = filter.args?.length === 0 && name !== 'replace';
    try {
      return super.applyFilter(subject, isBare ? identifier(name) : filter, scope);
    } catch (cause) {
      // For one of the filters that it has, the library says the same of an operand of another type.
      if (LIBRARY_FILTERS.test(name)) throw cause;
      throw new MissingBuiltin(`unknown filter: ${name}`, { cause });
    }
  }

  renderFor(loop: JinjaNode, scope: unknown): string {
    const { iterable, body = [] } = loop;
    const isFiltered = iterable?.type === 'SelectExpression';
    const items = listItems(this.evaluate(isFiltered ? iterable.lhs : iterable, scope));
    const list = evaluated(toList(items));
    this.#loopBodies.add(body);
    const text: string = library.renderFor.call(
      this,
      { ...loop, iterable: isFiltered ? { ...iterable, lhs: list } : list },
      scope,
    );
    this.#jump = undefined;
    return text;
  }

  renderBlock(statements: readonly JinjaNode[], outer: unknown): string {
    const isIteration = this.#loopBodies.has(statements);
    // The library would keep the variables of one iteration for the next.
    const scope = isIteration ? new Environment(outer) : outer;
    let text = '';
    for (const statement of statements) {
      if (this.#jump !== undefined) break;
      if (statement.type === 'Break' || statement.type === 'Continue') this.#jump = statement.type;
      else text += library.renderBlock.call(this, [statement], scope);
    }
    if (this.#jump === 'Continue' && isIteration) this.#jump = undefined;
    return text;
  }

  /** Undefined for the nodes that the library evaluates as Python does. */
  #evaluateOwn(node: JinjaNode, scope: unknown): JinjaValue | undefined {
    switch (node.type) {
      case 'Evaluated':
        return node.value as JinjaValue;
      // The library can neither unpack a tuple in a loop nor write it as JSON.
      case 'TupleLiteral':
        return super.evaluate({ ...node, type: 'ArrayLiteral' }, scope);
      case 'TestExpression': {
        const operand = this.evaluate(node.operand, scope);
        return toValue(runTest(String(node.test?.value), operand) !== node.negate);
      }
      case 'ObjectLiteral': {
        const entries = [...(node.value as Map<JinjaNode, JinjaNode>)].map(
          ([key, item]) => [this.evaluate(key, scope).value, this.evaluate(item, scope)] as const,
        );
        return toMapping(new Map(entries));
      }
      case 'BinaryExpression':
        return this.#evaluateOperator(node, scope);
      case 'MemberExpression':
        return this.#evaluateIndex(node, scope);
      case 'CallExpression':
        return this.#evaluateCall(node, scope);
      default:
        return undefined;
    }
  }

  #evaluateOperator(node: JinjaNode, scope: unknown): JinjaValue | undefined {
    const operator = node.operator?.value ?? '';
    if (!['==', '!=', 'in', 'not in', '~', '*'].includes(operator)) return undefined;
    const [left, right] = [this.evaluate(node.left, scope), this.evaluate(node.right, scope)];
    if (operator === '~') return toValue(toText(left) + toText(right));
    if (operator.endsWith('=')) return toValue(isEqual(left, right) === (operator === '=='));
    if (operator.endsWith('in')) return toValue(contains(right, left) === (operator === 'in'));
    const [text, times] = typeof left.value === 'string' ? [left, right] : [right, left];
    if (typeof text.value === 'string' && times.type === 'IntegerValue')
      return toValue(text.value.repeat(Math.max(0, Number(times.value))));
    return super.evaluate({ ...node, left: evaluated(left), right: evaluated(right) }, scope);
  }

  #evaluateIndex(node: JinjaNode, scope: unknown): JinjaValue | undefined {
    if (!node.computed || node.property?.type === 'SliceExpression') return undefined;
    const [object, key] = [this.evaluate(node.object, scope), this.evaluate(node.property, scope)];
    if (object.value instanceof Map && typeof key.value !== 'string')
      return object.value.get(key.value) ?? toValue(undefined);
    if (isUndefined(key)) return key;
    return super.evaluate({ ...node, object: evaluated(object), property: evaluated(key) }, scope);
  }

  #evaluateCall(node: JinjaNode, scope: unknown): JinjaValue | undefined {
    const { callee } = node;
    // A namespace is built from the same arguments.
    if (callee?.value === 'dict')
      return toMapping(super.evaluate({ ...node, callee: identifier('namespace') }, scope).value);
    if (callee?.type !== 'MemberExpression' || callee.computed) return undefined;
    const [object, name] = [this.evaluate(callee.object, scope), String(callee.property?.value)];
    const method = typeof object.value === 'string' ? stringMethods.get(name) : undefined;
    const own = method?.(object, this.#readCall(node, scope));
    if (own !== undefined) return own;
    const bound = super.evaluate({ ...callee, object: evaluated(object) }, scope);
    if (isUndefined(bound)) throw new Error(`${object.type} has no method ${name}`);
    return super.evaluate({ ...node, callee: evaluated(bound) }, scope);
  }

  #readCall({ args = [] }: JinjaNode, scope: unknown): Call {
    const [positional, named] = library.evaluateArguments.call(this, args, scope);
    const filter: Call['filter'] = (name, operand, given) => {
      const node = { type: 'CallExpression', callee: identifier(name), args: given.map(evaluated) };
      return this.applyFilter(operand, node, scope);
    };
    return { positional, named, filter };
  }
}
