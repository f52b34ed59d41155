import { equal, rejects } from "node:assert/strict";
import { withTimeLimit } from "../../../storage/env/time_limit.ts";

Deno.test("withTimeLimit() ends with the work or the limit, and leaves no timer", async () => {
  const timers = new Set<() => void>();
  const clock = {
    setTimer(_: number, fire: () => void) {
      timers.add(fire);
      return { cancel: () => void timers.delete(fire) };
    },
  };
  const limit = { clock, limitMs: 10 };
  equal(await withTimeLimit(Promise.resolve(7), limit), 7);
  await rejects(withTimeLimit(Promise.reject(new Error("failed")), limit), /failed/);
  equal(timers.size, 0);

  const never = new Promise<number>(() => {});
  const quiet = withTimeLimit(never, limit);
  const failing = withTimeLimit(never, { ...limit, failure: () => new Error("late") });
  for (const fire of timers) fire();
  await rejects(failing, /late/);
  equal(await quiet, undefined);
});
