import { equal, throws } from "node:assert/strict";
import { invariant, InvariantError, within } from "../../../storage/env/mod.ts";

Deno.test("invariant() throws only where the condition is false, with its message", () => {
  invariant(true, "never seen");
  throws(
    () => invariant(false, "Found 3"),
    (error) => error instanceof InvariantError && error.message === "Found 3",
  );
});

Deno.test("invariant() builds its message only for a false condition", () => {
  let madeCount = 0;
  const message = () => `made ${++madeCount}`;
  invariant(true, message);
  equal(madeCount, 0);
  throws(() => invariant(false, message), /made 1/);
});

Deno.test("within() takes both bounds, and names an option that is outside", () => {
  for (const value of [1, 3]) within("count", value, [1, 3]);
  for (const value of [0, 4, NaN]) {
    const message = `Cannot use count=${value}: it is 1 to 3`;
    throws(() => within("count", value, [1, 3]), { name: "InvariantError", message });
  }
});
