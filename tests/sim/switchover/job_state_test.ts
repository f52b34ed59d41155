/**
 * What a new primary knows of refusals, due dates, and results under the IDs of jobs.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { promote } from "../../server/backup/fencing/failover.ts";
import { scenario } from "../../server/backup/switchover/pair.ts";
import { SiteClients, urlsOf } from "./site_clients.ts";

for (const event of ["switchover", "restore of the archive"]) {
  scenario(`refusals, dates and results outlast a ${event}`, { isLong: true }, (pair) => {
    const { sites, east, west } = pair;
    const clients = new SiteClients(sites);
    return clients.enter(async () => {
      let db = clients.connect(urlsOf(east, west));
      const due = new Date(sites.clock.wallMicros() / 1_000 + 100 * 86_400_000);
      await db.queue("q").add("later", { jobId: "dated", due });
      const { jobId } = await db.queue("q").addJob("now");
      const refuse = async (): Promise<void> => {
        const items = await db.queue("q").take({ limit: 2, wait: "5s" });
        deepEqual(items.map(({ value, tries }) => [value, tries]), [["now", 1]]);
        await db.queue("q").release(items[0], { refused: true });
      };
      await refuse();
      await db.set(`paid/${jobId}`, 1);
      if (event === "switchover") await pair.switchOver();
      else {
        await sleep(3_000);
        east.kill("east0");
        const north = await sites.open("north", { delayMs: 0, shardCount: 2 });
        await sleep(3_000);
        await promote(north, { force: true });
        db = clients.connect(urlsOf(north));
      }
      await refuse();
      equal((await db.queue("q").job(jobId))?.refusals, 2);
      deepEqual((await db.queue("q").job("dated"))?.due, due);
      equal(await db.queue("paid").purge({ state: "waiting" }), 0);
      equal(await db.get(`paid/${jobId}`), 1);
    });
  });
}
