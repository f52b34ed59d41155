import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { SimMember } from "../../../sharding/cluster/sim_members.ts";
import { SiteClients, urlsOf } from "../../../sim/switchover/site_clients.ts";
import { archiveUrl } from "../../../sim/switchover/sites.ts";
import { type Pair, scenario, withPair } from "../../backup/switchover/pair.ts";

const demoting = { staysDemoted: true };
const key = btoa("k");

const linearizableReads: readonly (readonly [path: string, body?: object])[] = [
  ["/v1/kv/k"],
  ["/v1/kv/absent"],
  ["/v1/kv?prefix=k"],
  ["/v1/kv?prefix=k&count_only"],
  ["/v1/history/k"],
  ["/v1/txn", { reads: ["k"] }],
  ["/v1/txn", { checks: [{ key: "k", versionstamp: null }] }],
  ["/v1/batch", { operations: [{ op: "get", key: "k" }] }],
  ["/v1/batch", { operations: [{ op: "get", key: "k" }, { op: "delete", key: "x" }] }],
];

/** Sends plain requests. */
class Caller extends SiteClients {
  send(target: string, body?: object, headers: Record<string, string> = {}): Promise<Response> {
    return this.fetch(`http://${target}`, {
      method: body === undefined ? "GET" : "POST",
      body: JSON.stringify(body),
      headers: { "content-type": "application/json", "ankylo-timeout": "1s", ...headers },
    });
  }

  /** Returns the status and the role. */
  async outcome(...request: Parameters<Caller["send"]>): Promise<string> {
    const { status, headers } = await this.send(...request);
    return `${status} ${headers.get("ankylo-role") ?? ""}`.trim();
  }
}

function test(
  name: string,
  options: Parameters<typeof scenario>[1],
  run: (pair: Pair, caller: Caller) => Promise<void>,
): void {
  scenario(name, options, withCaller(run));
}

function withCaller(run: (pair: Pair, caller: Caller) => Promise<void>) {
  return (pair: Pair) => {
    const caller = new Caller(pair.sites);
    return caller.enter(() => run(pair, caller));
  };
}

// Guarantee: CON-10
Deno.test("a former primary serves only reads that accept its stale data", () =>
  withPair(
    demoting,
    withCaller(async (pair, caller) => {
      const past = await caller.connect(["http://east0"]).set("k", 2);
      equal(await caller.outcome("east0/v1/kv/k"), "200");
      await pair.switchOver();
      const session = await caller.connect(["http://west0"]).set("k", 3);
      await pair.sites.clock.sleep(3_000);
      const refused = [
        ["/v1/kv/k?consistency=bounded&max_staleness=1s"],
        [`/v1/kv/k?at=${session}`],
      ] as const;
      for (const [path, body] of [...linearizableReads, ...refused]) {
        equal(await caller.outcome(`east0${path}`, body), "503 former-primary", path);
      }
      for (const query of ["consistency=bounded&max_staleness=1m", `at=${past}`]) {
        equal(await caller.outcome(`east0/v1/kv/k?${query}`), "200 former-primary", query);
      }
      equal(await caller.outcome("east0/v1/admin/indexes"), "200 former-primary");
      const { headers } = await caller.send("east0/v1/kv/k?consistency=eventual");
      match(headers.get("ankylo-warning") ?? "", /^former_primary: /);
      const stale = { maxStaleness: "any" } as const;
      const reader = caller.connect(["http://east0"]);
      deepEqual([await reader.get("k", stale), await reader.get("k", stale)], [2, 2]);
      await rejects(
        caller.connect(["http://east0"], { session }).get("k", stale),
        /successor is http/,
      );
    }),
  ));

