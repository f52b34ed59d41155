/**
 * Holds up calls of the database, so that requests stay in flight.
 *
 * @module
 */
import { setImmediate } from "node:timers";
import type { Harness } from "./harness.ts";

/** Lets requests get to where they wait. Nothing here takes real time. */
export async function settled(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await new Promise((resolve) => setImmediate(resolve));
}

/** Holds up the calls of a method of the database until `open` is called, and counts them. */
export function heldUp(
  h: Harness,
  method: "batch" | "run" | "scan" | "count" | "history" | "read",
) {
  const { promise, resolve: open } = Promise.withResolvers<void>();
  const calls = { count: 0, open };
  const real = h.database[method];
  Reflect.set(h.database, method, async (...args: unknown[]) => {
    // Such a call has read nothing yet.
    const refusing = method === "run"
      ? Reflect.apply(h.database.overBudget, h.database, args)
      : undefined;
    const refusal = refusing && await refusing;
    if (refusal !== undefined) return refusal;
    calls.count++;
    await promise;
    return await Reflect.apply(real, h.database, args);
  });
  return calls;
}

/** Returns the response to a request after it has waited for memory in vain. */
export async function afterWaiting(
  h: Pick<Harness, "clock">,
  sent: Response | Promise<Response>,
): Promise<Response> {
  await settled();
  h.clock.advance(4_800);
  return await sent;
}
