import { deepEqual, equal } from "node:assert/strict";
import { apart, sync, withSites } from "./undo/linked_sites.ts";

// Guarantee: REP-4
Deno.test("A job that two sites import concurrently is ready at exactly one", () =>
  withSites(["east", "west"], async (sites) => {
    await sites[0].text("conflicts policy merge/ merge");
    await sync(...sites);
    const payloads = {
      equal: () => ({ field: 1 }),
      colliding: (site: string) => ({ field: site }),
      disjoint: (site: string) => ({ [site]: 1 }),
    };
    const queues = ["last", "merge"].flatMap((policy) =>
      Object.entries(payloads).map(([name, valueAt]) => ({ name: `${policy}/${name}`, valueAt }))
    );
    await apart(sites, async () => {
      for (const site of sites) {
        const stdin = queues.map(({ name, valueAt }) =>
          JSON.stringify({
            key: `${name}/0006000000000000-ba2fa214-00`,
            value: valueAt(site.name),
            contentType: "application/json;ankylo-job=",
          })
        ).join("\n");
        const { exitCode, stderr } = await site.run(["import", "-", ...site.flags], { stdin });
        equal(exitCode, 0, stderr);
      }
    });
    await sync(...sites);
    for (const { name } of queues) {
      const stats = await Promise.all(sites.map((site) => site.json(`queue stats ${name}`)));
      deepEqual(stats.map(([{ ready }]) => ready).sort(), [0, 1], name);
    }
  }, () => ({ shards: "3" })));