for (const isRejoined of [false, true]) {
  // Guarantee: CON-10
  const name = isRejoined ? "a rejoined primary" : "a standby";
  test(
    `${name} serves a read at its consistency level, or refuses it`,
    {},
    async (pair, caller) => {
      const { sites, east, west } = pair;
      if (isRejoined) await pair.switchOver();
      const [primary, standby] = isRejoined ? [west, east] : [east, west];
      const db = caller.connect(urlsOf(primary));
      const past = await db.set("k", 2);
      await db.queue("mail").add("hello");
      await db.set("last", 1);
      await sites.until(async () => (await standby.contents()).has("last"));
      sites.store.isAway = true;
      await db.set("k", 3);
      await sites.clock.sleep(20_000);
      const outcome = (path: string, body?: object) =>
        caller.outcome(`${standby.name}0${path}`, body);
      const listings = ["/v1/leases", "/v1/queues", "/v1/queue/mail", "/v1/conflicts"];
      for (
        const [path, body] of [...linearizableReads, ...listings.map((path) => [path] as const)]
      ) {
        equal(await outcome(path, body), "503 standby", path);
      }
      for (const path of ["/v1/kv/k", "/v1/kv", "/v1/history/k", ...listings]) {
        const levels = ["linearizable", "bounded", "bounded&max_staleness=1m", "eventual"];
        deepEqual(
          await Promise.all(levels.map((level) => outcome(`${path}?consistency=${level}`))),
          ["503 standby", "503 standby", "200 standby", "200 standby"],
          path,
        );
      }
      // A snapshot is exact at any level.
      equal(await outcome(`/v1/kv/k?at=${past}`), "200 standby");
      const page = await caller.send(`${standby.name}0/v1/kv?limit=1&consistency=eventual`);
      equal(await outcome(`/v1/kv?cursor=${(await page.json()).cursor}`), "200 standby");
      const both = caller.connect(urlsOf(standby, primary));
      equal(await both.get("k", { maxStaleness: "5s" }), 3);
    },
  );
}

// Guarantee: CON-10
test(
  "every node of a rejoined primary with placed shards knows its age, also after a restart",
  { east: { nodeCount: 4, shardCount: 2, replicaCount: 1 }, isLong: true },
  async (pair, caller) => {
    const { sites, east } = pair;
    await sites.clock.sleep(20_000);
    await pair.switchOver();
    await sites.clock.sleep(15_000);
    sites.store.isAway = true;
    await sites.clock.sleep(10_000);
    for (const name of [...east.members.keys()]) {
      const read = (staleness: string): Promise<string> =>
        caller.outcome(`${name}/v1/kv/k?consistency=bounded&max_staleness=${staleness}`)
          .catch(() => "unreachable");
      east.kill(name);
      const starting = east.start(name);
      const outcomes: Promise<string>[] = [];
      for (let count = 0; count < 80; count++) {
        outcomes.push(read("5s"));
        await sites.clock.sleep(count < 40 ? 0.5 : 2 * count);
      }
      await starting;
      deepEqual((await Promise.all(outcomes)).filter((one) => one.startsWith("200")), [], name);
      equal(await read("10m"), "200 standby", name);
    }
  },
);

Deno.test("a promoted standby enforces a unique index beside an old text object", () =>
  withPair(
    {},
    withCaller(async (pair, caller) => {
      const index = "/v1/admin/indexes?prefix=user/&fields=email";
      const put = async (target: string, body: object, headers = {}): Promise<number> =>
        (await caller.fetch(`http://${target}`, {
          method: "PUT",
          body: JSON.stringify(body),
          headers: { "content-type": "application/json", ...headers },
        })).status;
      await put(`east0${index}`, { unique: true });
      await pair.sites.clock.sleep(2_000);
      const user = { email: "ada@example.org" };
      const old = { "content-type": "text/plain", "prefer": "verbatim" };
      equal(await put("east0/v1/kv/user/0", user, old), 200);
      await pair.switchOver();
      await pair.sites.clock.sleep(3_000);
      equal(await put("west0/v1/kv/user/1", user), 200);
      equal(await put("west0/v1/kv/user/2", user), 409);
    }),
  ));

// Guarantee: CON-10
test("no listing mixes a former primary with its successor", demoting, async (pair, caller) => {
  const cursorOf = async (name: string, query = ""): Promise<string> =>
    (await (await caller.send(`${name}/v1/kv?limit=1${query}`)).json()).cursor;
  for (const key of "lm") await caller.connect(["http://east0"]).set(key, 1);
  const shared = await cursorOf("east0");
  await pair.switchOver();
  const version = await caller.connect(["http://west0"]).set("m", 2);
  const newer = await cursorOf("west0");
  await pair.sites.clock.sleep(3_000);
  const stale = await cursorOf("east0", "&consistency=eventual");
  const expected = {
    [`east0/v1/kv?cursor=${shared}`]: "200 former-primary",
    [`west0/v1/kv?cursor=${await cursorOf("east0", `&cursor=${shared}`)}`]: "200",
    [`east0/v1/kv?cursor=${newer}`]: "503 former-primary",
    [`east0/v1/kv?cursor=${newer}&consistency=eventual`]: "503 former-primary",
    [`east0/v1/kv?cursor=${await cursorOf("east0", `&cursor=${stale}`)}`]: "200 former-primary",
    [`west0/v1/kv?cursor=${stale}`]: "410",
    [`east0/v1/history/m?cursor=${version}`]: "503 former-primary",
    [`east0/v1/history/m?cursor=${version}&consistency=eventual`]: "200 former-primary",
    [`east0/v1/kv?at=${version}`]: "503 former-primary",
    [`east0/v1/kv/absent?at=${version}`]: "503 former-primary",
  };
  const outcomes: Record<string, string> = {};
  for (const target of Object.keys(expected)) outcomes[target] = await caller.outcome(target);
  deepEqual(outcomes, expected);
});

