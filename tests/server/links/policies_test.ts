import { deepEqual, equal, ok, throws } from "node:assert/strict";
import {
  changedPolicies,
  checkedPolicies,
  joinedPolicies,
  type PolicyWish,
} from "../../../server/links/policies.ts";
import {
  type ConflictPolicy,
  keepMicrosDefault,
} from "../../../sharding/shard/conflicts/settings.ts";

function policy(prefix: string, rest: Partial<ConflictPolicy> = {}): ConflictPolicy {
  return { prefix, kind: "last", keepMicros: keepMicrosDefault, rank: 5, identity: 1, ...rest };
}

/** Changes a policy in the cluster `east`. */
function change(policies: readonly ConflictPolicy[], wish: PolicyWish) {
  const pasts = [{ identity: 6, after: 0 }, { identity: 7, after: 9 }];
  return changedPolicies(
    { name: "east", pasts, correctionMicros: 3, prefixes: [""], formerPrefixes: [], policies },
    wish,
    { versionNow: 100, clusters: [{ name: "west", url: "https://west" }] },
  );
}

Deno.test("joinedPolicies() takes the newer of each prefix, in either order", () => {
  const left = [policy("a", { rank: 6 }), policy("b"), policy("c", { kind: "merge" }), policy("e")];
  const right = [
    policy("a", { kind: "both", identity: 9 }),
    policy("b", { kind: "none", identity: 2 }),
    policy("c", { kind: "both" }),
    policy("d"),
  ];
  const all = joinedPolicies(left, right);
  deepEqual(all, [left[0], right[1], right[2], right[3], left[3]]);
  deepEqual(joinedPolicies(right, left), all);
  equal(joinedPolicies(all, structuredClone([...left, ...right])), all);
});

Deno.test("joinedPolicies() forgets only the oldest of very many that were removed", () => {
  const removed = Array.from(
    { length: 257 },
    (_, n) => policy(`r${n}`, { kind: "none", rank: 9 + n }),
  );
  const prefixes = joinedPolicies([policy("a")], removed).map(({ prefix }) => prefix);
  deepEqual([prefixes.length, prefixes[0], prefixes[1]], [257, "a", "r1"]);
});

Deno.test("checkedPolicies() keeps what it knows, and refuses all for one that is wrong", () => {
  const home = policy("\xff", { kind: "home", home: "west", url: "https://west" });
  deepEqual(checkedPolicies([{ ...home, more: 1 }, { ...policy("a"), home: 1 }]), [
    home,
    policy("a"),
  ]);
  const wrong = [
    { prefix: "\u0100" },
    { prefix: "a".repeat(257) },
    { kind: "first" },
    { home: undefined },
    { url: 1 },
    { keepMicros: 1 },
    { rank: 2 ** 53 },
    { identity: 0.5 },
  ];
  for (const sent of [{}, [null], ...wrong.map((part) => [home, { ...home, ...part }])]) {
    throws(() => checkedPolicies(sent), { code: "invalid" });
  }
});

Deno.test("changedPolicies() gives a home its address, and outranks what is there", () => {
  const home = { kind: "home", home: "west" } as const;
  deepEqual(change([], { prefix: "a", ...home }), {
    policies: [policy("a", { ...home, url: "https://west", rank: 103, identity: 7 })],
  });
  deepEqual(change([policy("a", { rank: 500 })], { prefix: "a", kind: "none" }), {
    policies: [policy("a", { kind: "none", rank: 501, identity: 7 })],
  });
});

Deno.test("changedPolicies() leaves a home to its cluster, unless it is forced", () => {
  const foreign = policy("a", { kind: "home", home: "west" });
  const all = [policy(""), foreign, policy("a/own", { kind: "home", home: "east" })];
  deepEqual(change(all, { prefix: "a", kind: "none" }), { foreign });
  deepEqual(change(all, { prefix: "a/b", kind: "last" }), { foreign });
  ok("policies" in change(all, { prefix: "a", kind: "none", isForced: true }));
  ok("policies" in change(all, { prefix: "a/own", kind: "home", home: "west" }));
  ok("policies" in change(all, { prefix: "", kind: "both" }));
});

Deno.test("changedPolicies() refuses what is out of bounds or not there", () => {
  const full = Array.from({ length: 64 }, (_, n) => policy(`p${n}`));
  throws(() => change(full, { prefix: "a", kind: "last" }), { reason: "prefix" });
  ok("policies" in change(full, { prefix: "p1", kind: "both" }));
  ok(
    "policies" in
      change(full.with(0, policy("x", { kind: "none" })), { prefix: "a", kind: "last" }),
  );
  throws(() => change([], { prefix: "a".repeat(257), kind: "last" }), { reason: "prefix" });
  throws(() => change([], { prefix: "a", kind: "last", keepMicros: 1 }), { reason: "keep" });
  throws(() => change([], { prefix: "a", kind: "home", home: "north" }), { reason: "home" });
  throws(() => change([policy("")], { prefix: "a", kind: "none" }), { code: "not_found" });
});
