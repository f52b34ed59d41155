/**
 * Runs the code of docs/recipes.md against a real server, and checks what each recipe promises under concurrent calls,
 * lost responses and crashes.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { type Client, connect, type HeldLock, type QueueWorker } from "../../client/mod.ts";
import { patient } from "../client/stand_ins.ts";
import { untilPasses } from "../support/installed_programs.ts";
import { locked } from "../support/lockfile.ts";
import { type ServerProcess, withServers } from "../support/server_process.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import {
  type AccountEvent,
  importSource,
  type Order,
  type Recipes,
  recipesSource,
} from "./recipe_module.ts";

/** What the test of a recipe works with. */
interface Setup {
  readonly recipes: Recipes;
  readonly server: TestServer;
  /** A client with a reliable connection. */
  readonly db: Client;
  /** Clients that lose the first response to every third write. */
  readonly callers: readonly Client[];
}

const root = new URL("../../", import.meta.url);

Deno.test(
  "the recipes of docs/recipes.md keep their promises",
  { ignore: !isLongRun },
  (t) =>
    withServers(["--shards", "2"], async (start) => {
      const recipes = await importSource<Recipes>(
        recipesSource(),
        isSweep ? checkTypes : undefined,
      );
      const server = new TestServer(start, await start());
      const checks: Record<string, (setup: Setup) => Promise<void>> = {
        "a session slides, expires, and stays ended after a sign-out": checkSessions,
        "the rate limiter admits exactly its limit in each window": checkRateLimiter,
        "stock is never oversold, even if the server crashes": checkStock,
        "the outbox delivers one event for each account": checkOutbox,
        "edits during a run are indexed by one more run": checkIndex,
        "a schedule outlasts failed, dead and interrupted runs, and a downtime": checkSchedule,
        "planners enqueue each occurrence once, also after an error": checkPlanners,
        "an order is either cancelled or taken": checkCancellation,
        "an election has one leader at a time": checkElection,
        "a former leader cannot write, and is elected again later": checkFormerLeader,
      };
      for (const [name, check] of Object.entries(checks)) {
        await t.step(name, async () => {
          await using stack = new AsyncDisposableStack();
          const db = stack.use(server.connect());
          const callers = times(4, () => stack.use(server.connect({ losesResponses: true })));
          const { lostCount } = server;
          await check({ recipes, server, db, callers });
          ok(server.lostCount > lostCount, "no response was lost");
        });
      }
    }),
);

async function checkSessions({ recipes, db, callers }: Setup): Promise<void> {
  const { signIn, resume, setTheme, signOut } = recipes;
  const id = await signIn(callers[0], "ada");
  const expiryMs = async () => Number((await db.getEntry(`session/${id}`))?.expiresAt);
  const firstMs = await expiryMs();
  await setTheme(callers[1], id, "dark");
  equal(await expiryMs(), firstMs);
  deepEqual(await resume(callers[2], id, "1h"), { user: "ada", theme: "dark" });
  ok(await expiryMs() > firstMs);

  const browse = async (caller: Client) => {
    while (await resume(caller, id)) await setTheme(caller, id, "light").catch(expectConflict);
  };
  await Promise.all([...callers.map(browse), resume(db, id).then(() => signOut(db, id))]);
  equal(await resume(db, id), undefined);
  await rejects(setTheme(db, id, "dark"), { code: "conflict" });

  const idle = await signIn(db, "grace", "100ms");
  await untilPasses(async () => equal(await db.count({ prefix: "session/" }), 0));
  equal(await resume(db, idle), undefined);
}

async function checkRateLimiter({ recipes: { admit }, db, callers }: Setup): Promise<void> {
  const burst = (caller: Client) => Promise.all(times(5, () => admit(caller, "ada", 25, "1h")));
  const admitted: boolean[] = [];
  const expiries = new Set<number>();
  for (let round = 0; round < 3; round++) {
    admitted.push(...(await Promise.all(callers.map(burst))).flat());
    expiries.add(Number((await db.getEntry("rate/ada"))?.expiresAt));
  }
  equal(admitted.filter(Boolean).length, 25);
  equal(await db.get("rate/ada"), 60, "each request counts once");
  equal(expiries.size, 1, "later requests do not extend the window");

  ok(await admit(db, "grace", 1, "300ms"));
  await untilPasses(async () => ok(await admit(db, "grace", 1, "300ms")));
}

