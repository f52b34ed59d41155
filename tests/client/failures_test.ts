/**
 * Every kind of failure against every consumer of the classification. A new kind does not compile without its cases.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { type FailureKind, failureOf } from "../../client/failures.ts";
import { AnkyloError, type Client, connect } from "../../client/mod.ts";
import { sleep } from "../../client/time.ts";
import { inVirtualWorld, until } from "./virtual_world.ts";

interface Fault {
  readonly name: string;
  readonly respond?: (signal: AbortSignal) => Response | Promise<Response>;
  readonly token?: () => string | Promise<string>;
}

/** The expected results, from the manual. */
interface Row {
  readonly faults: readonly Fault[];
  /** Which faults long-running work outlasts. */
  readonly outlasts: "all" | "short" | "none";
  readonly isRetried?: true;
  /** What becomes of a job if only its handler's request fails. By default, it uses an attempt. */
  readonly job?: "waits" | "pauses the worker";
}

const node = (status: number, code: string, retryable = false): Fault => ({
  name: code,
  respond: () => Response.json({ code, retryable }, { status }),
});
const page = (status: number): Fault => ({
  name: `a page with ${status}`,
  respond: () => new Response("<h1>Sorry</h1>", { status }),
});
const gateway = (status: number, code: unknown): Fault => ({
  name: `a gateway's ${code}`,
  respond: () => Response.json({ code, message: "No route" }, { status }),
});
const throwing = (thrown: () => unknown) => (): never => {
  throw thrown();
};
const silence: Fault = {
  name: "silence",
  respond: (signal) => sleep(Infinity, signal) as Promise<never>,
};
const retried = { outlasts: "all", isRetried: true } as const;
const outage = { ...retried, job: "pauses the worker" } as const;

const rows: Record<FailureKind, Row> = {
  rejected: { faults: [node(410, "version_abandoned")], outlasts: "none" },
  invalid: { faults: [node(400, "key_too_large")], outlasts: "none" },
  forbidden: { faults: [node(403, "forbidden")], outlasts: "short" },
  unauthorized: { faults: [node(401, "unauthorized")], outlasts: "short" },
  quota: { faults: [node(507, "quota_exceeded", true)], outlasts: "all", job: "waits" },
  upgrading: { faults: [node(503, "upgrading", true)], ...retried, job: "waits" },
  contended: { faults: [node(503, "contended", true)], ...retried, job: "waits" },
  noLeader: { faults: [node(503, "no_leader", true)], ...retried, job: "waits" },
  undecided: { faults: [node(504, "outcome_unknown")], ...retried },
  notPrimary: { faults: [node(503, "standby", true)], ...outage },
  wrongScope: { faults: [node(503, "retry_scope_changed", true)], ...outage },
  overloaded: { faults: [node(429, "overloaded", true)], ...outage },
  diskFull: { faults: [node(507, "disk_full", true)], ...outage },
  unavailable: { faults: [node(503, "stopping", true)], ...outage },
  serverError: { faults: [node(500, "internal_error")], ...retried },
  unreachable: {
    faults: [page(502), page(200), {
      name: "a reset",
      respond: throwing(() => new TypeError("reset")),
    }],
    ...outage,
  },
  blocked: {
    faults: [...[302, 403, 404, 409, 410].map(page), gateway(404, "not_found"), gateway(400, 7)],
    outlasts: "short",
  },
  timeout: { faults: [silence, node(504, "deadline_exceeded", true), page(504)], ...retried },
  noToken: {
    faults: [
      { name: "a throw", token: throwing(() => new Error("ENOENT")) },
      { name: "a rejection", token: () => Promise.reject("expired") },
      { name: "a hang", token: () => new Promise(() => {}) },
      { name: "two lines", token: () => "a\nb" },
    ],
    outlasts: "short",
  },
  caller: {
    faults: [{ name: "its fetch", respond: throwing(() => new AnkyloError("invalid", "No")) }],
    outlasts: "none",
  },
};

const [shortMs, longMs] = [1_200, 9_000];

interface Scene {
  /** Has a timeout of two seconds. */
  readonly db: Client;
  /** Never meets the fault. */
  readonly healthy: Client;
  /** The fault strikes requests that contain this text. */
  target: string | undefined;
  faultCount: number;
  /** Fails all requests for a time, and breaks the open streams. */
  fail(durationMs: number): Promise<void>;
}

