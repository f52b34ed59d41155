import { deepEqual, equal, match, ok } from "node:assert/strict";
import { changedPolicies } from "../../../server/links/policies.ts";
import type { Command, Mutation } from "../../../server/node/mod.ts";
import type { Check } from "../../../sharding/shard/commands/check.ts";
import { LinkedClusters, type Site, type SiteShape } from "./linked_clusters.ts";

const secondMicros = 1_000_000;
const hourMicros = 3_600 * secondMicros;
/** A site at peer protocol 19 follows the rules of release 0.6.0. */
const previous: SiteShape = { peerProtocol: 19 };

function json(value: unknown, ttlMicros?: number) {
  const bytes = new TextEncoder().encode(JSON.stringify(value));
  return { bytes, contentType: "application/json", ttlMicros };
}

const set = (key: string, value: unknown, ttlMicros?: number): Mutation => (
  { op: "set", key, value: json(value, ttlMicros) }
);
const patch = (key: string, value: unknown): Mutation => (
  { op: "merge", key, patch: json(value).bytes }
);
const touch = (key: string, ttlMicros: number): Mutation => ({ op: "touch", key, ttlMicros });

function commit(site: Site, mutations: Mutation[], checks: Check[] = []): Promise<number> {
  return site.run({ kind: "transaction", checks, mutations, reads: [] });
}

async function read(site: Site, key: string) {
  const { value } = await site.database.get(key, site.soon);
  const question = { range: { start: key, end: `${key}\0` }, limit: 99, sizeBytesMax: 2 ** 20 };
  const { conflicts } = await site.database.read("conflicts", question, site.soon);
  const document = value && JSON.parse(new TextDecoder().decode(value.bytes));
  return { value: document, expiresAt: value?.expiresAt, version: value?.version, conflicts };
}

/** Links all sites in a chain, with the policy `merge` under `merged/`. */
async function linked(shapes: Record<string, SiteShape>): Promise<LinkedClusters> {
  const all = await LinkedClusters.open(shapes);
  const names = Object.keys(shapes);
  for (const [at, name] of names.slice(1).entries()) await all.link(names[at], name);
  await all.settled();
  const first = all.site(names[0]);
  const { version: before, isRestored: _, ...links } = await settingsOf(first);
  const wish = { prefix: "merged/", kind: "merge" } as const;
  const { versionNow } = first.database;
  const changed = changedPolicies(links, wish, { versionNow, clusters: [] });
  const settings = JSON.stringify({ ...links, ...changed });
  await first.run({
    kind: "declare",
    declaration: { action: "set_links", prefix: "", before, settings },
  });
  for (const site of all.sites.values()) {
    await all.until("the policy", async () => (await settingsOf(site)).policies.length === 1);
  }
  return all;
}

async function settingsOf({ node: { linkData: { reads } }, soon }: Site) {
  const links = await reads.settings(await reads.present(soon), soon);
  ok(links !== undefined);
  return links;
}

/** Runs some steps, two seconds apart, while east and west cannot reach each other. */
async function apart(all: LinkedClusters, ...steps: (() => Promise<unknown>)[]): Promise<void> {
  await all.settled();
  all.cut("east", "west");
  for (const step of steps) {
    await step();
    await all.clock.sleep(2_000);
  }
  all.heal();
  await all.settled();
}

/** Returns the value of a key, its expiry, and the number of conflicts in east. All sites must show the same. */
async function outcome(all: LinkedClusters, key: string) {
  const [first, ...others] = await Promise.all(all.sites.values().map((site) => read(site, key)));
  for (const { value, expiresAt } of others) {
    deepEqual([value, expiresAt], [first.value, first.expiresAt], key);
  }
  return [first.value, first.expiresAt, first.conflicts.length];
}

