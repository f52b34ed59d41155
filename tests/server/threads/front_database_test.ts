import { deepStrictEqual, equal, ok, rejects } from "node:assert/strict";
import { RequestError } from "../../../server/formats/errors.ts";
import type { Command, Database, QueryOptions } from "../../../server/node/mod.ts";
import { commandOfOperation, footprint, ShardError } from "../../../server/node/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";
import { text } from "../../sharding/resharding/resharded_cluster.ts";
import { keysIn, moveTo, placedCluster } from "../../sharding/router/placed_cluster.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { MemoryDatabase } from "../../support/server/memory_database.ts";
import { simFront } from "./sim_front.ts";

const aheadMs = 1e9;
const put = (key: string, value = key) => ({ kind: "put", key, value: text(value) }) as const;
const anyQuery = {
  query: { where: [], order: [] },
  ...{ limit: 1, sizeBytesMax: 1_000, examinedCountMax: 1_000 },
};

/** Returns a front over a database in memory. The front's monotonic clock is far ahead. */
async function open(replaced: (clock: Clock) => Partial<Database> = () => ({})) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const frontClock = new SimClock(scheduler);
  frontClock.monotonicMs = () => clock.monotonicMs() + aheadMs;
  const data = Object.assign(new MemoryDatabase(clock), replaced(clock));
  const front = simFront([{ database: data, clock }], frontClock);
  await scheduler.until(front.database.ready);
  const within = (ms: number) => ({ deadlineMs: frontClock.monotonicMs() + ms });
  return { ...front, data, clock, scheduler, within, until: scheduler.until.bind(scheduler) };
}

Deno.test("FrontDatabase passes on all options, and a deadline as the time that is left", async () => {
  const heard: unknown[] = [];
  using front = await open((clock) => {
    const hear = (asked: unknown, { deadlineMs, ...rest }: { deadlineMs: number }) => {
      heard.push([asked, deadlineMs - clock.monotonicMs(), JSON.parse(JSON.stringify(rest))]);
      return Promise.reject(new ShardError("no_leader", "Nobody"));
    };
    return { get: hear, run: hear, query: hear };
  });
  const { database, until, within } = front;
  const request = { id: Uint8Array.of(1), fingerprint: Uint8Array.of(2) };
  const named = { writer: "w", label: "\u4e00", request };
  const cut = { ...anyQuery, within: [{ start: "a", end: "b" }] };
  const freshness = { kind: "eventual" } as const;
  for (
    const call of [
      () => database.get("\xff", within(5)),
      () => database.get("a", { ...within(6), freshness }),
      () => database.get("a", { ...within(6), at: 1 }),
      () => database.run(put("a"), { ...within(7), ...named }),
      () => database.query({ end: "c" }, { ...within(8), ...cut }),
    ]
  ) await rejects(until<unknown>(call()), { code: "no_leader" });
  deepStrictEqual(heard, [
    ["\xff", 5, {}],
    ["a", 6, { freshness }],
    ["a", 6, { at: 1 }],
    [put("a"), 7, JSON.parse(JSON.stringify(named))],
    [{ end: "c" }, 8, cut],
  ]);
});

Deno.test("FrontDatabase.get() has all that was found at once, unless its time has run out", async () => {
  const value = { bytes: Uint8Array.of(), contentType: "a/\u4e00", version: 3, expiresAt: 2 ** 51 };
  const found = { value, version: 2 ** 50, hasConflicts: true };
  using front = await open(() => ({ getNow: () => found }));
  const { database, until, within } = front;
  deepStrictEqual(await until(database.get("a", within(5))), found);
  await rejects(until(database.get("a", within(-5))), { code: "deadline_exceeded" });
});

Deno.test("FrontDatabase passes a renewal on while its port is full", async () => {
  const done = { outcome: "done", id: "0".repeat(24), ttlMs: 1_000, owner: "" } as const;
  using front = await open(() => ({ lease: () => Promise.resolve(done) }));
  const { database, until, within, ports: [port] } = front;
  Object.defineProperty(port, "isFull", { value: true });
  const ask = (op: "renew" | "inspect") =>
    until(database.lease({ op, lease: done.id, token: "" }, within(5)));
  await rejects(ask("inspect"), { code: "overloaded" });
  deepStrictEqual(await ask("renew"), done);
});

