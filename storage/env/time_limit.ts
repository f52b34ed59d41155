/**
 * A time limit for a wait.
 *
 * @module
 */
import type { Clock } from "./clock.ts";

/** Waits for work, or until a limit: then it returns undefined, or throws the `failure`. The work continues. */
export async function withTimeLimit<Result, Failure extends (() => Error) | undefined = undefined>(
  work: Promise<Result>,
  limit: { clock: Pick<Clock, "setTimer">; limitMs: number; failure?: Failure },
): Promise<Failure extends undefined ? Result | undefined : Result> {
  const { clock, limitMs, failure } = limit;
  const { promise, resolve, reject } = Promise.withResolvers<undefined>();
  const timer = clock.setTimer(limitMs, () => failure ? reject(failure()) : resolve(undefined));
  try {
    return await Promise.race([work, promise]) as Result;
  } finally {
    timer.cancel();
  }
}