// Guarantee: REP-3
for (const shardCount of [1, 3]) {
  Deno.test(`Equal writes conflict if they depend on the key, in ${shardCount} shards`, async () => {
    await using all = await linked({ east: { shardCount }, west: { shardCount } });
    const [east, west] = all.sites.values();
    type Make = (key: string, at: { version: number; first: number }) => Command;
    const txn = (mutation: Mutation, checks: Check[]): Command => {
      const others = [1, 2, 3, 4].map((n) => set(`${mutation.key}/${n}`, 10));
      return { kind: "transaction", checks, mutations: [mutation, ...others], reads: [] };
    };
    const ifMatch = (version: number) => ({ kind: "version", versions: [version] } as const);
    const derived: Record<string, Make> = {
      transfer: (key, { version }) => txn(set(key, { n: 90 }), [{ key, version }]),
      removal: (key, { version }) => txn(set(key, {}), [{ key, version }]),
      where: (key) => txn(set(key, { n: 90 }), [{ key, where: ["n=100"] }]),
      range: (key, { version: since }) =>
        txn(set(key, { n: 90 }), [{ range: { start: key, end: `${key}!` }, since }]),
      consume: (key, { version }) => txn({ op: "delete", key }, [{ key, version }]),
      match: (key, { version }) => (
        { kind: "put", key, value: json({ n: 90 }), condition: ifMatch(version) }
      ),
      absent: (key) => ({ kind: "put", key, value: json({}), condition: { kind: "absent" } }),
      delete: (key, { version }) => ({ kind: "delete", key, condition: ifMatch(version) }),
      revert: (key, { first }) => ({ kind: "revert", key, toVersion: first }),
    };
    const blind: Record<string, Make> = {
      put: (key) => ({ kind: "put", key, value: json({ n: 90 }) }),
      set: (key) => txn(set(key, { n: 90 }), []),
      drop: (key) => ({ kind: "delete", key }),
    };
    const cases = ["last/", "merged/"].flatMap((prefix) =>
      Object.entries({ ...derived, ...blind }).map(([name, make]) => (
        { name, make, key: prefix + name }
      ))
    );
    const keys = cases.filter(({ name }) => name !== "absent").map(({ key }) => key);
    await commit(east, keys.map((key) => set(key, { n: 1 })));
    await all.settled();
    const firsts = await Promise.all([east, west].map((site) => read(site, keys[0])));
    await commit(east, keys.map((key) => set(key, { n: 100 })));
    await apart(
      all,
      ...[east, west].map((site, at) => async () => {
        for (const { key, make } of cases) {
          const { version = 0 } = await read(site, key);
          await site.run(make(key, { version, first: firsts[at].version ?? 0 }));
        }
      }),
    );
    for (const { key, name } of cases) {
      await outcome(all, key);
      for (const site of [east, west]) {
        equal((await read(site, key)).conflicts.length, name in derived ? 1 : 0, key);
        equal((await read(site, `${key}/1`)).conflicts.length, 0);
      }
    }
  });
}

// Guarantee: REP-2
for (const [release, shape] of [["this", {}], ["the previous", previous]] as const) {
  Deno.test(`A touch revives no deleted or replaced value of a site of ${release} release`, async () => {
    await using all = await linked({ east: {}, west: shape });
    const [east, west] = all.sites.values();
    const keys = ["last/deleted", "merged/deleted", "last/replaced", "merged/replaced"];
    await commit(west, keys.map((key) => set(key, { user: "ada" }, hourMicros)));
    const change = (key: string): Mutation =>
      key.endsWith("deleted") ? { op: "delete", key } : set(key, { user: "bob" }, hourMicros);
    await apart(
      all,
      () => commit(west, keys.map(change)),
      () => commit(east, keys.map((key) => touch(key, hourMicros))),
    );
    for (const key of keys) {
      const [value] = await outcome(all, key);
      deepEqual(value, key.endsWith("deleted") ? undefined : { user: "bob" }, key);
    }
    equal((await read(east, "last/deleted")).conflicts.length, 1);
  });
}

// Guarantee: REP-2
Deno.test("A patch keeps the TTL that another site has changed, also once its own has passed", async () => {
  await using all = await linked({ east: {}, west: { shardCount: 2 } });
  const [east, west] = all.sites.values();
  for (const ttlMicros of [hourMicros, 3 * secondMicros]) {
    const [paid, ...touched] = ["merged/paid", "merged/touched", "last/touched"]
      .map((key) => `${key}/${ttlMicros}`);
    const keys = [paid, ...touched];
    await commit(east, keys.map((key) => set(key, { plan: "trial", visits: 0 }, ttlMicros)));
    let touchedAt = 0;
    await apart(all, async () => {
      const touches = touched.map((key) => touch(key, 2 * hourMicros));
      touchedAt = await commit(east, [set(paid, { plan: "paid", visits: 0 }), ...touches]);
    }, () => commit(west, keys.map((key) => patch(key, { visits: 1 }))));
    deepEqual(await outcome(all, paid), [{ plan: "paid", visits: 1 }, undefined, 0]);
    for (const key of touched) {
      const value = { plan: "trial", visits: 1 };
      deepEqual(await outcome(all, key), [value, touchedAt + 2 * hourMicros, 0]);
    }
  }
});