async function checkStock({ recipes: { buy }, server, db, callers }: Setup): Promise<void> {
  await db.set("product/mug", { stock: 22 });
  const repeated = { id: "repeated", item: "mug", quantity: 2 };
  ok((await Promise.all(callers.map((caller) => buy(caller, repeated)))).every(Boolean));
  deepEqual(await db.get("product/mug"), { stock: 20 }, "a repeated order is filled once");
  await db.delete("order/repeated");
  // The orders of one mug alone exceed the stock, so none may be left.
  const orders = times(32, (n) => ({ id: `${n}`, item: "mug", quantity: n % 4 === 0 ? 3 : 1 }));
  let restart: Promise<void> | undefined;
  const submit = async (order: Order, n: number) => {
    const isPlaced = await buy(callers[n % callers.length], order);
    await (restart ??= server.crashAndRestart());
    return isPlaced;
  };
  const [first, second] = await Promise.all(
    times(2, (copy) => Promise.all(orders.map((order, n) => submit(order, n + copy)))),
  );
  deepEqual(second, first, "both submissions of an order get the same result");
  const placed = orders.filter((_, n) => first[n]);
  equal(placed.reduce((sum, { quantity }) => sum + quantity, 0), 20);
  deepEqual(await db.get("product/mug"), { stock: 0 });
  const stored = await db.list<Order>({ prefix: "order/" }).toArray();
  deepEqual(stored.map(({ value }) => value.id).sort(), placed.map(({ id }) => id).sort());

  equal(await buy(db, { id: "unknown", item: "vase", quantity: 1 }), false);
  await rejects(buy(db, { id: "negative", item: "mug", quantity: -1 }), RangeError);
}

async function checkOutbox({ recipes, db, callers }: Setup): Promise<void> {
  const accounts = times(10, (n) => `user${n}`);
  await Promise.all(
    callers.flatMap((caller) =>
      accounts.map((id) =>
        recipes.createAccount(caller, id, `${id}@example.org`).catch(expectConflict)
      )
    ),
  );
  const outbox = db.queue<AccountEvent>("outbox");
  equal((await outbox.peek()).length, accounts.length);

  // The receiver ignores IDs that it has seen. One worker crashes after sending, and one send fails after it arrived.
  const received = new Map<string, string>();
  const abandoned = await outbox.take({ lease: "100ms", wait: "1m" });
  ok(abandoned);
  received.set(abandoned.jobId, abandoned.value.account);
  let sendCount = 0;
  const send = ({ account }: AccountEvent, eventId: string) => {
    received.set(eventId, account);
    return ++sendCount === 1 ? Promise.reject(new Error("Simulated failure")) : Promise.resolve();
  };
  {
    await using workers = new AsyncDisposableStack();
    for (const caller of callers.slice(0, 2)) workers.use(recipes.relay(caller, send));
    await untilPasses(async () => equal(await db.count({ prefix: "outbox/" }), 0));
  }
  ok(sendCount > accounts.length);
  deepEqual([...received.values()].sort(), accounts);
  equal(await db.get("stats/events-sent"), accounts.length);
}

async function checkIndex({ recipes, db, callers }: Setup): Promise<void> {
  const indexed: unknown[] = [];
  await recipes.saveArticle(db, "a", "first");
  await using _worker = recipes.indexArticles(db, async (id, text) => {
    if (indexed.push(text) > 1) return;
    await Promise.all(callers.map((caller, at) => recipes.saveArticle(caller, id, `edit ${at}`)));
  });
  await untilPasses(async () => equal(await db.count({ prefix: "indexing/" }), 0));
  deepEqual(indexed, ["first", await db.get("article/a")]);
}