function withScene(fault: Fault, test: (scene: Scene) => Promise<void>): Promise<void> {
  return inVirtualWorld(async ({ join, store }) => {
    const cuts: (() => void)[] = [];
    await using db: Client = connect("http://test", {
      routing: false,
      timeout: "2s",
      token() {
        if (!fault.token || scene.target === undefined) return Promise.resolve("secret");
        if (scene.target !== "") scene.target = undefined;
        scene.faultCount++;
        return fault.token();
      },
      async fetch(url, init) {
        equal(new Headers(init?.headers).get("authorization"), "Bearer secret");
        if (fault.respond && scene.target !== undefined && `${init?.body}`.includes(scene.target)) {
          scene.faultCount++;
          return await fault.respond(init?.signal as AbortSignal);
        }
        const response = await store(url, init);
        if (!`${url}`.includes("/v1/watch")) return response;
        const start = (stream: TransformStreamDefaultController) =>
          void cuts.push(() => stream.error(new TypeError("reset")));
        return new Response(response.body?.pipeThrough(new TransformStream({ start })), response);
      },
    });
    const scene: Scene = {
      db,
      healthy: join().db,
      target: undefined,
      faultCount: 0,
      async fail(durationMs) {
        scene.target = "";
        for (const cut of cuts.splice(0)) cut();
        await until(() => scene.faultCount > 0);
        await sleep(durationMs);
        scene.target = undefined;
      },
    };
    await test(scene);
    ok(scene.faultCount > 0, "the fault never struck");
  });
}

/** Each starts an activity, lets the fault strike, and returns whether the activity has continued. */
const activities: Record<string, (scene: Scene, fail: () => Promise<void>) => Promise<boolean>> = {
  async worker({ db, healthy }, fail) {
    let outcome: boolean | undefined;
    await using worker = db.queue("q").work(() => outcome = true, { onError() {} });
    worker.done.catch(() => outcome = false);
    await sleep(1_500);
    await fail();
    await healthy.queue("q").add(1);
    await until(() => outcome !== undefined);
    return outcome === true;
  },
  async acknowledgment({ db, healthy }, fail) {
    let failing: Promise<void> | undefined;
    await healthy.queue("q").add(1);
    await using worker = db.queue("q").work(() => void (failing = fail()), {
      lease: "1m",
      onError() {},
    });
    worker.done.catch(() => {});
    await until(() => failing !== undefined);
    await failing;
    await sleep(8_000);
    return await healthy.count({}) === 0;
  },
  async extension({ db, healthy }, fail) {
    let outcome: boolean | undefined;
    await healthy.queue("q").add(1, { attempts: 1 });
    await using _ = db.queue("q").work(async ({ signal }) => {
      await fail().then(() => sleep(20_000));
      outcome = !signal.aborted;
    }, { onError() {} });
    await until(() => outcome !== undefined);
    return outcome === true;
  },
  async lease({ db }, fail) {
    await using lease = await db.lease("30s");
    await fail().then(() => sleep(20_000));
    return !lease.signal.aborted;
  },
  lock: ({ db }, fail) =>
    db.lock("l", ({ signal }) => fail().then(() => sleep(20_000)).then(() => !signal.aborted)),
  async "lock waiter"({ db, healthy }, fail) {
    let waiting = Promise.resolve(false);
    await healthy.lock("l", async () => {
      waiting = db.lock("l", () => true).catch(() => false);
      await sleep(100).then(fail);
    });
    return await waiting;
  },
  async watch({ db, healthy }, fail) {
    const changes = db.watch({})[Symbol.asyncIterator]();
    const first = changes.next().then(({ value }) => value?.key === "k", () => false);
    await sleep(100).then(fail);
    await healthy.set("k", 1);
    return await first.finally(() => changes.return?.(undefined));
  },
  async mirror({ db, healthy }, fail) {
    await using mirror = await db.mirror({});
    await fail();
    await healthy.set("k", 1);
    await until(() => mirror.has("k") || mirror.error !== undefined);
    return mirror.has("k");
  },
};

/** These start again after a final failure, such as the loss of their position in a restore. */
function startsAgain(activity: string, kind: FailureKind, { name }: Fault): boolean {
  if (activity === "mirror") return rows[kind].outlasts === "none" || name === page(410).name;
  return activity === "worker" && kind === "rejected";
}

