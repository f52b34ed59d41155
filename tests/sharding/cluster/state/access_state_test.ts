/**
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import {
  type AccessChange,
  type AccessState,
  emptyAccess,
  withAccess,
} from "../../../../sharding/cluster/state/access_state.ts";
import type { MadeToken } from "../../../../sharding/cluster/state/made_token.ts";

function create(id: string, given: Partial<MadeToken> = {}): AccessChange {
  const base = { id, name: id, rights: [], digest: `${id}0`, makers: ["root"], tenant: id };
  return { step: "create", token: { ...base, createdAtMicros: 0, ...given } };
}

function rotate(from: string, digest: string, by?: string): AccessChange {
  return { step: "rotate", id: from[0], from, digest, keepOldMicros: 5, by };
}

const revoke = (id: string): AccessChange => ({ step: "revoke", id, withMade: false });

/** Applies changes at the time 10. Returns the codes of refusals, and the digests that are left. */
function outcomeOf(...changes: readonly AccessChange[]): string[] {
  let state: AccessState = emptyAccess;
  const codes: string[] = [];
  for (const change of changes) {
    const next = withAccess(state, change, 10);
    if ("code" in next) codes.push(next.code);
    else state = next;
  }
  equal(state.isClosed, true);
  return [
    ...codes,
    ...state.tokens.all.flatMap(({ digest, old }) => [digest, old?.digest ?? []].flat()),
  ];
}

Deno.test("withAccess() brings no secret back when a change of tokens comes again", () => {
  const [made, first, second] = [create("a"), rotate("a0", "a1"), rotate("a1", "a2")];
  deepEqual(outcomeOf(made, made, first, first, made), ["a1", "a0"]);
  deepEqual(outcomeOf(made, first, second, first), ["changing", "a2", "a1"]);
  deepEqual(outcomeOf(made, revoke("a"), revoke("a"), made), []);
});

Deno.test("withAccess() lets no token that is revoked or has expired make or rotate another", () => {
  const orders = [create("b"), create("c", { makers: ["a", "root"] }), rotate("b0", "b1", "a")];
  const refused = ["unknown_maker", "unknown_maker", "b0"];
  deepEqual(outcomeOf(create("a"), revoke("a"), ...orders), refused);
  deepEqual(outcomeOf(create("a", { expiresAtMicros: 10 }), ...orders), refused);
  deepEqual(outcomeOf(create("a"), ...orders), ["a0", "b1", "b0", "c0"]);
});

Deno.test("withAccess() counts all tokens of a tenant as made by one", () => {
  const made = Array.from(
    { length: 101 },
    (_, place) =>
      create(`t${place}`, { tenant: "a", makers: [place === 0 ? "a" : `t${place - 1}`, "root"] }),
  );
  const [code, ...digests] = outcomeOf(create("a"), ...made);
  deepEqual([code, digests.length], ["too_many_made", 101]);
});
