/** A promise that another part of the program settles, unless the signal ends the wait before. */

export class Deferred<Result> {
  readonly promise: Promise<Result>;
  resolve: (result: Result) => void = () => undefined;
  reject: (error: unknown) => void = () => undefined;

  constructor(signal?: AbortSignal) {
    const abort = (): void => this.reject(signal?.reason);
    this.promise = new Promise<Result>((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    }).finally(() => signal?.removeEventListener('abort', abort));
    signal?.addEventListener('abort', abort, { once: true });
    if (signal?.aborted === true) abort();
  }
}