for (const [kind, row] of Object.entries(rows) as [FailureKind, Row][]) {
  for (const fault of row.faults) {
    const title = `${kind} (${fault.name})`;

    Deno.test(`${title}: calls ${row.isRetried ? "retry" : "fail at once"}`, () =>
      withScene(fault, async (scene) => {
        const { db } = scene;
        for (
          const call of [
            () => db.get("k"),
            () => db.set("k", 1),
            () => db.atomic().delete("k").commit(),
          ]
        ) {
          Object.assign(scene, { target: "", faultCount: 0 });
          const error = await call().catch((error) => error) as AnkyloError;
          equal(failureOf(error).kind, kind);
          equal(!!failureOf(error).isInDoubt, error.code === "unknown");
          equal(scene.faultCount > 1, !!row.isRetried);
        }
      }));

    Deno.test(`${title}: long-running work outlasts ${row.outlasts}`, async () => {
      const wrong: string[] = [];
      for (const [name, run] of Object.entries(activities)) {
        for (const durationMs of row.outlasts === "short" ? [shortMs, longMs] : [longMs]) {
          const expected = row.outlasts === "all" || durationMs === shortMs ||
            startsAgain(name, kind, fault);
          await withScene(fault, async (scene) => {
            if (await run(scene, () => scene.fail(durationMs)) !== expected) {
              wrong.push(`${name}, ${durationMs} ms`);
            }
          });
        }
      }
      deepEqual(wrong, []);
    });

    // Guarantee: QUE-6
    Deno.test(`${title}: a job that meets it alone ${row.job ?? "uses an attempt"}`, () =>
      withScene(fault, async (scene) => {
        const queue = scene.db.queue<string>("q");
        await Promise.all([
          queue.add("once", { attempts: 1 }),
          queue.add("twice", { attempts: 2 }),
        ]);
        const runs: string[] = [];
        let failedAt: number | undefined;
        let pauseMs: number | undefined;
        await using _ = queue.work(async ({ value, tries }) => {
          if (failedAt !== undefined) pauseMs ??= performance.now() - failedAt;
          if (runs.push(`${value} ${tries}`) > 2) return;
          scene.target = "result/";
          await scene.db.set("result/1", 1).finally(() => failedAt = performance.now());
        }, { onError() {} });
        await until(() => runs.length === 3);
        deepEqual(runs, ["once 1", "twice 1", row.job ? "twice 1" : "twice 2"]);
        equal((await queue.stats()).dead, 1);
        equal(pauseMs as number >= 250, row.job === "pauses the worker");
      }));

    if (row.outlasts === "none") continue;
    // Guarantee: QUE-6
    Deno.test(`${title}: a job keeps its attempt if all requests fail`, () =>
      withScene(fault, async (scene) => {
        const queue = scene.db.queue("q", { attempts: 2 });
        await queue.add(1);
        const seen: number[] = [];
        await using _ = queue.work(async ({ tries }) => {
          if (seen.push(tries) > 1) return;
          void scene.fail(1_500);
          await scene.db.set("result/1", 1, { timeout: "200ms" });
        }, { onError() {} });
        await until(() => seen.length === 2);
        deepEqual(seen, [1, 1]);
      }));
  }
}

Deno.test("a worker and a mirror that start during a proxy's fault wait for its end", () =>
  withScene(page(404), async ({ db, healthy, fail }) => {
    await healthy.queue("q").add(1);
    const failing = fail(shortMs);
    await using _worker = db.queue("q").work(() => db.set("k", 1), { onError() {} });
    await using mirror = await db.mirror({});
    await Promise.all([failing, until(() => mirror.has("k"))]);
  }));

Deno.test("a lock outlasts a refusal that follows the lost response of a renewal", () =>
  inVirtualWorld(async ({ join, store }) => {
    const member = join();
    await member.db.lock("l", async ({ signal }) => {
      let count = 0;
      member.network = async (url, init) => {
        if (++count > 3) return await store(url, init);
        if (count === 1) await store(url, init);
        return new Response("Sorry", { status: count === 1 ? 502 : 404 });
      };
      await sleep(60_000, signal);
      await member.db.set("lock/l", "a rival's");
      await rejects(sleep(11_000, signal), { code: "conflict" });
    });
    equal(await member.db.get("lock/l"), "a rival's");
  }));

Deno.test("a write succeeds behind a gateway that replaces the request for a retry scope", () =>
  inVirtualWorld(async ({ store }) => {
    const codes: string[] = [];
    await using db = connect("http://test", {
      onWarning: ({ code }) => codes.push(code),
      fetch: async (url, init) =>
        new Headers(init?.headers).has("prefer")
          ? new Response("Sorry", { status: 428 })
          : await store(url, init),
    });
    equal(await db.add("k"), 1);
    deepEqual(codes, ["retry_scope_hidden"]);
  }));
