import { deepEqual, doesNotMatch, equal, match, ok } from "node:assert/strict";
import { connect } from "../../../client/mod.ts";
import { DenoDisk, type Disk } from "../../../storage/env/mod.ts";
import { foundersOf, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import {
  createIndex,
  identity,
  putJson,
  transaction,
} from "../../support/sharding/entry_building.ts";
import { scenario, write } from "../backup/switchover/pair.ts";
import { withNode } from "../cli/harness.ts";
import { breakDisks, openNodes } from "./failing_jobs.ts";
import { filesWith } from "./files_with.ts";
import { LinkedClusters } from "../links/linked_clusters.ts";
import type { Node } from "../../../server/node/node.ts";

const secret = "Zq7wXk29vBn4Lp0sHd83";

function filesWithSecret(disk: Disk, directory = dataDirectory): string[] {
  return filesWith(secret, disk, directory);
}

const noHistory = {
  kind: "retention",
  prefix: "user/1",
  rule: { kind: "duration", retentionMicros: 0 },
} as const;

async function vacuum({ node, soon }: { node: Node; soon: { deadlineMs: number } }): Promise<void> {
  await node.vacuum();
  equal(await node.purgeLog(soon), undefined);
}

Deno.test("the commands of the runbook erase a value from a node's files", async () => {
  await withNode(async (run, _, folder) => {
    await run(["put", "user/1", secret]);
    ok(filesWithSecret(new DenoDisk(), folder).length > 0);
    for (const command of ["del user/1", "retention set user/1 0s --yes", "vacuum"]) {
      equal((await run(command.split(" "))).exitCode, 0);
    }
    deepEqual(filesWithSecret(new DenoDisk(), folder), []);
  });
});

Deno.test("vacuum names the rules and pins that keep values under a rule of 0s", async () => {
  await withNode(async (run, { url }) => {
    const ankylo = async (line: string) => (await run(line.split(" "))).stdout;
    await ankylo("retention set t/gone/contract/ 30d");
    await ankylo("retention set t/*/audit/ 30d");
    await ankylo("retention set t/other/ 30d");
    for (const key of ["1", "2"]) await ankylo(`put t/gone/${key} 1`);
    doesNotMatch(await ankylo("vacuum"), /may remain/);
    await (await fetch(`${url}/v1/kv?prefix=t/gone/&limit=1`)).text();
    await ankylo("retention set t/gone/ 0s --yes");
    const reasons = (await ankylo("vacuum")).match(/may remain: .*/g) ?? [];
    equal(reasons.length, 3);
    match(reasons.join(), /t\/\*\/audit\/.*t\/gone\/contract\/.*the cursor \S+ pins/);
  });
});

Deno.test("vacuum removes a deleted value from the statistics", async () => {
  await withNode(async (run, { url }) => {
    await using db = connect(url);
    const mailOf = (at: number) => at === 0 ? `z${secret}` : `user${at}`;
    await Promise.all(
      Array.from({ length: 50 }, (_, at) => db.set(`user/${at}`, { mail: mailOf(at) })),
    );
    const isShown = async () =>
      (await run(["stats", "user/", "-o", "json"])).stdout.includes(secret);
    await run(["analyze", "user/"]);
    await db.delete("user/0");
    ok(await isShown());
    await run(["vacuum"]);
    ok(!await isShown());
  });
});

Deno.test("the vacuum of one tenant erases its entries from an index on a pattern", async () => {
  await withNode(async (run, _, folder) => {
    const must = async (...commands: string[]): Promise<void> => {
      for (const command of commands) equal((await run(command.split(" "))).exitCode, 0, command);
    };
    const put = `put t/a/user/1 {"mail":"${secret}"} -t json`;
    await must("index create t/*/user/ mail --unique", put, "vacuum");
    ok(filesWithSecret(new DenoDisk(), folder).length > 0);
    await must("del t/a/user/1", "retention set t/a/ 0s --yes", "vacuum --prefix t/a/");
    deepEqual(filesWithSecret(new DenoDisk(), folder), []);
  });
});

Deno.test("an indexed value is erased from followers, a witness and the manifests", async () => {
  const world = simWorld();
  const { scheduler } = world;
  const founders = foundersOf(["a", "b"]);
  const given = { retentionMs: 1_000, shardCount: 2 };
  const members = await scheduler.until(Promise.all([
    ...founders.map(({ name }) => SimMember.open(world, name, undefined, { ...given, founders })),
    SimMember.open(world, "w", undefined, { join: "a", role: "witness" }),
  ]));
  const [a, b] = members;
  for (
    const command of [
      createIndex("user/", "mail", true),
      putJson("user/1", { mail: secret }),
      { kind: "delete", key: "user/1" } as const,
    ]
  ) {
    equal((await scheduler.until(a.node.database.run(command, a.soon))).outcome, "committed");
    await scheduler.until(a.node.flush());
    await scheduler.run(3_000);
  }
  ok(members.every(({ disk }) => filesWithSecret(disk).length > 0));
  await scheduler.run(660_000);
  for (const { node } of [a, b, a, b]) {
    await scheduler.until(node.vacuum());
    const obstacles = await scheduler.until(
      Promise.all(members.map((one) => one.node.purgeLog(one.soon))),
    );
    deepEqual(obstacles.filter(Boolean), []);
  }
  deepEqual(members.flatMap(({ disk }) => filesWithSecret(disk)), []);
  await scheduler.until(Promise.all(members.map(({ node }) => node.close())));
});

scenario(
  "a value is erased from a standby",
  {},
  async ({ sites, east, west }) => {
    const [member] = west.members.values();
    await write(east, putJson("user/1", secret));
    await sites.until(() => filesWithSecret(member.disk).length > 0);
    await write(east, { kind: "delete", key: "user/1" });
    equal(await write(east, noHistory), "committed");
    await sites.clock.sleep(80_000);
    await vacuum(member);
    deepEqual(filesWithSecret(member.disk), []);
  },
);

scenario("a value that a transaction has returned is erased with its idempotency record", {
  east: { options: {} },
  west: { options: {} },
}, async ({ sites, east, west }) => {
  await write(east, putJson("user/1", secret));
  const reading = transaction({ reads: ["user/1"], mutations: [{ op: "delete", key: "k" }] });
  equal(await write(east, reading, identity(1, 2)), "committed");
  await write(east, { kind: "delete", key: "user/1" });
  await write(east, noHistory);
  for (const [waitMs, isStored] of [[80_000, true], [600_000, false]] as const) {
    await sites.clock.sleep(waitMs);
    for (const member of [...east.members.values(), ...west.members.values()]) {
      await vacuum(member);
      equal(filesWithSecret(member.disk).length > 0, isStored, `${member.name} after ${waitMs} ms`);
    }
  }
});

for (const texts of [[secret, "other"], ["other", secret]]) {
  Deno.test(`the ${texts[0] === secret ? "losing" : "winning"} value of a conflict is erased from linked clusters`, async () => {
    const shape = { options: { retentionMs: 2_000 } };
    await using all = await LinkedClusters.open({ east: shape, west: shape });
    const sites = [...all.sites.values()];
    const filesLeft = (): string[][] =>
      sites.map(({ disks }) => [...disks.values()].flatMap((disk) => filesWithSecret(disk)));
    await all.link("east", "west");
    await all.settled();
    all.cut("east", "west");
    for (const [index, site] of sites.entries()) {
      await site.put("user/1", texts[index]);
      await all.clock.sleep(100);
    }
    all.heal();
    await all.until("both have the value", () => filesLeft().every((files) => files.length > 0));
    await all.settled();
    const question = { range: {}, limit: 1, sizeBytesMax: 4_096 };
    const { conflicts: [{ key, name }] } = await sites[0].database.read(
      "conflicts",
      question,
      sites[0].soon,
    );
    await sites[0].run({ kind: "resolve", key, name, take: "shown" });
    await sites[0].delete("user/1");
    for (const site of sites) await site.run(noHistory);
    await all.settled();
    await all.until("the value is erased", async () => {
      await all.clock.sleep(3_000);
      for (const site of sites) await vacuum(site);
      return filesLeft().flat().length === 0;
    });
  });
}

Deno.test("a purge that cannot create a log file says so, and loses no write", async () => {
  await using cluster = await openNodes("a");
  const { node, scheduler, soon } = cluster.member();
  const repair = breakDisks(cluster, { kinds: ["create"] });
  match(await scheduler.until(node.purgeLog(soon)) ?? "", /no new log file/);
  await cluster.put("a", "1");
  repair();
  equal(await scheduler.until(node.purgeLog(soon)), undefined);
  await cluster.put("b", "2");
  await cluster.start([["a", cluster.kill("a")]], { isArchiving: false });
  const restarted = cluster.member();
  const { values } = await scheduler.until(
    restarted.node.database.getMany(["a", "b"], restarted.soon),
  );
  equal(values.filter(Boolean).length, 2);
});