Deno.test("FrontDatabase.batch() has the error of an operation that has failed alone", async () => {
  const error = new ShardError("contended", "Held");
  using front = await open(() => ({ batch: () => Promise.resolve([{ kind: "failed", error }]) }));
  const [result] = await front.until(front.database.batch([], front.within(5)));
  ok(result.kind === "failed" && result.error instanceof ShardError);
  equal(result.error.code, "contended");
});

Deno.test("FrontDatabase has the data thread refuse the commands that the front refuses", async () => {
  using front = await open(() => ({
    run: (command, { refusalOf }) => Promise.reject(refusalOf?.(command) ?? "none"),
    batch: (operations, { refusalOf }) =>
      Promise.resolve(
        operations.map(commandOfOperation).map((command) => {
          equal(refusalOf?.(command), refusalOf?.(command));
          return { kind: "failed", error: refusalOf?.(command) ?? "none" };
        }),
      ),
  }));
  const { database, until, within } = front;
  const refusalOf = (command: Command) =>
    command.kind !== "delete" && footprint(command).writes.includes("a")
      ? new RequestError("quota_exceeded", "full")
      : undefined;
  const options = { ...within(5), refusalOf };
  await rejects(until(database.run(put("a"), options)), { code: "quota_exceeded" });
  await rejects(until(database.run(put("b"), options)), { message: "none" });
  const results = await until(database.batch([
    { op: "set", key: "a", value: text("") },
    { op: "set", key: "b", value: text("") },
    { op: "delete", key: "a" },
    { op: "get", key: "a" },
    { op: "add", key: "a", operand: 1 },
  ], options));
  const messages = results.map((result) => "error" in result && (result.error as Error).message);
  deepStrictEqual(messages, ["full", "none", "none", "none", "full"]);
});

Deno.test("FrontDatabase.query() ends on the data thread if onStep throws, or the front ends", async () => {
  let stepCount = 0;
  using front = await open((clock) => ({
    async query(_, { onStep }: QueryOptions) {
      for (stepCount = 0; stepCount < 100; await clock.sleep(1)) onStep?.(++stepCount);
      throw new ShardError("no_leader", "Nobody has ended it");
    },
  }));
  const { database, until, within } = front;
  const refusal = new RequestError("overloaded", "Too many");
  const query = (atThird: () => void) =>
    database.query({}, { ...anyQuery, ...within(500), onStep: (size) => size === 3 && atThird() });
  const refuse = () => {
    throw refusal;
  };
  await rejects(until(query(refuse)), (error) => error === refusal);
  equal(stepCount, 4);
  await rejects(until(query(() => front.ports[0].close())), { code: "stopped" });
  await front.scheduler.run(200);
  equal(stepCount, 4);
});

Deno.test("FrontDatabase knows time, abandoned versions and retention without a call", async () => {
  using front = await open();
  const { database, data, until, within, scheduler } = front;
  await scheduler.run(100);
  equal(database.versionNow, data.versionNow);
  Object.assign(data, { isRestoreUnknown: true });
  await until(database.scan({}, { ...within(5), limit: 1 }));
  equal(database.isRestoreUnknown, true);
  Object.assign(data, { abandoned: { after: 1, before: 5 }, isRestoreUnknown: false });
  await until(database.scan({}, { ...within(5), limit: 1 }));
  equal(database.isRestoreUnknown, false);
  deepStrictEqual(database.abandoned, data.abandoned);
  data.watermark = data.lastVersion;
  await until(database.reach(data.lastVersion, within(5)));
  deepStrictEqual(database.retention(), data.retention());
  Object.assign(data, { isStill: true });
  await scheduler.run(160);
  const { versionNow } = database;
  await scheduler.run(10);
  equal(database.versionNow, versionNow);
});