test("a paused primary serves reads, and fails /primary", demoting, async (pair, caller) => {
  const checks = () =>
    Promise.all(["east0", "west0"].map((name) => caller.outcome(`${name}/primary`)));
  deepEqual(await checks(), ["200", "503 standby"]);
  await pair.stopBefore("commit");
  deepEqual(await checks(), ["503", "503 standby"]);
  equal(await caller.outcome("east0/v1/kv/k"), "200");
  await pair.abort();
  deepEqual(await checks(), ["200", "503 standby"]);
  await pair.switchOver();
  deepEqual(await checks(), ["503 former-primary", "200"]);
});

for (
  const east of [{ nodeCount: 3, shardCount: 2 }, { nodeCount: 5, shardCount: 2, replicaCount: 1 }]
) {
  // Guarantee: CON-10
  test(
    `a node with ${
      east.replicaCount ? "no shard" : "all shards"
    } that has missed the switchover serves no stale read`,
    {
      ...demoting,
      east,
      isLong: true,
    },
    async (pair, caller) => {
      await pair.sites.clock.sleep(20_000);
      const members = [...pair.east.members.values()];
      const leader = members.find(({ node }) => node.cluster.isMetaLeader);
      ok(leader?.node.switchover);
      const { members: views } = await leader.node.cluster.view(leader.soon);
      const archiver = members.find(({ node }) => node.archives.status(archiveUrl)?.isProtected);
      const [lagging] = views.filter(({ name }) => name !== leader.name && name !== archiver?.name)
        .sort((left, right) => left.shardCount - right.shardCount);
      equal(lagging.shardCount, east.replicaCount === undefined ? 2 : 0);
      for (const { node: { peers } } of members) {
        const send = peers.sendRaft.bind(peers);
        peers.sendRaft = (groupId, message) => {
          if (groupId !== metaGroupId || message.to !== lagging.nodeId) send(groupId, message);
        };
      }
      await pair.switchOver(leader.node.switchover);
      equal(pair.east.members.get(lagging.name)?.node.clusterRole.role, "primary");
      for (const [path, body] of [...linearizableReads, ["/primary"], [":2379/health"]] as const) {
        match(await caller.outcome(lagging.name + path, body), /^50[34]/, path);
      }
    },
  );
}

// Guarantee: CON-5
test(
  "a node that passes through its old roles serves no newer session",
  demoting,
  async (pair, caller) => {
    await pair.switchOver();
    const session = await caller.connect(["http://west0"]).set("k", 2);
    await pair.sites.clock.sleep(5_000);
    const [{ node: { database } }] = pair.east.members.values();
    for (const later of [database.role, { name: "standby", isChanging: true }]) {
      const earlier = [{ name: "standby" }];
      Object.defineProperty(database, "role", {
        get: () => earlier.pop() ?? later,
        configurable: true,
      });
      const headers = { "ankylo-session": session };
      equal(await caller.outcome("east0/v1/kv/k", undefined, headers), `503 ${later.name}`);
      equal(await caller.outcome(`east0/v1/kv/k?at=${session}`), `503 ${later.name}`);
    }
  },
);

test("a router passes on the role and its refusals", demoting, async (pair, caller) => {
  const world = { ...pair.sites.world, hub: pair.east.hub };
  const router = await SimMember.open(world, "router", undefined, {
    role: "router",
    join: "east0",
  });
  pair.east.members.set("router", router);
  await pair.sites.until(async () => await caller.outcome("router/primary") === "200");
  await pair.switchOver();
  for (const path of ["/primary", "/v1/kv/k"]) {
    equal(await caller.outcome(`router${path}`), "503 former-primary");
    equal((await (await caller.send(`router${path}`)).json()).code, "read_only");
  }
  equal(await caller.outcome("router/v1/kv/k?consistency=eventual"), "200 former-primary");
});

