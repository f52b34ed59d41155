import { deepEqual, equal } from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { settingsOf } from "../../../client/connection/connection_settings.ts";
import { NearestNode } from "../../../client/connection/nearest_node.ts";
import { sleep } from "../../../client/core/time.ts";
import { type Client, connect } from "../../../client/mod.ts";
import { inVirtualWorld } from "../virtual_world.ts";

/** A mock node. Its cluster is the first letter of its name. */
interface Node {
  delayMs: number;
  isDown?: boolean;
  isUnready?: boolean;
  isLagging?: boolean;
  role?: string;
}

interface Scene {
  readonly db: Client;
  readonly nodes: Record<string, Node>;
  readonly asked: { readonly host: string; readonly path: string; readonly headers: Headers }[];
  /** Reads at an interval for a time. Returns the node that has served the last read. */
  readFor(durationMs: number, intervalMs?: number): Promise<string | undefined>;
}

const stale = { maxStaleness: "30s" } as const;

function isCall({ headers }: { readonly headers: Headers }): boolean {
  return headers.has("ankylo-session");
}

/** The first node of each cluster leads its only shard. */
function withNodes(
  delaysMs: Record<string, number>,
  test: (scene: Scene) => Promise<void>,
): Promise<void> {
  const names = Object.keys(delaysMs);
  const nodes: Scene["nodes"] = {};
  for (const name of names) nodes[name] = { delayMs: delaysMs[name] };
  return inVirtualWorld(async ({ store }) => {
    const asked: Scene["asked"] = [];
    const fetch: typeof globalThis.fetch = async (input, init: RequestInit = {}) => {
      const { host, pathname: path } = new URL(`${input}`);
      const { delayMs, isDown, isUnready, isLagging, role } = nodes[host];
      asked.push({ host, path, headers: new Headers(init.headers) });
      if (isDown) throw new TypeError("Connection refused");
      await sleep(delayMs, init.signal ?? undefined);
      const headers: Record<string, string> = role ? { "ankylo-role": role } : {};
      if (path === "/readyz") return Response.json({}, { status: isUnready ? 503 : 200, headers });
      if (path === "/v1/identity") return Response.json({ id: host });
      if (path === "/v1/shards/map") {
        return Response.json({
          partitionKey: { kind: "tag" },
          nodes: [{ id: `${host[0]}1`, url: `http://${host[0]}1` }],
          shards: host.endsWith("router") ? [] : [{ start: 0, leader: 0 }],
        });
      }
      if (isLagging) return Response.json({ code: "no_leader", retryable: true }, { status: 503 });
      return await store(input, init);
    };
    await using db = connect(names.map((name) => `http://${name}`), { fetch });
    const readFor = async (durationMs: number, intervalMs = 500) => {
      for (const endMs = performance.now() + durationMs; performance.now() < endMs;) {
        await sleep(intervalMs);
        await db.get("k", stale);
      }
      return asked.findLast(({ path }) => path === "/v1/batch")?.host;
    };
    await test({ db, nodes, asked, readFor });
  });
}

Deno.test("every read that may be stale goes to the nearest node, with the session", () =>
  withNodes({ a1: 100, a2: 50, a3: 2 }, async ({ db, asked, readFor }) => {
    await readFor(3_000);
    const version = await db.set("k", 1);
    const calls = (options: { maxStaleness?: "30s" | "any" }) => [
      () => db.get("k", options),
      () => db.getEntry("k", { ...options, at: version }),
      () => db.list({}, options).toArray(),
      () => db.page({}, options),
      () => db.count({}, options),
      () => db.totals({}, options),
      () => db.children("", options).toArray(),
      () => db.history("k", options).toArray(),
    ];
    for (const [maxStaleness, node] of [["30s", "a3"], ["any", "a3"], [undefined, "a1"]] as const) {
      for (const call of calls({ maxStaleness })) {
        asked.length = 0;
        await call();
        const sent = asked.filter(isCall).map((
          { host, headers },
        ) => [host, headers.get("ankylo-session")]);
        deepEqual(sent, [[node, version]], `${call}`);
      }
    }
  }));

