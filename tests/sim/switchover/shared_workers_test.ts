/**
 * Real workers that share takes, and a producer that enqueues in bulk, on a network that loses responses. Each job has
 * a single attempt.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import type { Client, QueueWorker } from "../../../client/mod.ts";
import { sleep } from "../../../client/core/time.ts";
import { ShardMap } from "../../../server/node/mod.ts";
import { Pair } from "../../server/backup/switchover/pair.ts";
import { isLongRun, isSweep, numbersTo } from "../../support/share.ts";
import { SiteClients, urlsOf } from "./site_clients.ts";
import { Sites } from "./sites.ts";

async function enqueue(db: Client, count: number): Promise<string[]> {
  const commit = db.atomic();
  for (const value of numbersTo(count)) commit.enqueue("q", value, { attempts: 1 });
  const { jobs = [] } = await commit.execute();
  return jobs.map(({ jobId }) => jobId);
}

async function split(sites: Sites, { fetch }: SiteClients, place: number): Promise<void> {
  const shards = async (): Promise<{ id: number }[]> =>
    (await (await fetch("http://east0/v1/shards")).json()).shards;
  const before = await shards();
  const response = await fetch("http://east0/v1/admin/cluster/split", {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ shard: before[place].id }),
  });
  ok(response.ok, await response.text());
  await sites.until(async () => (await shards()).length > before.length);
}

// Guarantee: QUE-6
// Guarantee: QUE-9
Deno.test("workers that share takes run each job once through a split, a crash and a switchover", {
  ignore: !isLongRun,
}, async () => {
  for (const seed of numbersTo(isSweep ? 12 : 1)) {
    const sites = new Sites(seed);
    const { random } = sites;
    const clients = new SiteClients(sites);
    await sites.run(async () => {
      const east = await sites.open("east", { nodeCount: 3, shardCount: 2 });
      await east.backedUp();
      const west = await sites.open("west", { delayMs: 0 });
      await sites.clock.sleep(3_000);
      await clients.enter(async () => {
        await using db = clients.connect(urlsOf(east, west), { timeout: "1m" });
        const [added, seen, errors]: string[][] = [[], [], []];
        let lostAckCount = 0;
        clients.losesResponse = ({ pathname, searchParams }) => {
          const isLost = /take|txn|batch/.test(pathname) && random.below(6) === 0;
          if (isLost && searchParams.has("ack")) lostAckCount++;
          return isLost;
        };
        const start = (): QueueWorker =>
          db.queue("q").work(async (job) => {
            seen.push(job.jobId);
            if (random.below(2) === 0) await sleep(random.below(400));
            if (random.below(4) === 0) await db.atomic().ack(job).commit();
          }, { concurrency: 1 + random.below(2), onError: (error) => errors.push(String(error)) });
        const workers = numbersTo(6).map(start);
        const events = [
          () => split(sites, clients, 0),
          () => east.restart(2_000, [east.names[seed % 3]]),
          () => new Pair(sites, east, west).switchOver(),
        ];
        for (const event of events) {
          let isOver = false;
          const load = async (): Promise<void> => {
            while (!isOver) {
              added.push(...await enqueue(db, 10 + random.below(20)));
              await Promise.all([workers.shift()?.stop(), sleep(400)]);
              workers.push(start());
            }
          };
          await Promise.all([
            load(),
            sleep(random.below(300)).then<unknown>(event).finally(() => isOver = true),
          ]);
        }
        await sites.until(async () => await db.count({ prefix: "q/" }) === 0, 20_000);
        await Promise.all(workers.map((worker) => worker.stop()));
        deepEqual([seen.sort(), errors], [added.sort(), []], `seed ${seed}`);
        ok(lostAckCount > 0);
      });
    });
  }
});

for (const count of [5, 40]) {
  const name = `${count} new jobs use one of 2 shards`;
  Deno.test(`${name}, and a retry after a split reports their IDs`, { ignore: !isLongRun }, () => {
    const sites = new Sites(1);
    const clients = new SiteClients(sites);
    return sites.run(async () => {
      const east = await sites.open("east", {
        nodeCount: 3,
        shardCount: 2,
        isArchiving: false,
      });
      await sites.clock.sleep(3_000);
      const send = async (): Promise<string[]> => {
        const response = await clients.fetch("http://east1/v1/txn", {
          method: "POST",
          headers: { "content-type": "application/json", "idempotency-key": "once" },
          body: JSON.stringify({
            mutations: numbersTo(count).map((value) => ({ op: "enqueue", queue: "q", value })),
          }),
        });
        return (await response.json()).ids;
      };
      const ids = await send();
      const places = ids.map((id) => new ShardMap(2, { kind: "tag" }).shardOf(`q/${id}`));
      equal(new Set(places).size, 1);
      await split(sites, clients, places[0]);
      deepEqual(await send(), ids);
      const items = await clients.enter(() => clients.connect(urlsOf(east)).queue("q").peek());
      deepEqual(items.map(({ id, value }) => [id, value]), ids.map((id, at) => [id, at + 1]));
    });
  });
}
