import { deepEqual, equal } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { type Client, connect } from "../../../client/mod.ts";
import { fastTicks, noResponse, stalledBody } from "../silent_nodes.ts";

const urls = ["http://a", "http://b"];
const options = { routing: false, timeout: "1h" } as const;
const noLeader = () => Response.json({ code: "no_leader", retryable: true }, { status: 503 });

/** Keeps the time limits of attempts from firing, so that only a probe can end one. */
function withoutAttemptLimits(): Disposable {
  const { setTimeout: set } = globalThis;
  globalThis.setTimeout =
    ((run: () => void, delayMs: number) => set(run, delayMs < 1_000 ? 0 : 2 ** 30)) as typeof set;
  return { [Symbol.dispose]: () => void (globalThis.setTimeout = set) };
}

const calls: Record<string, (db: Client) => Promise<unknown>> = {
  get: (db) => db.get("k"),
  set: (db) => db.set("k", 1),
  list: (db) => db.list({}).toArray(),
  count: (db) => db.count({}),
  deleteAll: (db) => db.deleteAll({ prefix: "k" }),
  atomic: (db) => db.atomic().set("k", 1).commit(),
  transaction: (db) => db.transaction(async (tx) => void tx.set("k", await tx.get("k") ?? 1)),
  lock: (db) => db.lock("l", () => {}),
};

for (const [fault, silent] of Object.entries({ noResponse, stalledBody })) {
  Deno.test(`a late attempt does not wait out its time limit at a node with ${fault}`, async () => {
    using _ticks = fastTicks();
    using _limits = withoutAttemptLimits();
    for (const call of Object.values(calls)) {
      const store = memory();
      let count = 0;
      // The attempts get longer during an election, and then one meets the frozen node.
      const fetch: typeof globalThis.fetch = async (url, init) => {
        if (count++ < 4) return noLeader();
        return await (String(url).startsWith(urls[0])
          ? silent(init as RequestInit)
          : store(url, init));
      };
      await using db = connect(urls, { ...options, fetch });
      await call(db);
    }
  });
}

Deno.test("a slow attempt continues while its node answers probes", async () => {
  using _ticks = fastTicks();
  using _limits = withoutAttemptLimits();
  const done = Promise.withResolvers<Response>();
  const counts = { attempts: 0, probes: 0 };
  const fetch: typeof globalThis.fetch = async (url, init) => {
    if (String(url).endsWith("/livez")) {
      if (++counts.probes === 20) done.resolve(Response.json({ count: 7 }));
      return new Response();
    }
    return ++counts.attempts <= 4
      ? noLeader()
      : await Promise.race([done.promise, noResponse(init as RequestInit)]);
  };
  await using db = connect(urls, { ...options, fetch });
  equal(await db.count({}), 7);
  equal(counts.attempts, 5);
});

Deno.test("a watch leaves a node that answers no probe, and resumes after its last event", async () => {
  using _ticks = fastTicks();
  using _limits = withoutAttemptLimits();
  const event = (id: string) => `event: delete\nid: ${id}\ndata: {"key":"k${id}"}\n\n`;
  const fetch: typeof globalThis.fetch = (url, given) => {
    const init = given as RequestInit;
    if (url === "http://b/v1/watch?from=1") return stalledBody(init, { start: event("2") });
    return url === "http://a/v1/watch"
      ? stalledBody(init, { start: event("1") })
      : noResponse(init);
  };
  await using db = connect(urls, { ...options, fetch });
  const keys = [];
  for await (const change of db.watch({})) {
    if (keys.push("key" in change && change.key) === 2) break;
  }
  deepEqual(keys, ["k1", "k2"]);
});
