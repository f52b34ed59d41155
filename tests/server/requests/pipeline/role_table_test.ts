import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { outcomeOf } from "../../../../sharding/shard/api/role_table.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { promote, whileDown } from "../../backup/fencing/failover.ts";
import { scenario, withPair } from "../../backup/switchover/pair.ts";
import { assertOutcomes } from "./role_outcomes.ts";

scenario("each role serves and refuses what the manual says", {}, async (pair) => {
  const { sites, east, west } = pair;
  const clients = new SiteClients(sites);
  const check = async (node: string, role: string): Promise<void> => {
    const url = `http://${node}`;
    await assertOutcomes(role, { url, etcdUrl: `${url}:2379`, fetch: clients.fetch });
  };
  const spare = await sites.open("spare", { delayMs: 0 });
  await sites.until(() => spare.hasReplayed());
  await promote(spare, { rehearsal: true });
  await check("spare0", "Rehearsal");
  await check("west0", "Standby");
  await pair.stopBefore("commit");
  await check("east0", "Paused");
  await pair.switchOver();
  await check("east0", "Rejoined");
  await check("west0", "Primary");
  await sites.clock.sleep(10_000);
  await whileDown(west, () => promote(east));
  await sites.clock.sleep(5_000);
  await check("west0", "Former primary");
});

Deno.test("a rehearsal that serves etcd still fails its health checks", () => {
  const kinds = ["etcdCall", "etcdStaleRead", "etcdHealth", "primaryCheck"] as const;
  deepEqual(
    kinds.map((kind) => outcomeOf({ name: "rehearsal", servesEtcd: true }, kind)),
    ["serve", "serve", "standby", "standby"],
  );
});

// Guarantee: CON-11
Deno.test("a client that lists the primary never uses a rehearsal", () =>
  withPair({}, async (pair) => {
    const { sites, east, west } = pair;
    const clients = new SiteClients(sites);
    await clients.enter(async () => {
      const running = clients.connect(urlsOf(east, west));
      await running.set("n", 0);
      await sites.until(async () => (await west.contents()).has("n"));
      await promote(west, { rehearsal: true });
      const rehearsed = await west.contents();
      const fresh = () => clients.connect(urlsOf(west, east));
      for (const db of [running, fresh(), clients.connect(urlsOf(east, west))]) {
        await db.add("n", 1);
      }
      await fresh().queue("mail").add("hello");
      equal(await fresh().get("n"), 3);
      equal(await fresh().get("n", { maxStaleness: "1m" }), 3);
      await rejects(pair.switchOver(), { code: "rehearsal" });
      await rejects(pair.switchOver(west.peer, east.peer), { code: "rehearsal" });
      east.kill("east0");
      // The second call of a client would use a scope that the first had adopted.
      for (const db of [running, running, fresh()]) await rejects(db.add("n", 1));
      deepEqual(await west.contents(), rehearsed);
    });
  }));

scenario("a rehearsal states its retry scope only with status 428", {}, async ({ sites, west }) => {
  const clients = new SiteClients(sites);
  const put = async (node: string, given: Record<string, string>) => {
    const init = { method: "PUT", body: "1", headers: { "idempotency-key": "1", ...given } };
    const { status, headers } = await clients.fetch(`http://${node}/v1/kv/n`, init);
    return { status, role: headers.get("ankylo-role"), scope: headers.get("ankylo-retry-scope") };
  };
  const scoped = {
    "ankylo-retry-scope": `${(await put("east0", { prefer: "retry-scope" })).scope}`,
  };
  equal((await put("east0", scoped)).status, 200);
  await sites.until(async () => (await west.contents()).has("n"));
  await promote(west, { rehearsal: true });
  const { status, role, scope } = await put("west0", scoped);
  deepEqual([status, role], [428, "rehearsal"]);
  ok(scope);
  deepEqual(await put("west0", { ...scoped, "ankylo-timeout": "x" }), {
    status: 400,
    role,
    scope: null,
  });
});

scenario(
  "a client that lists only a rehearsal uses it",
  { west: { nodeCount: 2 } },
  async ({ sites, west }) => {
    await sites.until(() => west.hasReplayed());
    await promote(west, { rehearsal: true });
    const clients = new SiteClients(sites);
    await clients.enter(async () => {
      for (const urls of [["http://west0"], urlsOf(west)]) {
        const db = clients.connect(urls);
        equal(await db.add("n", 1), urls.length);
        equal(await db.get("n", { maxStaleness: "1m" }), urls.length);
        await db.queue("mail").add("hello");
        equal(await db.lock("lock", () => "held"), "held");
      }
    });
  },
);

// Guarantee: REQ-3
Deno.test("a write whose connection was refused does not run on both sides of a split brain", () =>
  withPair({}, async ({ sites, east, west }) => {
    const clients = new SiteClients(sites);
    await clients.enter(async () => {
      const db = clients.connect(urlsOf(east, west));
      await db.set("n", 0);
      await sites.until(async () => (await west.contents()).has("n"));
      await promote(west, { force: true });
      await sites.clock.sleep(5_000);
      // The primary applies the write and vanishes. `fetch` resends it, and reports only the second failure.
      clients.losesResponse = ({ hostname }, { method }) => {
        if (hostname !== "east0" || method !== "POST") return false;
        east.isReachable = false;
        throw new TypeError("Connection refused");
      };
      await rejects(db.add("n", 100), { code: "unknown" });
      deepEqual([(await east.contents()).get("n"), (await west.contents()).get("n")], ["100", "0"]);
      equal(await db.add("n", 1), 1);
    });
  }));