async function checkCancellation({ recipes, db, callers }: Setup): Promise<void> {
  for (const [at, caller] of callers.entries()) {
    const id = `race-${at}`;
    await db.atomic().set(`order/${id}`, { state: "placed" }).enqueue("payments", id, {
      jobId: `order-${id}`,
    }).commit();
    const [isCancelled, taken] = await Promise.all([
      recipes.cancelOrder(caller, id),
      at > 0 && db.queue("payments").take({ lease: "1h" }),
    ]);
    deepEqual(
      [isCancelled, await db.get(`order/${id}`)],
      [!taken, {
        state: taken ? "placed" : "cancelled",
      }],
    );
  }
}

async function checkSchedule({ recipes, db, callers }: Setup): Promise<void> {
  const schedule = { ...recipes.monthlyReport, attempts: 2 };
  const queue = db.queue<string>(schedule.queue);
  const plan = (now?: Date): Promise<Date[]> =>
    Promise.all(callers.map((caller) => recipes.planNext(caller, schedule, now)));
  const runs: string[] = [];
  const ran = (run: string): Promise<unknown> =>
    untilPasses(() => Promise.resolve(ok(runs.includes(run))));
  const start = (): QueueWorker[] =>
    callers.map((caller) =>
      caller.queue<string>(schedule.queue).work(async ({ value, tries, signal }) => {
        const run = `${value.slice(0, 7)} try ${tries}`;
        const isRepeated = runs.includes(run);
        runs.push(run);
        if (/^2020-(02 try 1|03)/.test(run)) throw new Error("failed");
        if (!run.startsWith("2020-04") || isRepeated) return;
        await new Promise((resolve) => signal.addEventListener("abort", resolve));
      }, { onError() {} })
    );

  const first = start();
  for (
    const [day, lastRun] of [["01-31", "02 try 2"], ["02-01", "03 try 2"], ["03-01", "04 try 1"]]
  ) {
    await plan(new Date(`2020-${day}`));
    await ran(`2020-${lastRun}`);
    // An instance that restarts with a slow clock.
    await plan(new Date(`2020-${day}`));
  }
  await Promise.all(first.map((worker) => worker.stop({ grace: "1ms" })));
  await plan(new Date("2020-04-01"));

  const [due] = await plan(new Date(Date.now() + 86_400_000));
  const second = start();
  await untilPasses(async () =>
    deepEqual((await queue.peek()).map(({ jobId }) => jobId), [due.toISOString()])
  );
  await Promise.all(second.map((worker) => worker.stop()));
  deepEqual(runs.map((run) => run.slice(5)).sort(), [
    "02 try 1",
    "02 try 2",
    "03 try 1",
    "03 try 2",
    "04 try 1",
    "04 try 1",
    "05 try 1",
  ]);
  deepEqual((await queue.dead.peek()).map(({ jobId }) => jobId), ["2020-03-01T00:00:00.000Z"]);
  deepEqual((await queue.job(due.toISOString()))?.due, due);
}

async function checkPlanners({ recipes, db, callers }: Setup): Promise<void> {
  const [runs, errors]: unknown[][] = [[], []];
  const next = (after: Date): Date => {
    if (errors.length === 0) throw new Error("failed");
    return new Date((Math.floor(Number(after) / 100) + 1) * 100);
  };
  await using _ = db.queue("ticks").work(({ jobId }) => runs.push(jobId));
  for (const [planners, runCount] of [[callers.slice(0, 1), 2], [callers, 4]] as const) {
    const stops = planners.map((caller) =>
      recipes.startPlanner(caller, { queue: "ticks", next }, (error) => errors.push(error))
    );
    await untilPasses(() => Promise.resolve(ok(runs.length >= runCount)))
      .finally(() => Promise.all(stops.map((stop) => stop())));
  }
  deepEqual([runs, errors.length], [[...new Set(runs)].sort(), 1]);
}

