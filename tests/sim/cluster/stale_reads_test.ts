/**
 * Bounded-staleness reads of several shards, which reuse the version of an earlier read.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { isolate, LeaseCluster, type Reply } from "./leases/lease_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const bounded = "consistency=bounded&max_staleness=1h";

/** Returns a read that accepts stale data. */
function stale(path: string): string {
  return `GET ${path}${path.includes("?") ? "&" : "?"}${bounded}`;
}

/** Returns a node that leads nothing, and is not the one that requests go to by default. */
function followerOf({ members }: LeaseCluster): SimMember {
  return members[members[1].node?.cluster.isMetaLeader ? 2 : 1];
}

/** Returns what a read shows, without the times. */
function shown({ status, body }: Reply): string {
  const hidden = new Set(["countedAt", "oldestAgeMs", "versionstamp"]);
  return JSON.stringify([status, body], (name, value) => hidden.has(name) ? undefined : value);
}

/** Compares a stale read in the session of a response with a linearizable one. Returns the difference, if any. */
async function missedIn(
  cluster: LeaseCluster,
  { path, after, via }: { readonly path: string; readonly after: Reply; readonly via: SimMember },
): Promise<string[]> {
  const session = after.headers.get("ankylo-session");
  const headers: Record<string, string> = session === null ? {} : { "ankylo-session": session };
  const found = shown(await cluster.call(stale(path), { headers, via }));
  const current = shown(await cluster.call(`GET ${path}`));
  return found === current ? [] : [`${path}: ${found} instead of ${current}`];
}

// Guarantee: CON-5
Deno.test("a stale inspection sees the session's writes to queues and leases", async () => {
  using cluster = await LeaseCluster.open();
  const via = followerOf(cluster);
  const missed: string[] = [];
  const write = async (line: string, path: string, body?: unknown): Promise<Reply["body"]> => {
    await cluster.ok(`GET ${path}`, undefined, { via });
    const after = await cluster.call(line, { body });
    ok(after.status < 300, `${line}: ${JSON.stringify(after.body)}`);
    missed.push(...(await missedIn(cluster, { path, after, via })).map((one) => `${line} ${one}`));
    return after.body;
  };
  const take = (): Promise<Reply["body"]> => write("POST queue/q/take", "queue/q");
  await write("PUT kv/a", "kv?prefix=a&count_only", 1);
  await write("POST queue/q?job_id=a", "queue/q", 1);
  await write("DELETE queues/q/jobs/a", "queue/q");
  await write("POST queue/q?attempts=2", "queue/q", 1);
  await write("POST queues/q/release", "queue/q", { id: (await take()).id, delay: "0s" });
  await write("POST queues/q/release", "queue/q", { id: (await take()).id, delay: "0s" });
  await write("POST queues/q/redrive", "queue/q");
  await write(`DELETE queue/q/${(await take()).id}`, "queue/q");
  await write("POST queue/q", "queue/q", 1);
  await write("POST batch", "queue/q", {
    operations: [{ op: "delete", key: `q/${(await take()).id}` }],
  });
  const { id } = await write("POST leases", "leases", { ttl: "1m" });
  await write(`DELETE leases/${id}`, "leases");
  await cluster.ok("GET leases", undefined, { via });
  const inspected = await cluster.call(`GET leases/${await cluster.grant("1m")}`);
  missed.push(...await missedIn(cluster, { path: "leases", after: inspected, via }));
  deepEqual(missed, []);
});

// Guarantee: CON-5
Deno.test("a stale inspection sees nothing older than its session has read", async () => {
  using cluster = await LeaseCluster.open();
  const via = followerOf(cluster);
  const missed: string[] = [];
  for (const path of ["kv?prefix=&count_only", "queue/q", "queues", "queues/q/jobs/a", "leases"]) {
    await cluster.ok("POST queue/q?job_id=a", 1);
    const lease = await cluster.grant("1m");
    await cluster.ok(`GET ${path}`, undefined, { via });
    await cluster.ok("DELETE queues/q/jobs/a");
    await cluster.ok(`DELETE leases/${lease}`);
    missed.push(
      ...await missedIn(cluster, { path, after: await cluster.call(`GET ${path}`), via }),
    );
  }
  deepEqual(missed, []);
});

for (const replicaCount of [undefined, 2]) {
  for (const isRule of [false, true]) {
    const layout = `${replicaCount ? "placed" : "local"} shards${isRule ? " and a rule" : ""}`;
    Deno.test(`a bounded list leaves half of the retention to its client, with ${layout}`, async () => {
      const retentionMs = isRule ? 120_000 : 20_000;
      using cluster = await LeaseCluster.open({ replicaCount, options: { retentionMs } });
      if (isRule) await cluster.ok("PUT admin/retention?prefix=a", { retention: "20s" });
      const writeFor = async (seconds: number): Promise<void> => {
        for (let count = 0; count < 5 * seconds; count++) {
          await cluster.ok("PUT kv/a", count);
          await cluster.scheduler.run(200);
        }
      };
      await cluster.ok("GET kv?prefix=a");
      await writeFor(17);
      const { versionstamp } = await cluster.ok(stale("kv?prefix=a"));
      await writeFor(8);
      equal((await cluster.call(`GET kv?prefix=a&at=${versionstamp}`)).status, 200);
    });
  }
}

Deno.test("a rule for other keys does not make a bounded list need the leader", async () => {
  using cluster = await LeaseCluster.open();
  const via = followerOf(cluster);
  await cluster.ok("PUT admin/retention?prefix=a/b/", { retention: "1ms" });
  await cluster.ok("GET kv?prefix=", undefined, { via });
  isolate(cluster, via);
  await cluster.scheduler.run(100);
  const statuses: number[] = [];
  for (const prefix of ["a/a/", "a/c/", "a/", "a/b/c"]) {
    statuses.push((await cluster.call(stale(`kv?prefix=${prefix}`), { via })).status);
  }
  deepEqual(statuses, [200, 200, 503, 503]);
});
