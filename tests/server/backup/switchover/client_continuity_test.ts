import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { callPort, openWatch, type Port } from "../../../sim/cluster/etcd/port.ts";
import { openDoor } from "../../../sim/cluster/http_door.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { type Site, Sites } from "../../../sim/switchover/sites.ts";
import { isLongRun } from "../../../support/share.ts";
import { message, textKey } from "../../kv_connect/kv_client.ts";
import { openPair, switchOver } from "./continuity_fixture.ts";

function portOf({ members }: Site): Port {
  const [{ node, name, clock, fatal }] = members.values();
  return openDoor({
    node,
    nodeName: name,
    clock,
    logger: silentLogger,
    readPolicy: "local",
    closing: new AbortController().signal,
    onFatal: (error) => fatal.push(error),
  });
}

// Guarantee: BAK-10
Deno.test("a lock, a lease, a running job, cursors and a quiet watch continue there and back", async () => {
  const sites = new Sites(1);
  const clients = new SiteClients(sites);
  await sites.run(() =>
    clients.enter(async () => {
      const { east, west } = await openPair(sites, { west: { shardCount: 3 } });
      await using db = clients.connect(urlsOf(east, west));
      const quiet = db.watch({ key: "quiet" })[Symbol.asyncIterator]().next();
      // Longer than the retention period.
      if (isLongRun) await sites.clock.sleep(700_000);
      await using lease = await db.lease("10s");
      let cursor = await db.set("attached", 1, { lease });
      await [..."fbdcae"].reduce((atomic, name) => atomic.set(`p/${name}`, 1), db.atomic())
        .commit();
      let page = await db.page({ prefix: "p/" }, { limit: 2 });
      const watched: unknown[] = [];
      const watchTwo = async (): Promise<void> => {
        for await (const change of db.watch({ prefix: "p/" }, { from: cursor })) {
          cursor = change.cursor;
          if (watched.push(change.key) % 2 === 0) break;
        }
      };
      await watchTwo();
      await db.delete("p/f");

      const queue = db.queue<number>("jobs");
      const finish = Promise.withResolvers<void>();
      let runCount = 0;
      await queue.addJob(1);
      const worker = queue.work(async (job) => {
        runCount++;
        await finish.promise;
        await db.atomic().set("quiet", "done").ack(job).commit();
      }, { concurrency: 2 });
      await sites.until(() => runCount > 0);

      await db.lock("nightly", async ({ signal }) => {
        for (const [from, to] of [[east, west], [west, east]]) {
          await switchOver(sites, from, to);
          page = await db.page({ prefix: "p/" }, { limit: 2, cursor: page.cursor });
          await watchTwo();
          await sites.clock.sleep(25_000);
          deepEqual([signal.aborted, lease.signal.aborted], [false, false]);
        }
      }, { lease: "10s" });
      finish.resolve();
      equal((await quiet).value.value, "done");
      await worker.stop();
      equal(runCount, 1);
      deepEqual(page.entries.map(({ key }) => key), ["p/e", "p/f"]);
      deepEqual(watched, [..."abcdef"].map((name) => `p/${name}`));
      equal(await db.get("attached"), 1);
      await lease.revoke();
      equal(await db.count({ prefix: "attached" }), 0);
    })
  );
});

Deno.test("etcd's watches, revisions and leases continue on the successor", async () => {
  type Event = { kv: { value: string; version: number } };
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west, start } = await openPair(sites, { east: { shardCount: 2 } });
    const [before, after] = [portOf(east), portOf(west)];
    const put = async (port: Port, value: string): Promise<number> => {
      const request = { key: "a", value, lease: 7 };
      const { body, failure } = await callPort<{ header: { revision: number } }>(port, {
        method: "KV/Put",
        request,
      });
      ok(body, failure?.message);
      return body.header.revision;
    };
    await callPort(before, { method: "Lease/LeaseGrant", request: { ID: 7, TTL: 10 } });
    const revision = await put(before, "1");
    await put(before, "2");
    const body = JSON.stringify({ create_request: { key: btoa("a") } });
    const open = await before(
      new Request("http://localhost:2379/v3/watch", { method: "POST", body }),
    );
    const text = open.text();
    await switchOver(sites, east, west);
    // Clients resume after UNAVAILABLE.
    equal(JSON.parse((await text).trim().split("\n").at(-1) ?? "").error.grpc_code, 14);

    const events: Event[] = [];
    const watch = openWatch<{ events: Event[] }>(
      after,
      (response) => events.push(...response.events),
    );
    watch.send({ createRequest: { key: "a", startRevision: start } });
    await put(after, "3");
    const past = await callPort<{ kvs: Event["kv"][] }>(after, {
      method: "KV/Range",
      request: { key: "a", revision },
    });
    equal(past.body?.kvs[0].value, "1");
    // The last event is the end of the lease.
    await sites.until(() => events.length === 4);
    deepEqual(events.map(({ kv }) => `${kv.value}@${kv.version}`), ["1@1", "2@2", "3@3", "@0"]);
    watch.cancel();
  });
});

Deno.test("a Deno KV watch ends with the switchover, so that its client reconnects", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await openPair(sites);
    const body = message([1, message([1, textKey("a")])]);
    const response = await portOf(east)(
      new Request("http://localhost/v2/watch", { method: "POST", body }),
    );
    equal(response.status, 200);
    let hasEnded = false;
    const reading = response.bytes().then(() => hasEnded = true);
    await switchOver(sites, east, west);
    await sites.until(() => hasEnded, 1_000);
    await reading;
  });
});

for (const east of [{}, { nodeCount: 4, shardCount: 2, replicaCount: 3 }]) {
  Deno.test(`no watch gets past the fence of a primary with ${east.nodeCount ?? 1} nodes`, {
    ignore: "nodeCount" in east && !isLongRun,
  }, async () => {
    const sites = new Sites(1);
    await sites.run(async () => {
      const pair = await openPair(sites, { east });
      await sites.clock.sleep(20_000);
      const ends = [...pair.east.members.values()].map(async ({ node: { database } }) => {
        const watch = await database.watch({
          range: {},
          withPrevious: false,
          owner: "test",
          progressMs: 10,
        });
        await rejects(async () => {
          while (await watch.next() !== undefined);
        }, { code: "read_only" });
        return watch.version;
      });
      await switchOver(sites, pair.east, pair.west);
      const position = pair.west.members.get("west0")?.node.standby?.here?.position ?? 0;
      ok(Math.max(...await Promise.all(ends)) <= position);
    });
  });
}
