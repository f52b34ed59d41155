import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/mod.ts";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import { groupDirectory, metaGroupId } from "../../../sharding/cluster/directory/data_folder.ts";
import { readIdentity } from "../../../sharding/cluster/directory/identity.ts";
import { readMetaFile } from "../../../sharding/cluster/directory/meta_machine.ts";
import { packBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../server/backup/archive_fixture.ts";
import { breakDisks } from "../../server/node/failing_jobs.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { introduction } from "./member_fixture.ts";

const unpinned = { isArchiving: false };
const pinned = { isArchiving: false, protocolVersion: protocolVersionMin };

/** Founds a cluster of `a`, `b` and `c`, of which some are pinned. */
async function found(pinnedNames = ""): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed([..."abc"]);
  await Promise.all(
    cluster.names.map((name) =>
      cluster.start([[name, undefined]], pinnedNames.includes(name) ? pinned : unpinned)
    ),
  );
  return cluster;
}

/** Returns the version that each running node's `NODE` requires. */
function marks({ members }: ArchivedCluster): number[] {
  return [...members.values()].map(({ disk }) =>
    readIdentity(disk, dataDirectory)?.protocol ?? protocolVersionMin
  );
}

function status(cluster: ArchivedCluster, name = "a") {
  const { node, scheduler, soon } = cluster.member(name);
  return scheduler.until(node.upgrade.status(soon));
}

function raisings(cluster: ArchivedCluster): string[] {
  return cluster.member().node.cluster.events({ limit: 1_000 })
    .flatMap(({ reason }) => /peer protocol (\d+) was finalized/.exec(reason)?.[1] ?? []).sort();
}

Deno.test("a new cluster has its version before its first entry, and keeps it with a member down", async () => {
  await using cluster = await found();
  deepEqual(marks(cluster), Array(3).fill(protocolVersionMax));
  const images = cluster.names.map((name) => [name, cluster.kill(name)] as const);
  await cluster.start(images.slice(0, 2), pinned);
  await cluster.run(5_000);
  const { state, protocol, downgradeProtocol } = await status(cluster);
  deepEqual([state, protocol, downgradeProtocol], ["finalized", protocolVersionMax, null]);
  deepEqual(raisings(cluster), []);
});

Deno.test("one pinned founder holds the version, and the records for the previous release are made", async () => {
  await using cluster = await found("c");
  await cluster.run(120_000);
  deepEqual(marks(cluster), Array(3).fill(protocolVersionMin));
  equal((await status(cluster)).downgradeProtocol, protocolVersionMin);
  for (const { disk } of cluster.members.values()) {
    const file = readMetaFile(disk, groupDirectory(dataDirectory, metaGroupId));
    deepEqual([file?.isOlder, file?.state.finalizedProtocol], [undefined, protocolVersionMin]);
    deepEqual(file?.state.features?.toSorted(), ["batchCommands", "leases", "patches"]);
  }
});

Deno.test("the version is raised once, when all members are up and unpinned", async () => {
  await using cluster = await found("abc");
  await cluster.run(3_000);
  await cluster.start([["c", cluster.kill("c")]], unpinned);
  await cluster.run(3_000);
  // It has offered the new protocol, but may return with the previous release.
  const image = cluster.kill("c");
  await cluster.run(10_000);
  for (const name of "ab") await cluster.start([[name, cluster.kill(name)]], unpinned);
  await cluster.run(10_000);
  deepEqual(marks(cluster), Array(2).fill(protocolVersionMin));
  await cluster.start([["c", image]], unpinned);
  await cluster.until(() => marks(cluster).every((mark) => mark === protocolVersionMax), 5_000);
  deepEqual(raisings(cluster), [`${protocolVersionMin}`, `${protocolVersionMax}`]);
});

