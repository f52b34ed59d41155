/**
 * Assertions that stay on in production.
 *
 * A broken invariant is a bug, after which the state in memory cannot be trusted. It is reported to the handlers of
 * its thread before it is thrown, so no `catch` can hide it. The node stops, and recovers from its durable state.
 *
 * Input must therefore never reach an invariant: a bad request, message or file gets an error with a code.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";

/** The error of a broken invariant. Only {@linkcode brokenInvariant} creates it. */
export class InvariantError extends Error {
  override readonly name = "InvariantError";
}

interface Subscription {
  readonly handler: (error: InvariantError) => void;
  readonly includesIsolated: boolean;
}

const subscriptions = new Set<Subscription>();
const isolatedJob = new AsyncLocalStorage<{ readonly isRunning: boolean }>();

/**
 * Stops the node unless a condition holds that the design guarantees.
 *
 * @param message The condition with the values found; a function if the text costs time.
 * @throws {InvariantError}
 */
export function invariant(
  condition: boolean,
  message: string | (() => string),
): asserts condition {
  if (!condition) throw brokenInvariant(typeof message === "string" ? message : message());
}

/** Reports a broken invariant, and returns the error that the caller must throw. */
export function brokenInvariant(message: string): InvariantError {
  const error = new InvariantError(message);
  const isIsolated = isolatedJob.getStore()?.isRunning === true;
  for (const { handler, includesIsolated } of subscriptions) {
    if (includesIsolated || !isIsolated) handler(error);
  }
  return error;
}

/**
 * Calls a handler for every invariant that breaks in this thread, until the result is disposed. The handler runs in
 * the middle of the failing operation, so it must defer any work on the state of the node.
 */
export function onBrokenInvariant(
  handler: Subscription["handler"],
  { includesIsolated = false }: { readonly includesIsolated?: boolean } = {},
): Disposable {
  const subscription: Subscription = { handler, includesIsolated };
  subscriptions.add(subscription);
  return { [Symbol.dispose]: () => void subscriptions.delete(subscription) };
}

/**
 * Runs a job whose broken invariants are only thrown. Everything that the job starts inherits the exemption until the
 * job ends, so it must not call into the node.
 */
export async function isolateInvariants<Result>(job: () => Promise<Result>): Promise<Result> {
  const state = { isRunning: true };
  try {
    return await isolatedJob.run(state, job);
  } finally {
    state.isRunning = false;
  }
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
