import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { callPort, openWatch, type Port } from "../../../sim/cluster/etcd/port.ts";
import { openDoor } from "../../../sim/cluster/http_door.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { archiveUrl, type Site, Sites } from "../../../sim/switchover/sites.ts";
import { createIndex, putJson } from "../../../support/sharding/entry_building.ts";
import { isLongRun } from "../../../support/share.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { promote } from "../fencing/failover.ts";
import { checkIndexes, commit, eventsOf, openPair, switchOver } from "./continuity_fixture.ts";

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
      deepEqual(watched.slice(0, 2), ["p/f", "p/b"]);
      deepEqual(watched.sort(), [..."abcdef"].map((name) => `p/${name}`));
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

// Guarantee: BAK-10
Deno.test("an etcd watch continues although its last event is older than the standby", async () => {
  type Message = { header: { revision: number }; events: unknown[]; canceled: boolean };
  const sites = new Sites(1);
  await sites.run(async () => {
    const east = await sites.open("east");
    await east.backedUp();
    // As etcd's Go client does, it resumes after the revision of the last response.
    let startRevision = 0;
    const quiet = openWatch<Message>(
      portOf(east),
      ({ header }) => startRevision = header.revision + 1,
    );
    quiet.send({ createRequest: { key: "a" } });
    await sites.clock.sleep(6_000);
    await commit(east, putJson("other", 1));
    await east.call(({ archives }) => archives.run(archiveUrl, "full"), 60_000);
    const west = await sites.open("west", { delayMs: 0 });
    await sites.clock.sleep(7_000);
    await switchOver(sites, east, west);
    await quiet.ended;

    await commit(west, putJson("a", 1));
    const messages: Message[] = [];
    const resumed = openWatch<Message>(portOf(west), (message) => messages.push(message));
    resumed.send({ createRequest: { key: "a", startRevision } });
    await sites.until(() => messages.length === 2);
    deepEqual([messages[1].canceled, messages[1].events.length], [false, 1]);
    resumed.cancel();
  });
});

Deno.test("a primary that is fenced after a failover reports no progress to an etcd watch", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const { east, west } = await openPair(sites);
    const messages: { created: boolean }[] = [];
    const quiet = openWatch<{ created: boolean }>(portOf(east), (one) => messages.push(one));
    quiet.send({ createRequest: { key: "a" } });
    east.archiveFault = "failing";
    await sites.clock.sleep(10_000);
    await promote(west);
    await commit(east, putJson("lost", 1));
    await sites.clock.sleep(10_000);
    east.archiveFault = undefined;
    await quiet.ended;
    deepEqual(messages.map(({ created }) => created), [true]);
  });
});

Deno.test("a consumer that stalls through a switchover and back gets each change once", async () => {
  const sites = new Sites(1);
  const clients = new SiteClients(sites);
  await sites.run(() =>
    clients.enter(async () => {
      const { east, west } = await openPair(sites, { west: { shardCount: 2 } });
      await using db = clients.connect(urlsOf(east, west));
      const from = await db.set("before", 1);
      await db.set("p/first", 1);
      const changes = db.watch({ prefix: "p/" }, { from })[Symbol.asyncIterator]();
      await changes.next();
      const expected: string[] = [];
      for (const [primary, standby] of [[east, west], [west, east]]) {
        for (let count = 0; count < 5; count++) {
          expected.push(await db.set("p/large", "x".repeat(50_000)));
        }
        await switchOver(sites, primary, standby);
      }
      expected.push(await db.set("p/last", 1));
      for (const version of expected) equal((await changes.next()).value.version, version);
      await changes.return?.(undefined);
    })
  );
});

for (const full of ["east", "west"] as const) {
  Deno.test(`a full disk in ${full} during a switchover costs no event or index entry`, async () => {
    const sites = new Sites(1);
    await sites.run(async () => {
      const pair = await openPair(sites);
      const { east, west, start } = pair;
      await commit(east, createIndex("u/", "mail", true));
      await checkIndexes(sites, east, ["mail"]);
      const end = await commit(east, putJson("u/1", { mail: 1 }));
      const expected = await eventsOf(east, start, end);
      const [{ disk }] = pair[full].members.values();
      disk.capacityBytes = disk.usedBytes();
      await sites.clock.sleep(3_000);
      const freeing = sites.clock.sleep(15_000).then(() => disk.capacityBytes = Infinity);
      await Promise.all([switchOver(sites, east, west), freeing]);
      deepEqual(await eventsOf(west, start, end), expected);
      await commit(west, putJson("u/2", { mail: 2 }));
      await switchOver(sites, west, east);
      await checkIndexes(sites, east, ["mail"]);
    });
  });
}
