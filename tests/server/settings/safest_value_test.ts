/**
 * The retention without a stored value, in simulated clusters whose members disagree.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { AdminCommand, AdminOutcome } from "../../../sharding/cluster/state/member.ts";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { settledTimeline } from "../../sim/switchover/offline_tools.ts";
import {
  type Site,
  type SiteNodeOptions,
  type SiteOptions,
  Sites,
} from "../../sim/switchover/sites.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { commit } from "../backup/switchover/continuity_fixture.ts";
import { hourMs, keepsHistory, lead, nodeOf, store } from "./simulated_sites.ts";

type Change = Omit<Extract<AdminCommand, { kind: "set" }>, "kind">;
type Flags = Record<string, SiteNodeOptions>;

const [short, long] = [{ ownRetentionMs: 2_000 }, { ownRetentionMs: hourMs }];

/** Runs a test on the nodes `n0`, `n1` and so on. A change of `flags` applies at a node's next start. */
function test(
  name: string,
  { flags, ...options }: SiteOptions & { readonly flags: Flags },
  check: (site: Site, sites: Sites, flags: Flags) => Promise<void>,
): void {
  Deno.test(name, async () => {
    const sites = new Sites(1);
    const nodeCount = Object.keys(flags).length;
    await sites.run(async () => {
      const nodeOptionsOf = (node: string): SiteNodeOptions => flags[node];
      const all = { nodeCount, nodeOptionsOf, isArchiving: false, ...options };
      await check(await sites.open("n", all), sites, flags);
    });
  });
}

const mixed = (): Flags => ({ n0: short, n1: short, n2: long });

test(
  "a leader keeps the history that another member wants",
  { flags: mixed() },
  async (site, sites) => {
    await lead(site, "n0");
    ok(await keepsHistory(sites, site));
    const expected = { value: hourMs, source: "members", isKnown: true };
    for (const name of site.names) {
      deepEqual(
        nodeOf(site, name).settings.effective("retention"),
        expected,
      );
    }
  },
);

test(
  "a member counts while it is down, and until it is removed",
  { flags: mixed() },
  async (site, sites) => {
    await sites.clock.sleep(3_000);
    site.retire("n2");
    // The others cannot remember its value from before their own restart.
    await site.restart(1_000);
    ok(await keepsHistory(sites, site));
    const command = { kind: "remove", name: "n2", isForced: true } as const;
    ok((await site.insist(({ cluster }, options) => cluster.run(command, options))).isDone);
    ok(!await keepsHistory(sites, site));
  },
);

test(
  "a restart with another flag, and a new member, change the value",
  { flags: mixed() },
  async (site, sites, flags) => {
    flags.n2 = short;
    await site.restart(0, ["n2"]);
    ok(!await keepsHistory(sites, site));
    flags.n3 = long;
    await site.join("n3", "n0");
    ok(await keepsHistory(sites, site));
  },
);

test(
  "a witness's flag does not count",
  { flags: { ...mixed(), n2: { ...long, role: "witness" } } },
  async (site, sites) => {
    ok(!await keepsHistory(sites, site));
  },
);

test(
  "nothing is discarded while a member has not reported",
  { flags: { ...mixed(), n2: {} } },
  async (site, sites) => {
    await lead(site, "n0");
    ok(await keepsHistory(sites, site));
    const { settings, database } = nodeOf(site, "n0");
    deepEqual(settings.effective("retention"), { value: 2_000, source: "members", isKnown: false });
    equal(settings.backlogLimit("linkLogMax", 1), Infinity);
    ok(database.holders().some(({ owner }) => owner === "unreported settings"));
    await store(site, { retention: 2_000, etcdHistoryMax: 0 });
    ok(!await keepsHistory(sites, site));
  },
);

test(
  "a stored value wins, and a reset returns to the members' safest",
  { flags: mixed() },
  async (site, sites) => {
    await lead(site, "n2");
    await store(site, { retention: 2_000 });
    ok(!await keepsHistory(sites, site));
    await store(site, {}, ["retention"]);
    await lead(site, "n0");
    ok(await keepsHistory(sites, site));
  },
);

test("beside release 0.6.0, nothing is discarded or stored", {
  flags: { ...mixed(), n2: { ...long, isPreviousRelease: true } },
}, async (site, sites, flags) => {
  await lead(site, "n0");
  ok(await keepsHistory(sites, site));
  const { cluster, parts: { clock } } = nodeOf(site, "n0");
  const run = (change: Change): Promise<AdminOutcome> =>
    cluster.run(
      { kind: "set", author: "ops", ...change },
      { deadlineMs: clock.monotonicMs() + 5_000 },
    );
  const older = { settings: { splitSizeBytes: 1e9 } };
  const newer: Change[] = [
    { settings: { retention: 1 } },
    { ...older, isDry: true },
    { settings: {}, reset: ["retention"] },
  ];
  for (const change of newer) {
    const outcome = await run(change);
    equal(!outcome.isDone && outcome.code, "upgrading");
  }
  ok((await run(older)).isDone);
  const { reason, details } = cluster.events({ limit: 1 })[0];
  deepEqual([reason, details], ['{"splitSizeBytes":1000000000}', undefined]);

  flags.n2 = short;
  await site.restart(0, ["n2"]);
  ok(!await keepsHistory(sites, site));
});

