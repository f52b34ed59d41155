/**
 * The base of errors with a code, and helpers for caught errors.
 *
 * @module
 */

/** An operational failure with a stable code. */
export class CodedError<Code extends string = string> extends Error {
  readonly code: Code;

  constructor(code: Code, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

/** Returns the message of an error, or any other thrown value as text. */
export function errorText(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Returns the result of a synchronous call; undefined if it throws an error of the given class, and codes if given. */
export function ignoring<Result, Kind extends Error & { readonly code?: unknown }>(
  kind: new (...args: never[]) => Kind,
  call: () => Result,
  ...codes: Kind["code"][]
): Result | undefined {
  try {
    return call();
  } catch (error) {
    return ignore(kind, ...codes)(error);
  }
}

/** Returns a rejection handler that turns an error of the given class, and of the codes if given, into undefined. */
export function ignore<Kind extends Error & { readonly code?: unknown }>(
  kind: new (...args: never[]) => Kind,
  ...codes: Kind["code"][]
): (error: unknown) => undefined {
  return (error) => {
    if (!(error instanceof kind) || (codes.length > 0 && !codes.includes(error.code))) throw error;
  };
}
