/**
 * Real workers during outages, switchovers and failovers. A job that used an attempt would not run again.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { promote } from "../../server/backup/fencing/failover.ts";
import { scenario } from "../../server/backup/switchover/pair.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { SiteClients, urlsOf } from "./site_clients.ts";
import { type Site, Sites } from "./sites.ts";

const once = { attempts: 1 };
const quiet = { onError(): void {} };

function inCluster(
  name: string,
  test: (sites: Sites, east: Site, clients: SiteClients) => Promise<void>,
): void {
  Deno.test(name, { ignore: !isLongRun }, async () => {
    for (let seed = 1; seed <= (isSweep ? 8 : 1); seed++) {
      const sites = new Sites(seed);
      const clients = new SiteClients(sites);
      await sites.run(async () => {
        const east = await sites.open("east", { nodeCount: 3, shardCount: 2, isArchiving: false });
        await sites.clock.sleep(3_000);
        await clients.enter(() => test(sites, east, clients));
      });
    }
  });
}

// Guarantee: QUE-6
inCluster("a take whose response is lost costs no attempt", async (_, east, clients) => {
  await using db = clients.connect(urlsOf(east));
  const queue = db.queue("q", once);
  for (const value of [0, 1, 2]) await queue.add(value);
  const [other] = await queue.take({ limit: 1 });
  let lostCount = 0;
  clients.losesResponse = ({ pathname }) => pathname.endsWith("/take") && lostCount++ < 2;
  const taken = await queue.take({ limit: 5 });
  deepEqual(taken.map(({ value, tries }) => [value, tries]).sort(), [[1, 1], [2, 1]]);
  equal(await queue.ack(other), true);
});

// Guarantee: QUE-6
inCluster("job leases that expire in an outage cost no attempt", async (sites, east, clients) => {
  let isCut = false;
  const fetch: typeof clients.fetch = (...request) =>
    isCut ? Promise.reject(new TypeError("Cut")) : clients.fetch(...request);
  const queues = [0, 1, 2].map(() =>
    clients.connect(urlsOf(east), { fetch }).queue("q", { attempts: 2, backoff: "1h" })
  );
  for (const value of [0, 1, 2]) await queues[0].add(value);
  const runCounts = [0, 0, 0];
  const workers = queues.map((queue) =>
    queue.work(async (job) => {
      if (runCounts[Number(job.value)]++ > 0) return;
      await (job.value === 0 ? sleep(1_000) : sleep(60_000, job.signal));
    }, { lease: "3s", ...quiet })
  );
  await sites.until(() => !runCounts.includes(0));
  isCut = true;
  await east.restart(5_000, east.names.slice(0, 2));
  await east.contents();
  // Other requests reach the new leaders first.
  const rival = clients.connect(urlsOf(east)).queue("q");
  await Promise.all([
    rival.stats(),
    rival.take({ wait: "200ms" }),
    sleep(300).then(() => isCut = false),
  ]);
  await sleep(4_000);
  deepEqual([runCounts, (await east.contents()).size], [[1, 2, 2], 0]);
  await Promise.all(workers.map((worker) => worker.stop()));
});

inCluster("expired job leases block no queue while leaders change", async (_, east, clients) => {
  await using db = clients.connect(urlsOf(east));
  const [retried, buried] = [db.queue("retried", { attempts: 2 }), db.queue("buried", once)];
  for (const queue of [retried, buried]) {
    for (const value of [0, 1, 2]) await queue.add(value);
    await queue.take({ limit: 3, lease: "1s" });
  }
  let transferCount = 0;
  const transfers = (async () => {
    for (; transferCount < 20; transferCount++) {
      await east.call(({ cluster }, options) => cluster.run({ kind: "transfer" }, options));
      await sleep(500);
    }
  })();
  await sleep(1_500);
  // The jobs share one grace period, although each take sees only the first ones.
  for (const _ of [0, 1, 2]) equal((await retried.take({ wait: "20s" }))?.tries, 2);
  while ((await buried.dead.peek()).length < 3 && transferCount < 20) await sleep(100);
  ok(transferCount < 15, `The queues waited for ${transferCount} changes of leader`);
  await transfers;
});

// Guarantee: QUE-7
// Guarantee: QUE-8
inCluster("replaced and cancelled jobs are right while nodes die", async (sites, east, clients) => {
  const { random } = sites;
  await using db = clients.connect(urlsOf(east), { timeout: "1m" });
  const queue = db.queue<number>("q", once);
  clients.losesResponse = () => random.below(8) === 0;
  const workers = [db, clients.connect(urlsOf(east))].map((own) =>
    own.queue<number>("q").work(async (job) => {
      await sleep(random.below(100));
      if (job.jobId === "document") await own.max("indexed", job.value);
      else await own.atomic().add("ended", 1).ack(job).commit();
    }, { concurrency: 3, ...quiet })
  );
  let restart = Promise.resolve();
  for (let round = 1; round <= 8; round++) {
    const jobId = `order-${round}`;
    if (round % 4 === 0) {
      await restart;
      restart = sleep(random.below(30)).then(() => east.restart(2_000, [east.names[round % 3]]));
    }
    await queue.add(2 * round - 1, { jobId: "document", replace: true });
    await queue.add(round, { jobId, delay: `${random.below(30)}ms` });
    await db.atomic().add("ended", 1).cancel(queue, jobId, { state: "waiting" }).commit()
      .catch((error) => equal(error.problem?.code, "job_not_waiting"));
    await queue.add(2 * round, { jobId: "document", replace: true });
    await sites.until(async () => await db.get("indexed") === 2 * round, 60_000);
  }
  await restart;
  await sites.until(async () => await db.count({ prefix: "q/" }) === 0, 60_000);
  equal(await db.get("ended"), 8);
  await Promise.all(workers.map((worker) => worker.stop()));
});

for (const event of ["switchover", "restore of the archive"]) {
  // Guarantee: QUE-7
  scenario(`a replaced job runs once more after a ${event}`, { isLong: true }, (pair) => {
    const { sites, east, west } = pair;
    const clients = new SiteClients(sites);
    return clients.enter(async () => {
      let queue = clients.connect(urlsOf(east, west)).queue("q", once);
      for (const jobId of ["acknowledged", "expired"]) await queue.add("old", { jobId });
      const items = await queue.take({ limit: 2, lease: "5s" });
      for (const { jobId } of items) await queue.add("new", { jobId, replace: true });
      if (event === "switchover") await pair.switchOver();
      else {
        await sleep(3_000);
        east.kill("east0");
        const north = await sites.open("north", { delayMs: 0, shardCount: 2 });
        await sleep(3_000);
        await promote(north, { force: true });
        queue = clients.connect(urlsOf(north)).queue("q");
      }
      equal(await queue.ack(items[0].id), true);
      for (const _ of items) {
        const [again] = await queue.take({ limit: 1, wait: "20s" });
        deepEqual([again.value, again.tries, await queue.ack(again)], ["new", 1, true]);
      }
      deepEqual([await queue.take(), await queue.dead.peek()], [undefined, []]);
    });
  });
}
