/**
 * Retries a call after the corruption that made it fail has been repaired from other replicas.
 *
 * This is safe for writes too, because they find corruption before anything is proposed.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { toShardError } from "./failures.ts";

/** Repairs the cause of an error. Returns true if the call can be retried. @throws {ShardError} `repairing`. */
export type Repair = (error: unknown, options: Deadline) => Promise<boolean>;

/** Runs a call, retries it after each repair, and translates any other error for clients. */
export type Attempt = <Result>(
  options: Deadline,
  call: () => Result | Promise<Result>,
) => Promise<Result>;

/** Returns a function that runs calls. Without `repair`, it only translates errors. */
export function retryingAfter(repair: Repair | undefined): Attempt {
  async function retry<Result>(
    failure: unknown,
    options: Deadline,
    call: () => Result | Promise<Result>,
  ): Promise<Result> {
    let error = failure;
    while (await repair?.(error, options) === true) {
      try {
        return await call();
      } catch (next) {
        error = next;
      }
    }
    throw toShardError(error);
  }
  return <Result>(options: Deadline, call: () => Result | Promise<Result>): Promise<Result> => {
    try {
      const result = call();
      return result instanceof Promise
        ? result.catch((error) => retry(error, options, call))
        : Promise.resolve(result);
    } catch (error) {
      return retry(error, options, call);
    }
  };
}