Deno.test("FrontDatabase.versionNow comes back with a clock that was ahead", async () => {
  using front = await open();
  const { database, data, clock, scheduler } = front;
  for (const jumpMs of [86_400_000, -86_400_000]) {
    clock.jump(jumpMs);
    await scheduler.run(300);
    equal(database.versionNow, data.versionNow);
  }
});

Deno.test("FrontDatabase is refused large reads while 256 MiB wait to cross, and no write", async () => {
  const value = { bytes: new Uint8Array(100_000), contentType: "", version: 1, expiresAt: 2 };
  const found = { value, version: 1 };
  const outcomes = new Map<string, unknown>();
  using front = await open(() => ({
    getNow: (key) => key === "large" ? found : { value: undefined, version: 1 },
    batch: () => Promise.resolve([]),
  }));
  const { database, until, within, served: [port] } = front;
  Object.defineProperty(port, "unsentSizeBytes", { value: 256 * 1_048_576 });
  const reading = { kind: "transaction", checks: [], mutations: [], reads: ["a"] } as const;
  for (
    const [name, call] of Object.entries<() => Promise<unknown>>({
      large: () => database.get("large", within(50)),
      scan: () => database.scan({}, { ...within(50), limit: 1 }),
      gets: () => database.batch([{ op: "get", key: "a" }], within(50)),
      reads: () => database.run(reading, within(50)),
      small: () => database.get("a", within(50)),
      fresh: () => database.fresh(within(50)),
      put: () => database.run(put("a"), within(50)),
      writes: () =>
        database.batch([{ op: "get", key: "a" }, { op: "delete", key: "a" }], within(50)),
    })
  ) await until(call()).catch((error) => outcomes.set(name, error.code));
  deepStrictEqual(
    [...outcomes],
    ["large", "scan", "gets", "reads"].map((name) => [name, "overloaded"]),
  );
});

Deno.test("FrontDatabase.hold() holds on the data thread, until it or an operator or the front ends it", async () => {
  using front = await open();
  const { database, data, until, within, scheduler } = front;
  const owners = async () => {
    await scheduler.run(1);
    return data.holders().filter(({ kind }) => kind === "cursor").map(({ owner }) => owner).join();
  };
  const write = async () => {
    await until(database.run(put("a"), within(5)));
    return await until(database.fresh(within(5)));
  };
  const first = await write();
  const ended: string[] = [];
  const [own, taken] = await until(
    Promise.all(
      ["own", "taken", "left"].map((owner) =>
        database.hold({ kind: "cursor", owner }, { onEnded: () => ended.push(owner) })
      ),
    ),
  );
  const later = await write();
  const read = async (snapshot: typeof own) =>
    (await until(database.get("a", { ...within(5), snapshot }))).value?.version;
  // A list may share the hold of an older one.
  deepStrictEqual([await read(own), await read({ ...own, version: later })], [first, later]);
  equal(await owners(), "own,taken,left");
  own.release();
  data.releaseHolder(data.holders().find(({ owner }) => owner === "taken")?.id ?? "");
  deepStrictEqual(
    [await owners(), ended, own.isEnded, taken.isEnded],
    ["left", ["taken"], false, true],
  );
  await rejects(read(taken), { code: "version_vacuumed" });
  const gone = database.hold({ kind: "read", owner: "" }, { version: -1 });
  await rejects(until(gone), { code: "version_vacuumed" });
  front.ports[0].close();
  equal(await owners(), "");
});

Deno.test("a command of a front that ends is applied once if it has left, else never", async () => {
  using front = await open();
  const { database, data, within, scheduler, clock } = front;
  const sent = database.run(put("sent"), within(5));
  front.ports[0].close();
  await rejects(sent, { code: "outcome_unknown" });
  await rejects(database.run(put("late"), within(5)), { code: "stopped" });
  await scheduler.run(10);
  const options = { deadlineMs: clock.monotonicMs() + 5, limit: 9 };
  equal((await data.history("sent", options)).versions.length, 1);
  equal((await data.history("late", options)).versions.length, 0);
});

