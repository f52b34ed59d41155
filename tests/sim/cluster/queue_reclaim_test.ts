/**
 * What consumers that run out of space do to the rest of a cluster, and their retries.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { ShardError } from "../../../server/node/mod.ts";
import { scenario } from "../../server/backup/switchover/pair.ts";
import { isLongRun } from "../../support/share.ts";
import { SiteClients, urlsOf } from "../switchover/site_clients.ts";
import type { Site } from "../switchover/sites.ts";
import { LeaseCluster } from "./leases/lease_cluster.ts";

/** Counts a node's vacuums, and inflates its quota usage until the next one. That spares writing 64 MiB. */
class Garbage {
  sizeBytes = 0;
  vacuumCount = 0;
  isPinned = false;

  constructor({ members }: Site) {
    const [{ node }] = members.values();
    const [vacuum, quotaUsage] = [node.vacuum.bind(node), node.quotaUsage.bind(node)];
    node.vacuum = (request) => {
      this.vacuumCount++;
      if (!this.isPinned) this.sizeBytes = 0;
      return vacuum(request);
    };
    node.quotaUsage = async (question) =>
      (await quotaUsage({ ...question, known: {} })).map((report) => ({
        ...report,
        rows: report.rows.map((
          [prefix, live, retained],
        ) => [prefix, live, retained + this.sizeBytes]),
      }));
  }

  /** Fills a quota on `q/` beyond the allowance of consumers. */
  async fill({ fetch }: SiteClients): Promise<void> {
    const headers = { "content-type": "application/json" };
    const request = { method: "PUT", headers, body: '{"bytes":0}' };
    ok((await fetch("http://east0/v1/admin/quotas?prefix=q/", request)).ok);
    await sleep(1_000);
    this.sizeBytes = 2 ** 27;
    await sleep(10_000);
  }
}

const layout = { isLong: true, east: { shardCount: 2, options: { retentionMs: 3_600_000 } } };

scenario("draining a full quota disturbs no watch, transaction or standby", layout, (pair) => {
  const { sites, east, west } = pair;
  const [clients, garbage] = [new SiteClients(sites), new Garbage(east)];
  return clients.enter(async () => {
    await using db = clients.connect(urlsOf(east));
    const statusOf = async (path: string): Promise<number> =>
      (await clients.fetch(`http://east0/v1/${path}`)).status;
    await db.set("other/a", 1);
    const [{ node: { database } }] = east.members.values();
    const from = database.versionNow - 1_000;
    const at = (await clients.fetch("http://east0/v1/kv/other/a")).headers.get("ankylo-session");
    const watching = { withPrevious: false, progressMs: 1e6, owner: "test" };
    const whole = database.watch({ ...watching, range: {} });
    const keys = new Set<string>();
    void (async () => {
      for (let batch; (batch = await whole.next());) {
        if (batch.kind === "events") { for (const { key } of batch.events) keys.add(key); }
      }
    })().catch(() => {});
    const queue = db.queue("q", { attempts: 2, backoff: "1h" });
    for (const value of [0, 1, 2]) await queue.add(value);
    await garbage.fill(clients);
    let runCount = 0;
    await db.transaction(async (tx) => {
      runCount++;
      await tx.get("other/a");
      await db.set("later", 1);
      await sleep(3_000);
      await using _worker = queue.work((job) => db.atomic().add("done", 1).ack(job).commit(), {
        onError() {},
      });
      await sites.until(async () => await db.get("done") === 3, 30_000);
      await Promise.all([tx.get("k"), tx.get("other/b")]);
      await Array.fromAsync(tx.list({ prefix: "other/" }));
      tx.set("other/b", 2);
    }, { timeout: "1m" });
    await sleep(3_000);
    deepEqual([runCount, keys.has("other/b")], [1, true]);
    const resumed = await database.watch({ ...watching, range: { start: "o", end: "p" }, from })
      .next();
    equal(resumed?.kind, "events");
    deepEqual(
      [await statusOf(`kv?prefix=other/&at=${at}`), await statusOf(`kv?prefix=q/&at=${at}`)],
      [200, 410],
    );
    const contents = await east.contents();
    ok((await pair.switchOver()).hasRejoined);
    deepEqual(await west.contents(), contents);
    deepEqual(west.members.get("west0")?.node.database.retention().rules, []);
  });
});

