// A Cloudflare Worker. The path `/shared/NAME` or `/own/NAME` runs a scenario with one client for all requests, or with
// a new one. The test points the imports at the installed package.
import { connect } from "../../../client/mod.ts";
import { memory } from "../../../client/memory.ts";

/** Writes that had to ask for their retry scope. */
let scopeRequestCount = 0;

/** The test routes every address to its node. */
function newClient() {
  return connect(["http://127.0.0.1:1", "http://127.0.0.1:2"], {
    timeout: "2m",
    async fetch(url, init) {
      if (/retry-scope/.test(init.headers?.prefer)) scopeRequestCount++;
      const delayMs = /delayed by (\d+)/.exec(init.body)?.[1];
      if (delayMs) await scheduler.wait(Number(delayMs));
      return fetch(url, init);
    },
  });
}

const shared = newClient();
const sharedQueue = shared.queue("jobs");

const scenarios = {
  count: (db) => db.add("hits"),
  transact: (db) =>
    db.transaction(async (tx) => {
      const count = (await tx.get("transacted") ?? 0) + 1;
      tx.set("transacted", count);
      return count;
    }),
  lock: (db) =>
    db.lock("lock", async () => {
      const count = (await db.get("locked") ?? 0) + 1;
      await db.set("locked", count);
      return count;
    }),
  async work(db, queue) {
    await queue.add("first");
    await db.atomic().enqueue(queue, "second").commit();
    const first = await queue.take({ wait: "30s", lease: "10m" });
    await queue.extend(first, "20m");
    await db.atomic().ack(queue, first).commit();
    const isAcknowledged = await queue.ack(await queue.take({ wait: "30s", lease: "10m" }));
    return isAcknowledged && db.add("worked");
  },
  async order(db) {
    const key = crypto.randomUUID();
    const first = db.set(key, "delayed by 200");
    await scheduler.wait(20);
    await Promise.all([first, db.set(key, "last")]);
    return db.get(key);
  },
  async watch(db) {
    const key = crypto.randomUUID();
    const from = await db.set(key, "first");
    await db.set(key, "last");
    for await (const { value } of db.watch({ prefix: key }, { from })) return value;
  },
  // The runtime cancels these calls when the response is sent, and their promises never settle.
  async abandon(db, queue) {
    db.set("hits", "delayed by 3600000");
    queue.add("delayed by 3600000");
    await scheduler.wait(1);
    return null;
  },
  state: (db) => ({ session: db.session, scopeRequestCount }),
  write: (db) => db.set("written", 1),
  close: (db) => db.close().then(() => null),
  memory: () => connect("http://127.0.0.1", { fetch: memory() }).add("hits"),
};

export default {
  async fetch(request) {
    const [, kind, name] = new URL(request.url).pathname.split("/");
    const db = kind === "shared" ? shared : newClient();
    try {
      return Response.json(
        await scenarios[name](db, db === shared ? sharedQueue : db.queue("jobs")),
      );
    } catch (error) {
      return Response.json(error.stack);
    } finally {
      if (db !== shared) await db.close();
    }
  },
};
