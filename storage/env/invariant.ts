/**
 * Assertions that stay on in production.
 *
 * A broken invariant is a bug of ours, not a failure of the world. Nothing catches the error to go
 * on: the process logs it and ends, and recovery starts from the durable state.
 *
 * @module
 */

/** The error of a broken invariant. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

/**
 * Throws unless a condition holds that the design guarantees.
 *
 * @param message The condition with the values found; a function if the text costs time.
 * @throws {InvariantError}
 */
export function invariant(
  condition: boolean,
  message: string | (() => string),
): asserts condition {
  if (!condition) throw new InvariantError(typeof message === "string" ? message : message());
}

/** Checks that an option lies between two bounds, both included. @throws {InvariantError} */
export function within(
  name: string,
  value: number,
  [smallest, largest]: readonly [number, number],
): void {
  invariant(
    Number.isFinite(value) && value >= smallest && value <= largest,
    () => `Cannot use ${name}=${value}: it is ${smallest} to ${largest}`,
  );
}
