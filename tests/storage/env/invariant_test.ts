import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import {
  brokenInvariant,
  invariant,
  isolateInvariants,
  onBrokenInvariant,
  within,
} from "../../../storage/env/mod.ts";
import { allowInvariants, expectedInvariant } from "../../support/invariants.ts";

Deno.test("invariant() throws only where the condition is false, with its message", () => {
  invariant(true, "never seen");
  throws(
    () => invariant(false, "Found 3"),
    expectedInvariant(/^Found 3$/),
  );
});

Deno.test("invariant() builds its message only for a false condition", () => {
  let madeCount = 0;
  const message = () => `made ${++madeCount}`;
  invariant(true, message);
  equal(madeCount, 0);
  throws(() => invariant(false, message), expectedInvariant(/made 1/));
});

Deno.test("within() takes both bounds, and names an option that is outside", () => {
  for (const value of [1, 3]) within("count", value, [1, 3]);
  for (const value of [0, 4, NaN]) {
    const message = `Cannot use count=${value}: it is 1 to 3`;
    throws(() => within("count", value, [1, 3]), expectedInvariant(new RegExp(message)));
  }
});

Deno.test("invariant() reports to every handler that is not disposed", () => {
  const reported: string[] = [];
  using _first = onBrokenInvariant(({ message }) => reported.push(`first ${message}`));
  {
    using _second = onBrokenInvariant(({ message }) => reported.push(`second ${message}`));
    throws(() => invariant(false, "a"), expectedInvariant());
  }
  throws(() => invariant(false, "b"), expectedInvariant());
  deepEqual(reported, ["first a", "second a", "first b"]);
});

Deno.test("isolateInvariants() exempts its job, but no concurrent or later work", async () => {
  using _allowed = allowInvariants(/^(job|concurrent|later)$/);
  const reported: string[] = [];
  using _handler = onBrokenInvariant(({ message }) => reported.push(message));
  const ended = Promise.withResolvers<void>();
  let later: Promise<unknown> | undefined;
  const job = isolateInvariants(async () => {
    later = ended.promise.then(() => brokenInvariant("later"));
    await new Promise((resolve) => setImmediate(resolve));
    invariant(false, "job");
  });
  brokenInvariant("concurrent");
  await rejects(job, { message: "job" });
  ended.resolve();
  await later;
  deepEqual(reported, ["concurrent", "later"]);
});
