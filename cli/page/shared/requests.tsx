/** Sends the page's requests to its server (daemon/adapters/api/page-routes.ts), and reads what commands print. */

import { useEffect, useRef, useState } from 'preact/hooks';
import type { RunEvent } from '../../../proto/events/events.ts';
import type { ResolvedFolder, ResolvedModel } from '../../../proto/page/answers.ts';
import type { CompleteChoice } from '../../../proto/reports/choice.ts';
import type { Failure } from './sentences.ts';

/** A line of a command's `--json`. */
export type Line =
  RunEvent | ResolvedModel | ResolvedFolder | ({ readonly type: 'choice' } & CompleteChoice);

type Answer<Value> =
  | { readonly value: Value; readonly fault?: undefined }
  | { readonly value?: undefined; readonly fault: Failure };

export interface Output {
  readonly lines: readonly Line[];
  readonly fault?: Failure | undefined;
  readonly isOver: boolean;
}

const POLL_MS = 2000;
const NO_OUTPUT: Output = { lines: [], isOver: false };
const NO_ANSWER: Failure = { what: 'quantd did not answer', remedies: [{ kind: 'retry' }] };

export async function post<Value>(path: string, body?: object): Promise<Answer<Value>> {
  try {
    const answer = await fetch(path, { method: 'POST', body: JSON.stringify(body) });
    return answer.ok ? { value: await answer.json() } : { fault: await answer.json() };
  } catch {
    return { fault: NO_ANSWER };
  }
}

/** Reads a resource again whenever `version` changes, and keeps the last value meanwhile. */
export function useResource<Value>(
  path: string,
  version: unknown,
  onRead?: () => void,
): Value | undefined {
  const [value, setValue] = useState<Value>();
  useEffect(() => {
    const outdated = new AbortController();
    void fetch(path, { signal: outdated.signal })
      .then(async (answer) => answer.ok && setValue(await answer.json()))
      // The page says that the daemon is gone, and changes `version` when it is back.
      .catch(() => undefined)
      .then(onRead);
    return () => outdated.abort();
  }, [path, version]);
  return value;
}

/** As `useResource`, for what may change at any time. It is read again after each pause. */
export function usePolled<Value>(path: string, version: unknown): Value | undefined {
  const [round, setRound] = useState(0);
  const next = (): number => window.setTimeout(() => setRound((last) => last + 1), POLL_MS);
  const timer = useRef<number>(undefined);
  return useResource<Value>(path, `${version} ${round}`, () => {
    window.clearTimeout(timer.current);
    timer.current = next();
  });
}

export function findLine<Type extends Line['type']>({ lines }: Output, type: Type) {
  return lines.findLast((line): line is Extract<Line, { type: Type }> => line.type === type);
}

/** @param onOutput gets the output so far, after each line and at the end */
export async function runCommand(
  path: string,
  body: object,
  onOutput: (output: Output) => void = () => undefined,
  signal: AbortSignal | null = null,
): Promise<Output> {
  let output = NO_OUTPUT;
  try {
    const answer = await fetch(path, { method: 'POST', body: JSON.stringify(body), signal });
    if (!answer.ok) output = { ...output, fault: await answer.json() };
    for await (const line of answer.ok ? readLines(answer) : []) {
      const earlier = output.lines.filter(({ type }) => type !== 'progress');
      const fault = line.type === 'fault' ? line : output.fault;
      output = { lines: [...earlier, line], fault, isOver: false };
      onOutput(output);
    }
  } catch {
    output = { ...output, fault: NO_ANSWER };
  }
  // A command that was killed has printed neither its result nor a fault.
  const isCutOff = !output.fault && !output.lines.some(({ type }) => type === RESULTS[path]);
  output = { ...output, ...(isCutOff && { fault: NO_ANSWER }), isOver: true };
  if (!signal?.aborted) onOutput(output);
  return output;
}

/** The line that each command is run for. */
const RESULTS: Readonly<Record<string, Line['type']>> = {
  choose: 'choice',
  plan: 'estimate',
  start: 'accepted',
};

async function* readLines({ body }: Response): AsyncGenerator<Line> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (let part = await reader?.read(); part?.done === false; part = await reader?.read()) {
    const lines = (rest + part.value).split('\n');
    rest = lines.pop() ?? '';
    yield* lines.filter(Boolean).map((line) => JSON.parse(line) as Line);
  }
}

/**
 * Runs a command whenever its request changes, and ends the one before.
 * @param body undefined while there is nothing to ask
 * @param attempt runs the same request again when it changes
 */
export function useCommand(path: string, body: object | undefined, attempt: number): Output {
  const key = JSON.stringify([body, attempt]);
  const [state, setState] = useState<{ key: string; output: Output }>();
  useEffect(() => {
    if (body === undefined) return;
    const outdated = new AbortController();
    void runCommand(path, body, (output) => setState({ key, output }), outdated.signal);
    return () => {
      outdated.abort();
      setState(undefined);
    };
  }, [path, key]);
  return state?.key === key ? state.output : NO_OUTPUT;
}