async function checkElection({ recipes, db, callers }: Setup): Promise<void> {
  const stop = new AbortController();
  const errors: unknown[] = [];
  const tokens: string[] = [];
  const leaders = new Set<Client>();
  await Promise.all(callers.map((caller) =>
    recipes.campaign(caller, async (lock) => {
      tokens.push(lock.token);
      // Two leaders at once would lose an update.
      const before = await caller.get<string>("assignment/tally") ?? "";
      await recipes.assignTask(caller, lock, "tally", `${before}x`);
      if (leaders.add(caller).size === callers.length && tokens.length >= 8) stop.abort();
    }, { signal: stop.signal, onError: (error) => errors.push(error) })
  ));
  deepEqual(errors, []);
  equal(await db.get("assignment/tally"), "x".repeat(tokens.length));
  deepEqual(tokens, [...new Set(tokens)].sort());
}

async function checkFormerLeader({ recipes, server, db, callers }: Setup): Promise<void> {
  const { campaign, assignTask } = recipes;
  const network = { isDown: false };
  await using former = server.connect(network);
  const [stopFormer, stopSuccessor] = times(2, () => new AbortController());
  const errors: unknown[] = [];
  let formerLock: HeldLock | undefined;
  let wasWarned = false;
  let lateWrite: Promise<void> | undefined;

  const succeed = async (lock: HeldLock) => {
    wasWarned = formerLock?.signal.aborted === true;
    for (const caller of callers) await assignTask(caller, lock, "report", "successor");
    network.isDown = false;
    lateWrite = assignTask(former, formerLock as HeldLock, "report", "former");
    await lateWrite.catch(() => {});
    stopSuccessor.abort();
  };
  await campaign(former, async (lock) => {
    if (formerLock) return stopFormer.abort();
    formerLock = lock;
    // The leader is cut off and ignores its signal, like a process that is paused.
    network.isDown = true;
    await campaign(db, succeed, { signal: stopSuccessor.signal, onError: (e) => errors.push(e) });
    await lateWrite;
  }, { lease: "1s", signal: stopFormer.signal, onError() {} });

  deepEqual(errors, []);
  ok(wasWarned, "the signal aborts before another instance leads");
  await rejects(lateWrite as Promise<void>, { code: "gone" });
  equal(await db.get("assignment/report"), "successor");
}

/** A server that keeps its clients through a restart, although its port changes. */
class TestServer {
  /** Responses that were withheld from clients. */
  lostCount = 0;
  readonly #start: () => Promise<ServerProcess>;
  readonly #writes = new Set<string>();
  #running: ServerProcess | undefined;

  constructor(start: () => Promise<ServerProcess>, running: ServerProcess) {
    this.#start = start;
    this.#running = running;
  }

  /** Returns a client. `network` is read for each request. */
  connect(network: { readonly losesResponses?: boolean; readonly isDown?: boolean } = {}): Client {
    const send: typeof fetch = async (url, init) => {
      if (network.isDown || !this.#running) throw new TypeError("The server is unreachable");
      const { pathname, search } = new URL(String(url));
      const response = await fetch(this.#running.url + pathname + search, init);
      const write = new Headers(init?.headers).get("idempotency-key");
      // A lost take would hide its jobs until their job leases expire.
      if (!network.losesResponses || !write || pathname.endsWith("/take")) return response;
      if (this.#writes.has(write) || this.#writes.add(write).size % 3 !== 0) return response;
      await response.body?.cancel();
      this.lostCount++;
      throw new TypeError("The response was lost");
    };
    return connect("http://127.0.0.1", { ...patient, routing: false, fetch: send });
  }

  async crashAndRestart(): Promise<void> {
    const crashing = this.#running;
    this.#running = undefined;
    await crashing?.kill();
    this.#running = await this.#start();
  }
}

/** Takes seconds, so only the sweep does it. */
async function checkTypes(path: string): Promise<void> {
  const { success, stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["check", ...locked, "--config", fileURLToPath(new URL("deno.json", root)), path],
    env: { NO_COLOR: "1" },
  }).output();
  ok(success, new TextDecoder().decode(stderr));
}

function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

function expectConflict(error: { readonly code?: string }): void {
  equal(error.code, "conflict", String(error));
}