Deno.test("the name of a key does not choose the node", () =>
  withNodes({ a1: 2, a2: 2 }, async ({ db, nodes, asked, readFor }) => {
    // The current URL moves on from the leader.
    nodes.a1.isDown = true;
    await db.get("k");
    nodes.a1.isDown = false;
    await readFor(3_000);
    asked.length = 0;
    for (const key of ["wishlist/", "watchlist/", "cluster", "?consistency=eventual"]) {
      await db.list({ prefix: key }).toArray();
      await db.history(key).toArray();
      await db.deleteAll({ prefix: key });
    }
    deepEqual(new Set(asked.filter(isCall).map(({ host }) => host)), new Set(["a1"]));
  }));

const faults: Record<string, Partial<Node>> = {
  "is down": { isDown: true },
  "is frozen": { delayMs: Infinity },
  "is not ready": { isUnready: true },
  "is slow": { delayMs: 300 },
  "is a former primary": { role: "former-primary" },
};
for (const [name, fault] of Object.entries(faults)) {
  Deno.test(`stale reads leave the nearest node while it ${name}, and return`, () =>
    withNodes({ a1: 2, a2: 100, a3: 50 }, async ({ nodes, readFor }) => {
      equal(await readFor(3_000), "a1");
      nodes.a1 = { ...nodes.a1, ...fault };
      equal(await readFor(15_000), "a3");
      nodes.a1 = { delayMs: 2 };
      equal(await readFor(15_000), "a1");
    }));
}

Deno.test("a node that is ready but fails reads gets few of them", () =>
  withNodes({ a1: 100, a2: 2 }, async ({ nodes, asked, readFor }) => {
    await readFor(3_000);
    nodes.a2.isLagging = true;
    asked.length = 0;
    await readFor(25_000);
    equal(asked.filter(({ host, path }) => host === "a2" && path === "/v1/batch").length, 3);
  }));

Deno.test("of nodes that are about equally near, the first serves stale reads", () =>
  withNodes({ a1: 100, a2: 2.5, a3: 2 }, async ({ readFor }) => equal(await readFor(3_000), "a2")));

Deno.test("stale reads leave a router for the nearest node of its cluster that has data", () =>
  withNodes({ arouter: 1, a1: 100, a2: 20, b1: 2 }, async ({ readFor }) => {
    equal(await readFor(15_000), "a2");
  }));

Deno.test("stale reads stay in the cluster that has the session", () =>
  withNodes({ a1: 100, a2: 50, b1: 10, b2: 1 }, async ({ nodes, readFor }) => {
    equal(await readFor(15_000), "a2");
    nodes.a1.isDown = nodes.a2.isDown = true;
    equal(await readFor(15_000), "b2");
  }));

Deno.test("a client that seldom reads finds the nearest node, and sends nothing in between", () =>
  withNodes({ a1: 100, a2: 2 }, async ({ asked, readFor }) => {
    equal(await readFor(120_000, 60_000), "a2");
    await sleep(3_000);
    asked.length = 0;
    await sleep(600_000);
    deepEqual(asked, []);
  }));

Deno.test("a measurement reuses its connection, so that a handshake does not count as distance", async () => {
  const ports: (number | undefined)[] = [];
  const server = createServer(({ socket }, response) => {
    ports.push(socket.remotePort);
    response.end('{"nodes":[{"id":"a1"}]}');
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const settings = settingsOf([url], {});
  try {
    const nearest = new NearestNode(settings, new AbortController().signal);
    while (nearest.beside(url) === undefined) await (nearest.measuring ?? sleep(50));
    equal(ports.at(-1), ports.at(-2));
  } finally {
    settings.transport.close();
    server.closeAllConnections();
    await once(server.close(), "close");
  }
});
