import { deepEqual, equal } from "node:assert/strict";
import { sleep } from "../../../client/core/time.ts";
import { scenario } from "../../server/backup/switchover/pair.ts";
import { SiteClients, type SiteCredentials, urlsOf } from "./site_clients.ts";

const token = "the-token-of-the-operator";

scenario(
  "a client keeps its lease and its retries through a secret rotation and a switchover",
  { isLong: true, east: { nodeCount: 3 } },
  (pair) => {
    const { sites, east, west } = pair;
    const clients = new SiteClients(sites);
    let secrets: Omit<SiteCredentials, "tokens"> = { secret: "a" };
    clients.credentialsOf = (name) => ({
      tokens: [{ name: "", token }],
      ...east.names.includes(name) ? secrets : { secret: "standby" },
    });
    let switchesOver = false;
    let switchover: Promise<unknown> | undefined;
    // The primary commits a transaction, and the promoted standby gets its retry.
    const fetch: typeof clients.fetch = async (input, init) => {
      const response = await clients.fetch(input, init);
      if (!switchesOver || !response.ok || !String(input).includes("/txn")) return response;
      switchesOver = false;
      await (switchover = pair.switchOver());
      throw new TypeError("Connection reset");
    };
    return clients.enter(async () => {
      // The first request starts the standby's API, which then records a key of its own.
      await clients.fetch("http://west0/healthz");
      await sleep(2_000);
      await using db = clients.connect(urlsOf(east, west), { token, fetch });
      const lease = await db.lease("15s");
      await db.set("leased", 1, { lease });
      await sleep(2_000);
      for (secrets of [{ secret: "b", previousSecret: "a" }, { secret: "b" }]) {
        for (const name of east.names) {
          await Promise.all([east.restart(500, [name]), db.atomic().add("count", 1).commit()]);
          await sleep(3_000);
        }
      }
      switchesOver = true;
      await db.atomic().add("count", 1).commit();
      equal(switchesOver, false);
      await switchover;
      await sleep(20_000);
      deepEqual([await db.get("count"), await db.get("leased")], [7, 1]);
      equal(lease.signal.aborted, false);
    });
  },
);