scenario(
  "a futile reclaim backs off, although other queues work",
  layout,
  ({ sites, east, west }) => {
    west.kill("west0");
    const [clients, garbage] = [new SiteClients(sites), new Garbage(east)];
    return clients.enter(async () => {
      await using db = clients.connect(urlsOf(east));
      await db.queue("q").add(1);
      garbage.isPinned = true;
      await garbage.fill(clients);
      for (let count = 0; count < 30; count++) {
        await db.queue("q").take().catch(({ code }) => equal(code, "quota_exceeded"));
        await db.queue("idle").take();
        await sleep(1_000);
      }
      ok(garbage.vacuumCount > 0 && garbage.vacuumCount <= 10, `${garbage.vacuumCount} vacuums`);
    });
  },
);

scenario(
  "a reclaim keeps the history of keys that are no jobs",
  layout,
  ({ sites, east, west }) => {
    west.kill("west0");
    const [clients, garbage] = [new SiteClients(sites), new Garbage(east)];
    return clients.enter(async () => {
      await using db = clients.connect(urlsOf(east));
      const keys = ["q/000001", "q/000650/name"];
      for (const key of keys) for (const value of [1, 2]) await db.set(key, value);
      await db.queue("q").add(1);
      await garbage.fill(clients);
      await db.queue("q").take().catch(({ code }) => equal(code, "quota_exceeded"));
      await sleep(3_000);
      for (const key of keys) {
        equal(
          (await (await clients.fetch(`http://east0/v1/history/${key}`)).json()).versions.length,
          2,
        );
      }
    });
  },
);

scenario(
  "a refused acknowledgement of a replaced job reclaims space",
  layout,
  ({ sites, east, west }) => {
    west.kill("west0");
    const [clients, garbage] = [new SiteClients(sites), new Garbage(east)];
    return clients.enter(async () => {
      await using db = clients.connect(urlsOf(east));
      const queue = db.queue("q");
      await queue.add("old", { jobId: "a" });
      let isDone = false;
      await using _worker = queue.work(async ({ value }) => {
        isDone = value === "new";
        if (isDone) return;
        await queue.add("new", { jobId: "a", replace: true });
        await garbage.fill(clients);
      }, { lease: "1h", onError() {} });
      await sites.until(() => isDone, 30_000);
    });
  },
);

Deno.test(
  "the retry of a batch that could not read its jobs still applies",
  { ignore: !isLongRun },
  async () => {
    using cluster = await LeaseCluster.open({ roles: ["data"], shardCount: 2 });
    await cluster.ok("POST queue/q?job_id=a", "old");
    const { id } = await cluster.ok("POST queue/q/take");
    await cluster.ok("POST queue/q?job_id=a&replace", "new");
    const database = cluster.members[0].node?.database;
    ok(database);
    const { get, getNow, scan } = database;
    const fail = (): Promise<never> => Promise.reject(new ShardError("no_leader", "No leader"));
    const body = {
      operations: [
        { op: "delete", key: `q/${id}` },
        { op: "add", key: "n", value: 1 },
        { op: "enqueue", queue: "r", jobId: "b", value: "added" },
      ],
    };
    const sending = { headers: { "idempotency-key": "the-batch" } };
    Object.assign(database, { get: fail, scan: fail, getNow: () => undefined });
    equal((await cluster.ok("POST batch", body, sending)).results[0].code, "no_leader");
    Object.assign(database, { get, getNow, scan });
    equal((await cluster.ok("POST batch", body, sending)).results[0].deleted, true);
    equal((await cluster.ok("POST queue/r/take")).value, "added");
    deepEqual(
      [(await cluster.ok("POST queue/q/take")).value, await cluster.ok("GET kv/n")],
      ["new", 1],
    );
  },
);