test("a cluster that is pinned to protocol 19 takes the safest value too", {
  flags: mixed(),
  protocolVersion: 19,
}, async (site, sites, flags) => {
  await lead(site, "n0");
  ok(await keepsHistory(sites, site));
  equal(nodeOf(site, "n0").settings.effective("retention").value, hourMs);
  flags.n2 = short;
  await site.restart(0, ["n2"]);
  await sites.clock.sleep(6_000);
  ok(!await keepsHistory(sites, site));
});

test("a leader that may have missed a change discards nothing from after it", {
  flags: { n0: short, n1: short, n2: short },
}, async (site, sites) => {
  await lead(site, "n0");
  ok(!await keepsHistory(sites, site));
  // Its shard keeps working, while it cannot confirm its copy of the meta state.
  const { calls } = nodeOf(site, "n0").parts;
  const { atLeaderOnce } = calls;
  calls.atLeaderOnce = (call, options) =>
    call.kind.name === "access-index"
      ? Promise.reject(new ShardError("no_leader", "Cut off"))
      : atLeaderOnce.bind(calls)(call, options);
  ok(await keepsHistory(sites, site));
  await sites.clock.sleep(30_000);
  equal(nodeOf(site, "n0").settings.backlogLimit("archiveBacklog", 1), Infinity);
  calls.atLeaderOnce = atLeaderOnce;
  ok(!await keepsHistory(sites, site));
});

test("etcd's history is not cut by a budget that may be outdated", {
  flags: { n0: short, n1: short, n2: short },
}, async (site, sites) => {
  await store(site, { etcdHistoryMax: 1 });
  await lead(site, "n0");
  const { database, parts: { calls, shards } } = nodeOf(site, "n0");
  const keptFrom = (): number =>
    database.holders().find(({ kind }) => kind === "retention")?.version ?? NaN;
  const first = await commit(site, putText("large", ""));
  const overwrite = async (): Promise<void> => {
    for (let count = 0; count < 8; count++) {
      await commit(site, putText("large", `${count}`.repeat(2_000)));
      await shards[0].engine.flush();
      await sites.clock.sleep(2_000);
    }
  };
  await overwrite();
  ok(keptFrom() > first);

  // It stays cut off from the meta leader, and so could miss a change.
  const { atLeaderOnce } = calls;
  calls.atLeaderOnce = (call, options) =>
    call.kind.name === "access-index"
      ? Promise.reject(new ShardError("no_leader", "Cut off"))
      : atLeaderOnce.bind(calls)(call, options);
  await sites.clock.sleep(35_000);
  const released = keptFrom();
  await overwrite();
  equal(keptFrom(), released);
  calls.atLeaderOnce = atLeaderOnce;
  await sites.until(() => keptFrom() > released);
});

test("a larger budget revokes what a follower has released under the old one", {
  flags: { n0: short, n1: short, n2: short },
}, async (site, sites) => {
  await store(site, { etcdHistoryMax: 1e6 });
  await lead(site, "n0");
  const version = await commit(site, putText("history", "old"));
  await commit(site, putText("history", "new"));
  await sites.clock.sleep(5_000);
  nodeOf(site, "n1").releaseHistory();
  await store(site, { etcdHistoryMax: 1e9 });
  await lead(site, "n1");
  await keepsHistory(sites, site);
  ok(nodeOf(site, "n1").database.retention().oldestVersion <= version);
});

test("backups expire by the longest --backup-keep of the members", {
  flags: {
    n0: { ...short, ownBackupKeepMs: 1_000 },
    n1: { ...short, ownBackupKeepMs: 1_000 },
    n2: { ...short, ownBackupKeepMs: 1e10 },
  },
  isArchiving: true,
}, async (site, sites) => {
  await settledTimeline(sites, site);
  site.retire("n2");
  await site.restart(0);
  await settledTimeline(sites, site);
  equal(nodeOf(site, "n0").archives.states()[0].policy?.inEffect.keepMs, 1e10);
});

Deno.test("replicas with different limits and retentions compute the same state", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const nodeOptionsOf = (name: string) => ({
      ownRetentionMs: name === "n0" ? 2_000 : 5_000,
      options: { valueSizeBytesMax: name === "n1" ? 100 : 10 },
    });
    const site = await sites.open("n", { nodeCount: 3, nodeOptionsOf, isArchiving: false });
    await lead(site, "n0");
    const append = async (name: string): Promise<string> => {
      const value = { contentType: "text/plain", bytes: new Uint8Array(8).fill(97) };
      const mutations = [{ op: "append", key: "log", value }] as const;
      const command = { kind: "transaction", checks: [], mutations, reads: [] } as const;
      const { database, parts: { clock } } = nodeOf(site, name);
      return (await database.run(command, { deadlineMs: clock.monotonicMs() + 5_000 })).outcome;
    };
    // The limit of the node that has received the request applies on all replicas.
    const outcomes = [await append("n1"), await append("n1"), await append("n2")];
    deepEqual(outcomes.map((outcome) => outcome === "committed"), [true, true, false]);
    ok(!await keepsHistory(sites, site));
    const states = await Promise.all(site.names.map(async (name) => {
      const { database, parts: { clock } } = nodeOf(site, name);
      const { value } = await database.get("log", { deadlineMs: clock.monotonicMs() + 5_000 });
      return [value?.bytes.length, database.retention().oldestVersion];
    }));
    deepEqual(states, Array(3).fill([16, states[0][1]]));
  });
});