Deno.test("An increment lasts as long as its counter, which another site has touched", async () => {
  await using all = await linked({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  const add = (key: string): Mutation => ({ op: "add", key, operand: 5 });
  const keys = ["set", "added"];
  await commit(east, keys.map((key) => set(key, 10, 3 * secondMicros)));
  await commit(east, [add("added")]);
  let touchedAt = 0;
  await apart(
    all,
    async () => touchedAt = await commit(east, keys.map((key) => touch(key, hourMicros))),
    () => commit(west, keys.map(add)),
  );
  deepEqual(await outcome(all, "set"), [15, touchedAt + hourMicros, 0]);
  deepEqual(await outcome(all, "added"), [20, touchedAt + hourMicros, 0]);
  await commit(west, keys.map(add));
  await all.settled();
  deepEqual(await outcome(all, "set"), [20, touchedAt + hourMicros, 0]);
  deepEqual(await outcome(all, "added"), [25, touchedAt + hourMicros, 0]);
});

// Guarantee: REP-2
for (const [release, shape] of [["this", {}], ["the previous", previous]] as const) {
  Deno.test(`A lost renewal of a counter is listed, beside a third site of ${release} release`, async () => {
    await using all = await linked({ east: {}, west: {}, third: shape });
    const [east, west] = all.sites.values();
    type Change = (key: string) => Mutation;
    const renew = (hours: number): Change => (key) => touch(key, hours * hourMicros);
    const add = (hours: number): Change => (key) => (
      { op: "add", key, operand: 1, ttlMicros: hours * hourMicros }
    );
    // The change in east, the later one in west, the value, and the number of conflicts.
    const cases: Record<string, [Change, Change, number | undefined, number]> = {
      longer: [renew(3), renew(2), 1, 1],
      covered: [renew(2), renew(3), 1, 0],
      shortened: [renew(0.5), renew(2), 1, 1],
      added: [add(3), renew(2), 2, 1],
      sliding: [add(2), add(2), 3, 0],
      replaced: [renew(3), (key) => set(key, 7, 2 * hourMicros), 7, 1],
      deleted: [renew(3), (key) => ({ op: "delete", key }), undefined, 1],
    };
    const entries = Object.entries(cases);
    await commit(east, entries.map(([key]) => add(1)(key)));
    let renewedAt = 0;
    await apart(
      all,
      async () => renewedAt = await commit(east, entries.map(([key, [first]]) => first(key))),
      () => commit(west, entries.map(([key, [, second]]) => second(key))),
    );
    for (const [key, [, , value, conflictCount]] of entries) {
      const [shown, , count] = await outcome(all, key);
      deepEqual([shown, count], [value, conflictCount], key);
    }
    const [{ name }] = (await read(west, "added")).conflicts;
    await west.run({ kind: "resolve", key: "added", name, take: "lost" });
    await commit(west, [renew(4)("longer")]);
    await all.settled();
    deepEqual(await outcome(all, "added"), [2, renewedAt + 3 * hourMicros, 0]);
    equal((await read(east, "longer")).conflicts.length, 0);
  });
}

Deno.test("Concurrent increments with a TTL all last until the later expiry", async () => {
  await using all = await linked({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  const add = (operand: number, ttlMicros: number): Mutation[] => [
    { op: "add", key: "k", operand, ttlMicros },
  ];
  await commit(east, add(1, 10 * secondMicros));
  let renewedAt = 0;
  await apart(
    all,
    () => commit(east, add(10, 10 * secondMicros)),
    async () => renewedAt = await commit(west, add(100, hourMicros)),
  );
  await all.clock.sleep(20_000);
  deepEqual(await outcome(all, "k"), [111, renewedAt + hourMicros, 0]);
});

Deno.test("An increment with a TTL renews the increments of other sites", async () => {
  await using all = await linked({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await commit(west, [{ op: "add", key: "k", operand: 5, ttlMicros: 5 * secondMicros }]);
  await all.settled();
  const renewedAt = await commit(east, [{
    op: "add",
    key: "k",
    operand: 1,
    ttlMicros: hourMicros,
  }]);
  await all.clock.sleep(20_000);
  deepEqual(await outcome(all, "k"), [6, renewedAt + hourMicros, 0]);
});

Deno.test("A conditional put without a TTL that wins does not take the loser's TTL", async () => {
  await using all = await linked({ east: { shardCount: 3 }, west: {} });
  const [east, west] = all.sites.values();
  const keys = ["a", "b", "c", "d"];
  const version = await commit(east, keys.map((key) => set(key, "first")));
  const checks = keys.map((key) => ({ key, version }));
  await apart(
    all,
    () => commit(west, keys.map((key) => set(key, "brief", hourMicros))),
    () => commit(east, keys.map((key) => set(key, "lasting")), checks),
  );
  for (const key of keys) deepEqual(await outcome(all, key), ["lasting", undefined, 1]);
});

Deno.test("Of two touches the longer applies, and a shortening that loses is listed", async () => {
  await using all = await linked({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await commit(east, ["both", "first", "last"].map((key) => set(key, 1, hourMicros)));
  const times: number[] = [];
  const step = (site: Site, ...hours: number[]) => async () => {
    const touches = ["both", "first", "last"].map((key, at) => touch(key, hours[at] * hourMicros));
    times.push(await commit(site, touches));
  };
  await apart(all, step(east, 3, 0.5, 2), step(west, 2, 2, 0.5));
  deepEqual(await outcome(all, "both"), [1, times[0] + 3 * hourMicros, 0]);
  deepEqual(await outcome(all, "first"), [1, times[1] + 2 * hourMicros, 1]);
  deepEqual(await outcome(all, "last"), [1, times[1] + hourMicros / 2, 1]);
  const [{ name }] = (await read(west, "last")).conflicts;
  await west.run({ kind: "resolve", key: "last", name, take: "lost" });
  await all.settled();
  deepEqual(await outcome(all, "last"), [1, times[0] + 2 * hourMicros, 0]);
});

Deno.test("Beside a third site of the previous release, a lost TTL is listed instead of merged", async () => {
  await using all = await linked({ east: {}, west: {}, old: previous });
  const [east, west] = all.sites.values();
  equal((await settingsOf(east)).mergeRules, "local");
  const setAt = await commit(east, [set("merged/1", { plan: "trial", visits: 0 }, hourMicros)]);
  await apart(
    all,
    () => commit(east, [set("merged/1", { plan: "paid", visits: 0 })]),
    () => commit(west, [patch("merged/1", { visits: 1 })]),
  );
  const value = { plan: "paid", visits: 1 };
  deepEqual(await outcome(all, "merged/1"), [value, setAt + hourMicros, 1]);
  const [{ name }] = (await read(east, "merged/1")).conflicts;
  await east.run({ kind: "resolve", key: "merged/1", name, take: "lost" });
  await all.settled();
  deepEqual(await outcome(all, "merged/1"), [value, undefined, 0]);
});

for (const isMerged of [false, true]) {
  const title = isMerged ? "waits for its upgrade if a TTL was merged" : "gets touches and patches";
  Deno.test(`A site of the previous release that is linked later ${title}`, async () => {
    await using all = await LinkedClusters.open({ east: {}, west: {}, old: previous });
    const [east, west, old] = all.sites.values();
    await all.link("east", "west");
    await commit(east, [set("k", { n: 0 }, hourMicros)]);
    const steps = [
      () => commit(east, [touch("k", 2 * hourMicros)]),
      () => commit(west, [patch("k", { n: 1 })]),
    ];
    if (isMerged) await apart(all, ...steps);
    else for (const step of steps) await apart(all, step);
    await all.link("west", "old");
    if (!isMerged) {
      await all.settled();
      return deepEqual((await outcome(all, "k"))[0], { n: 1 });
    }
    await all.until("it halts", async () => (await west.view("old"))?.reason === "peer_outdated");
    match((await west.view("old"))?.detail ?? "", /merged TTLs.*0\.7\.0/);
    deepEqual(await old.texts(), {});
  });
}

// Guarantee: REP-2
Deno.test("An older update does not override a delete after an outage beyond the retention", async () => {
  const shape = { limits: { awayMs: 5_000 } };
  await using all = await linked({ east: shape, west: shape });
  const [east, west] = all.sites.values();
  await commit(east, [set("k", "first")]);
  await apart(
    all,
    () => commit(west, [set("k", "older")]),
    () => east.delete("k"),
    // A delete is first examined after a minute.
    () => all.clock.sleep(65_000),
  );
  deepEqual(await outcome(all, "k"), [undefined, undefined, 1]);
});
