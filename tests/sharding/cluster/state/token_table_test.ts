import { deepEqual, equal, notDeepEqual, ok } from "node:assert/strict";
import {
  type AccessChange,
  type AccessState,
  emptyAccess,
  withAccess,
} from "../../../../sharding/cluster/state/access_state.ts";
import type { MadeToken } from "../../../../sharding/cluster/state/made_token.ts";
import { TokenTable } from "../../../../sharding/cluster/state/token_table.ts";
import { SeededRandom } from "../../../../storage/env/random_seeded.ts";
import { tenantToken, tenantTokens } from "../../../support/tenant_tokens.ts";

function applied(state: AccessState, change: AccessChange, protocol = 20): AccessState {
  const next = withAccess(state, change, 1, [], protocol);
  ok(!("code" in next), "code" in next ? next.reason : "");
  return next;
}

Deno.test("TokenTable agrees with an array through random changes, and earlier tables stay as they were", () => {
  const random = new SeededRandom(7);
  const draw = (count: number): number => random.below(count);
  const model = new Map<string, MadeToken>();
  let table = TokenTable.empty;
  let earlier = { table, model: new Map(model) };
  for (let step = 1; step <= 4_000; step++) {
    const token: MadeToken = {
      ...tenantToken(draw(700)),
      digest: `d${step}`,
      rights: [0, 1].map(() => ({ prefix: `t/${draw(20)}/`, can: "read" })),
      makers: [`m${draw(5)}`, "root"],
      expiresAtMicros: draw(2) === 0 ? undefined : draw(100),
    };
    // The second half removes more than it adds, which empties chunks.
    if (draw(10) < (step < 2_500 ? 2 : 9)) {
      table = table.without([token.id]);
      model.delete(token.id);
    } else {
      table = table.with(token);
      model.set(token.id, token);
    }
    for (const found of [table.get(token.id), table.named(token.name)]) {
      equal(found, model.get(token.id));
    }
    equal(table.withDigest(token.digest), model.get(token.id));
    if (step % 100 !== 0) continue;
    const all = [...model.values()];
    const isUnder = ({ prefix }: { prefix: string }): boolean => prefix.startsWith("t/1");
    const ends = all.map(({ expiresAtMicros = Infinity }) => expiresAtMicros);
    deepEqual(
      [table.all, table.size, table.sizeBytes],
      [all, all.length, TokenTable.of(all).sizeBytes],
    );
    deepEqual(table.under("t/1"), all.filter(({ rights }) => rights.some(isUnder)));
    deepEqual(table.within("t/1"), all.filter(({ rights }) => rights.every(isUnder)));
    deepEqual(table.descendantsOf("m1"), all.filter(({ makers }) => makers[0] === "m1"));
    deepEqual(table.expiredBy(30), all.filter((_, at) => ends[at] <= 30));
    equal(table.nextSecretEnd(30), Math.min(...ends.filter((end) => end > 30)));
    deepEqual(earlier.table.all, [...earlier.model.values()]);
    // A Raft snapshot brings a table that shares nothing.
    for (const base of [earlier.table, TokenTable.of(earlier.table.all)]) {
      const followed = new Map(earlier.model);
      for (const { id, before, after } of table.changesSince(base)) {
        equal(before, earlier.model.get(id));
        if (after === undefined) followed.delete(id);
        else followed.set(id, after);
      }
      deepEqual(followed, model);
    }
    earlier = { table, model: new Map(model) };
  }
});

Deno.test("a TokenTable is stored and compared as its tokens", () => {
  const [a, b] = tenantTokens(2);
  equal(JSON.stringify(TokenTable.of([a, b])), JSON.stringify([a, b]));
  deepEqual(TokenTable.empty.with(a).with(b), TokenTable.of([a, b]));
  notDeepEqual(TokenTable.of([a]), TokenTable.of([b]));
});

Deno.test("a change among 5,000 tokens reads none of the others", () => {
  let readCount = 0;
  const counted = tenantTokens(5_000).map((token) =>
    new Proxy(token, { get: (target, name) => (readCount++, Reflect.get(target, name)) })
  );
  let state: AccessState = { ...emptyAccess, tokens: TokenTable.of(counted) };
  const readsOfChanges = (token: MadeToken): number => {
    readCount = 0;
    const { id, digest: from } = token;
    for (
      const change of [
        { step: "create", token },
        { step: "use", ids: [id], atMicros: 1 },
        { step: "limit", id, requestsPerSecond: 1 },
        { step: "rotate", id, from, digest: "next", keepOldMicros: 5 },
        { step: "revoke", id, withMade: true },
      ] as const
    ) state = applied(state, change);
    return readCount;
  };
  ok(readsOfChanges(tenantToken(5_000)) > 0, "the first changes build the indexes");
  equal(readsOfChanges(tenantToken(5_001)), 0);
});

Deno.test("before protocol 20 an issuer has 100 tokens and a cluster 1,000", () => {
  const change = { step: "create", token: tenantToken(1_000) } as const;
  for (const [count, code] of [[100, "too_many_made"], [1_000, "too_many_tokens"]] as const) {
    const state = { ...emptyAccess, tokens: TokenTable.of(tenantTokens(count)) };
    const refusal = withAccess(state, change, 1, [], 19);
    equal("code" in refusal && refusal.code, code);
    equal(applied(state, change).tokens.size, count + 1);
  }
});

Deno.test("a late repeat of a creation revives none of 3,000 tokens that were revoked at once", () => {
  const [issuer, ...issued] = tenantTokens(3_001);
  const tokens = issued.map((token) => ({ ...token, makers: [issuer.id, "root"] }));
  const before = { ...emptyAccess, tokens: TokenTable.of([issuer, ...tokens]) };
  const state = applied(before, { step: "revoke", id: issuer.id, withMade: true });
  equal(state.revokedIds?.length, 3_001);
  equal(applied(state, { step: "create", token: issuer }).tokens.size, 0);
});