Deno.test("finalizing returns once every directory refuses the previous release", async () => {
  await using cluster = await found("abc");
  await cluster.run(3_000);
  const { node, scheduler, soon } = cluster.member();
  ok((await scheduler.until(node.upgrade.finalize(soon))).isDone);
  deepEqual(marks(cluster), Array(3).fill(protocolVersionMax));
});

Deno.test("a node whose disk fails stores the version later, and serves meanwhile", async () => {
  await using cluster = await found("abc");
  await cluster.run(3_000);
  const repair = breakDisks(cluster, { kinds: ["create"], path: /NODE/ }, ["c"]);
  const { node, scheduler, soon } = cluster.member();
  await scheduler.until(node.upgrade.finalize(soon));
  await cluster.put("k", "1", "c");
  equal(readIdentity(cluster.member("c").disk, dataDirectory)?.protocol, undefined);
  repair();
  await cluster.until(() => marks(cluster).every((mark) => mark === protocolVersionMax), 3_000);
  deepEqual(cluster.member("c").fatal, []);
});

Deno.test("a node of the previous release can join only at that release's version", async () => {
  for (const pinnedNames of ["abc", ""]) {
    await using cluster = await found(pinnedNames);
    await cluster.run(3_000);
    const { node, scheduler, soon } = cluster.member();
    const who = { ...introduction("x"), role: "router", protocolVersion: protocolVersionMin };
    const joining = scheduler.until(node.peers.ask("b", "join", packBody(who), soon));
    if (pinnedNames !== "") await joining;
    else await rejects(joining, { code: "refused", message: /upgrade it first/ });
    await cluster.run(1_000);
    equal(node.cluster.members().length, pinnedNames === "" ? 3 : 4);
  }
});

Deno.test("a founder that returns with the previous release gets no place", async () => {
  await using cluster = await found();
  const { node, scheduler, soon } = cluster.member();
  const who = readIdentity(cluster.member("c").disk, dataDirectory)?.founders[2];
  await rejects(scheduler.until(node.peers.ask("b", "claim", packBody({ who }), soon)), {
    message: /c runs an older version.*upgrade it first/,
  });
});

Deno.test("a pinned node that joins has the version before it has the log", async () => {
  await using cluster = await found();
  await cluster.run(3_000);
  await cluster.start([["d", undefined]], { ...pinned, join: "a" });
  equal(marks(cluster).at(-1), protocolVersionMax);
});

Deno.test("a forced recovery raises the version, which the survivor may have missed", async () => {
  await using cluster = await found("abc");
  await cluster.run(3_000);
  const [image] = cluster.names.map((name) => cluster.kill(name));
  const { scheduler } = cluster.world;
  const disk = new SimDisk(image);
  const host = { disk, clock: new SimClock(scheduler), logger: silentLogger, dataDirectory };
  await scheduler.until(recoverQuorum({ ...host, random: new SeededRandom(1), isConfirmed: true }));
  await cluster.start([["a", disk.image]], pinned);
  await cluster.run(3_000);
  equal((await status(cluster)).downgradeProtocol, null);
});

Deno.test("the first token and a split need every member, even one that was seen before", async () => {
  await using cluster = await found();
  await cluster.run(3_000);
  cluster.kill("c");
  await cluster.run(5_000);
  const token = { id: "1", name: "t", digest: "00", rights: [], makers: [], tenant: "1" };
  for (
    const command of [
      { kind: "access", change: { step: "create", token: { ...token, createdAtMicros: 0 } } },
      { kind: "split", shard: 1 },
    ] as const
  ) {
    match(JSON.stringify(await cluster.member().run(command)), /member_missing.*c is unreachable/);
  }
});

Deno.test("a rate limit cannot be changed while a member may return with the previous release", async () => {
  await using cluster = await found("c");
  await cluster.run(3_000);
  const change = { step: "limit", id: "1", requestsPerSecond: 1 } as const;
  match(JSON.stringify(await cluster.member().run({ kind: "access", change })), /"upgrading"/);
});