Deno.test("FrontDatabase asks the data thread of a shard, and fronts see each other's writes", async () => {
  await using cluster = await placedCluster();
  const asked: string[] = [];
  const threadOf = (name: string) => {
    const { node: { database, cluster: admin }, clock } = cluster.member(name);
    const get = (_: unknown, method: keyof Database) => {
      const member = database[method];
      if (typeof member !== "function") return member;
      if (method !== "retention" && method !== "getNow") asked.push(`${method} ${name}`);
      return member.bind(database);
    };
    return {
      database: new Proxy<Database>(database, { get }),
      clock,
      standings: () => admin.standings(),
    };
  };
  const { clock, scheduler } = cluster.member();
  using front = simFront(["a", "b", "c"].map(threadOf), clock);
  using other = simFront(["a", "b", "c"].map(threadOf), clock, 1);
  await cluster.run(10);
  const { database } = front;
  const soon = () => cluster.member().soon;
  const routeOf = async (call: Promise<unknown>) => {
    await scheduler.until(call);
    return asked.splice(0).join();
  };
  const [[first, next], [second]] = [keysIn(cluster, 0), keysIn(cluster, 1)];
  const reading = (...reads: string[]) =>
    database.run({ kind: "transaction", checks: [], mutations: [], reads }, soon());
  equal(await routeOf(database.run(put(first), soon())), "run b");
  equal(await routeOf(reading(first, next)), "run b");
  equal(await routeOf(reading(first, second)), "run b");
  equal(await routeOf(database.batch([{ op: "delete", key: second }], soon())), "batch c");
  equal(
    await routeOf(database.get(second, { ...soon(), freshness: { kind: "eventual" } })),
    "get c",
  );
  equal(await routeOf(database.count({}, soon())), "count b");
  equal(await routeOf(other.database.count({}, soon())), "count c");
  equal(await routeOf(database.fresh(soon())), "fresh a");

  // The first thread can hold the version of a page that another has read.
  for (const key of ["{t}1", "{t}2"]) await routeOf(database.run(put(key), soon()));
  const range = { start: "{t}", end: "{t~" };
  const { version } = await scheduler.until(database.scan(range, { ...soon(), limit: 1 }));
  ok(/^scan [bc],reach a$/.test(asked.splice(0).join()));
  const holder = { kind: "read", owner: "test" } as const;
  const snapshot = await scheduler.until(database.hold(holder, { version, range }));
  equal(asked.splice(0).join(), "hold a");
  equal(await routeOf(database.get("{t}1", { ...soon(), snapshot })), "get a");
  snapshot.release();

  for (const [writer, reader] of [[front, other], [other, front]]) {
    const written = await scheduler.until(writer.database.run(put(first), soon()));
    const { values: [value] } = await scheduler.until(
      reader.database.getMany([first, second], soon()),
    );
    ok(written.outcome === "committed" && written.version === value?.version);
  }
  await moveTo(cluster, 1, "c");
  asked.length = 0;
  equal(await routeOf(database.run(put(first), soon())), "run c");
});

Deno.test("FrontDatabase prefers the thread that leads a shard to one that only holds it", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const shards = [{ id: 4, start: 0 }];
  const parts = [{ led: [], held: [] }, { led: [], held: [4] }, { led: [4], held: [4] }];
  const threads = parts.map((part) => ({
    database: new MemoryDatabase(clock),
    clock,
    standings: () => ({ shards, rule: { kind: "tag" } as const, ...part }),
  }));
  using front = simFront(threads, clock);
  const writtenTo = async (key: string) => {
    await scheduler.run(300);
    const soon = { deadlineMs: clock.monotonicMs() + 5 };
    await scheduler.until(front.database.run(put(key), soon));
    const found = await Promise.all(threads.map(({ database }) => database.get(key, soon)));
    return found.findIndex(({ value }) => value !== undefined);
  };
  equal(await writtenTo("a"), 2);
  Object.assign(parts[2], { led: [], held: [] });
  equal(await writtenTo("b"), 1);
});
