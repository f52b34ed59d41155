import { deepStrictEqual as same, equal, notEqual } from "node:assert/strict";
import {
  identityAt,
  linksOf,
  policyOf,
  withNewPast,
} from "../../../../sharding/shard/conflicts/settings.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";
import { setLinks, settingsOf } from "./fixture.ts";

Deno.test("linksOf() has the last settings, and a new past after a restore", () => {
  const shard = new IndexedShard();
  equal(linksOf(shard.replica.catalog), undefined);
  shard.run(setLinks(settingsOf(1)));
  shard.run(setLinks(settingsOf(2), shard.replica.lastVersion));
  const { catalog, lastVersion: version } = shard.replica;
  same(linksOf(catalog), { ...settingsOf(2), version, isRestored: false });
  const [first, again, other] = ["a", "a", "b"].map((clusterId) => {
    const declarations = withNewPast(catalog.declarations ?? [], { to: version, clusterId });
    return linksOf({ declarations }, { after: version, before: version + 9 });
  });
  same(
    [first?.isRestored, first?.pasts.map(({ after }) => after), again],
    [true, [0, version], first],
  );
  notEqual(first?.pasts[1].identity, other?.pasts[1].identity);
  equal(linksOf(catalog, { after: version - 3, before: version - 1 })?.isRestored, false);
});

Deno.test("a restore makes the link settings of an earlier release exact", () => {
  const shard = new IndexedShard();
  shard.run(setLinks({ ...settingsOf(1), isExact: undefined }));
  const { catalog, lastVersion: to } = shard.replica;
  const declarations = withNewPast(catalog.declarations ?? [], { to, clusterId: "a" });
  same([linksOf(catalog)?.isExact, linksOf({ declarations })?.isExact], [undefined, true]);
});

Deno.test("identityAt() gives a past the versions above its start", () => {
  const pasts = [{ identity: 7, after: 0 }, { identity: 8, after: 10 }];
  same([1, 10, 11].map((version) => identityAt({ pasts }, version)), [7, 7, 8]);
});

Deno.test("policyOf() takes the longest prefix that is in force, of linked keys only", () => {
  const kinds = { ka: "merge", "": "both", kab: "none" } as const;
  const policies = Object.entries(kinds).flatMap(([prefix, kind]) =>
    settingsOf(1, { prefix, kind }).policies
  );
  const found = ["kabc", "kb", "a"].map((key) =>
    policyOf({ ...settingsOf(1), policies }, key)?.kind
  );
  same(found, ["merge", "both", undefined]);
});