// Guarantee: CON-5
test("a standby waits until it has replayed a session", {}, async ({ sites }, caller) => {
  const writer = caller.connect(["http://east0"]);
  const after = async (value: number) =>
    caller.connect(["http://west0"], { session: await writer.set("n", value) });
  const stale = { maxStaleness: "any" } as const;
  equal(await (await after(1)).get("n", stale), 1);
  equal(await (await after(2)).get("n", { maxStaleness: "1m" }), 2);
  equal((await (await after(4)).page({ prefix: "n" }, stale)).entries[0].value, 4);
  sites.store.isAway = true;
  await rejects((await after(5)).get("n", stale), { code: "unavailable" });
});

// Guarantee: CON-10
test(
  "the etcd port serves only serializable reads unless it is the primary",
  demoting,
  async (pair, caller) => {
    const statusesOf = (name: string): Promise<number[]> =>
      Promise.all(([
        ["/v3/kv/range", { key, serializable: true }],
        ["/v3/kv/range", { key }],
        ["/v3/kv/txn", { compare: [{ key, target: "VALUE", value: btoa("1") }] }],
        ["/v3/kv/deleterange", { key: btoa("absent") }],
        ["/health"],
      ] as const).map(async ([path, body]) =>
        (await caller.send(`${name}:2379${path}`, body)).status
      ));
    const [serving, refusing] = [[200, 200, 200, 200, 200], [200, 503, 503, 503, 503]];
    deepEqual([await statusesOf("east0"), await statusesOf("west0")], [serving, refusing]);
    await pair.switchOver();
    deepEqual([await statusesOf("east0"), await statusesOf("west0")], [refusing, serving]);
  },
);

// Guarantee: CON-11
test(
  "a client of both clusters never reads the standby, even while the primary is down",
  {},
  async (pair, caller) => {
    const { sites, east, west } = pair;
    sites.store.isAway = true;
    await caller.connect(urlsOf(east)).set("n", 1);
    east.kill("east0");
    const db = caller.connect(urlsOf(west, east));
    await rejects(db.get("n"), { code: "unavailable" });
    equal(await db.get("n", { maxStaleness: "any" }), undefined);
    sites.store.isAway = false;
    await east.start("east0");
    equal(await db.get("n"), 1);
    await sites.clock.sleep(80_000);
    await pair.switchOver();
    // The client is idle until the old primary is a standby.
    await sites.clock.sleep(60_000);
    await caller.connect(urlsOf(west)).set("n", 2);
    equal(await db.get("n"), 2);
  },
);

// Guarantee: CON-11
test(
  "a client of only standbys reads from them, if it accepts stale data",
  { west: { nodeCount: 3 }, isLong: true },
  async ({ sites, east, west }, caller) => {
    const stale = { maxStaleness: "any" } as const;
    const north = await sites.open("north", { delayMs: 0 });
    await sites.clock.sleep(3_000);
    equal(await caller.connect(urlsOf(west, north)).get("k", stale), "1");
    const running = caller.connect(urlsOf(west));
    equal(await running.get("k", stale), "1");
    west.kill("west0");
    east.kill("east0");
    await sites.clock.sleep(10_000);
    for (const db of [running, running, caller.connect(urlsOf(west))]) {
      equal(
        await db.get("k", stale),
        "1",
      );
    }
    await rejects(running.get("k"), { code: "unavailable" });
    await rejects(running.set("k", 2), /promote-standby|Cannot reach/);
    await rejects(caller.connect(urlsOf(west, east)).get("k"), { code: "unavailable" });
  },
);

test("calls that wait for a switchover do not flood the clusters", {}, async (pair, caller) => {
  const db = caller.connect(urlsOf(pair.east, pair.west));
  await db.set("n", 0);
  await pair.stopBefore("commit");
  let requestCount = 0;
  caller.losesResponse = () => (requestCount++, false);
  const commits = Promise.all(Array.from({ length: 50 }, () => db.atomic().add("n").commit()));
  await pair.sites.clock.sleep(900);
  ok(requestCount < 100, `${requestCount} requests`);
  await pair.switchOver();
  await commits;
  equal(await db.get("n"), 50);
});

test(
  "every refusal during a switchover names a proxy's Prefer header",
  demoting,
  async (pair, caller) => {
    const refusals = new Set<string>();
    let isOver = false;
    const switching = pair.switchOver().finally(() => isOver = true);
    for (; !isOver; await pair.sites.clock.sleep(pair.west.archiveStatus === undefined ? 1 : 500)) {
      const body = { mutations: [{ op: "set", key: "x", value: 1 }] };
      const response = await caller.send("east0/v1/txn", body, { prefer: "role=primary" });
      const { code, header } = await response.json();
      if (!response.ok) refusals.add(`${code} ${header}`);
    }
    await switching;
    deepEqual([...refusals], ["read_only Prefer"]);
  },
);
