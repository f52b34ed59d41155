import { deepEqual, equal } from "node:assert/strict";
import type { Hono } from "npm:hono@5.0.10";
import { withApp } from "../../../../support/server/real_node.ts";
import { MemoryDisk } from "../../../../support/storage/memory_disk.ts";

async function send(app: Hono, path: string, init: RequestInit = {}) {
  const response = await app.request(`http://localhost/v1/${path}`, init);
  return { status: response.status, body: JSON.parse(await response.text() || "null") };
}

function transact(app: Hono, body: unknown, headers: Record<string, string> = {}) {
  headers = { ...headers, "content-type": "application/json" };
  return send(app, "txn", { method: "POST", headers, body: JSON.stringify(body) });
}

function put(app: Hono, key: string, [type, body]: readonly [string, string]) {
  return send(app, `kv/${key}`, { method: "PUT", headers: { "content-type": type }, body });
}

const json = "application/json";
const values: (readonly [string, string])[] = [
  [json, '{"n":1,"tags":["a","é"],"in":{"x":true}}'],
  [json, '{"n":"1","__proto__":5}'],
  [json, '{"n":9007199254740993}'],
  [json, '\ufeff{"\\u006e":2}'],
  ["application/geo+json", '{"n":1.0}'],
  [json, `{"n":[0,3],"pad":"${"x".repeat(40_000)}"}`],
  [json, '{"n":null}'],
  [json, '{"n":1'],
  [json, "1"],
  ["text/plain", '{"n":1}'],
];
/** The other values have no fields, so every condition on a field fails for them in a check. */
const documentCount = 7;
const conditionLists = [
  ...["n=1", "n>=1", "n!=1", "n", "!n", 'n="1"', "n:2,3", "n>9007199254740992"].map((one) => [one]),
  ...["tags=é", "tags^=a", "in.x=true", "__proto__=5", "/2=0"].map((one) => [one]),
  ["n>0", "n<1"],
  [],
];

for (const shardCount of [1, 3]) {
  Deno.test(`A check with conditions holds for the documents that a query returns: ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      for (const [at, value] of values.entries()) await put(app, `d/${at}`, value);
      const keys = [...values.keys(), "absent"].map((name) => `d/${name}`);
      for (const where of conditionLists) {
        const query = where.map((one) => `&where=${encodeURIComponent(one)}`).join("");
        const { entries } = (await send(app, `kv?prefix=d/&keys_only${query}`)).body;
        const found = new Set(entries.map(({ key }: { key: string }) => key));
        const isOfFields = where.some((one) => !one.startsWith("/"));
        const failed = keys.flatMap((key, at) =>
          found.has(key) && !(isOfFields && at >= documentCount) ? [] : [at]
        );
        const checks = keys.map((key) => ({ key, where }));
        for (const mutations of [[], [{ op: "set", key: "out", value: 1 }]]) {
          const { status, body } = await transact(app, { checks, mutations });
          deepEqual([status, body.failedChecks], [409, failed], where.join());
        }
      }
      equal((await send(app, "kv/out")).status, 404);
    }, shardCount));

  Deno.test(`Of concurrent transactions whose write breaks their condition, one commits: ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      await put(app, "seat", [json, '{"state":"free"}']);
      const answers = await Promise.all(Array.from({ length: 16 }, (_, at) =>
        transact(app, {
          checks: [{ key: "seat", where: ["state=free"] }],
          mutations: [
            { op: "set", key: `ticket/${at}`, value: 1 },
            { op: "set", key: "seat", value: { state: "taken" } },
          ],
        })));
      deepEqual(answers.map(({ status }) => status).sort(), [200, ...Array(15).fill(409)]);
      equal((await send(app, "kv?prefix=ticket/")).body.entries.length, 1);
    }, shardCount));
}

Deno.test("A malformed check is refused, and the error names its field", () =>
  withApp(new MemoryDisk(), async (app) => {
    const cases: [check: object, field: string][] = [
      [{ key: "a", where: "n=1" }, "where"],
      [{ key: "a", where: [1] }, "where"],
      [{ key: "a", where: ["n = 1"] }, "where"],
      [{ key: "a", where: ["n=\ud800"] }, "where"],
      [{ key: "a", where: Array(17).fill("n") }, "where"],
      [{ key: "a", where: [`n=${"x".repeat(8_192)}`] }, "where"],
      [{ key: "a", where: ["n"], versionstamp: null }, "where"],
      [{ where: ["n"] }, "key"],
      [{ key: "a" }, "versionstamp"],
    ];
    for (const [check, field] of cases) {
      const { status, body } = await transact(app, { checks: [check] });
      deepEqual([status, body.code, body.field], [400, "invalid_request", `checks[0].${field}`]);
    }
  }));

Deno.test("The conditions of a transaction examine a bounded number of bytes", () =>
  withApp(new MemoryDisk(), async (app) => {
    await put(app, "large", [json, `{"pad":"${"x".repeat(1_000_000)}"}`]);
    const statusOf = async (length: number) =>
      (await transact(app, {
        checks: Array(length).fill({ key: "large", where: Array(16).fill("!n") }),
        mutations: [{ op: "set", key: "out", value: 1 }],
      })).status;
    deepEqual([await statusOf(4), await statusOf(5)], [200, 400]);
  }));

Deno.test("The conditions of a transaction have a bounded size in total", () =>
  withApp(new MemoryDisk(), async (app) => {
    const answerTo = (length: number) =>
      transact(app, { checks: Array(length).fill({ key: "k", where: ["n=".padEnd(8_192, "x")] }) });
    equal((await answerTo(32)).status, 409);
    const { status, body } = await answerTo(33);
    deepEqual([status, body.field, body.limit], [400, "checks", 262_144]);
  }));

async function listVersion(app: Hono): Promise<string> {
  return (await send(app, "kv?prefix=r/")).body.versionstamp;
}

const remove = (app: Hono, path: string) => send(app, path, { method: "DELETE" });
const one = [json, "1"] as const;

const changes: Record<string, (app: Hono) => Promise<unknown>> = {
  "an insert": (app) => put(app, "r/new", one),
  "an overwrite with the same value": (app) => put(app, "r/old", one),
  "a delete": (app) => remove(app, "kv/r/old"),
  "a range delete": (app) => remove(app, "kv?prefix=r/o"),
  "an insert that was deleted again": async (app) => {
    await put(app, "r/new", one);
    await remove(app, "kv/r/new");
  },
  "a new TTL": (app) => transact(app, { mutations: [{ op: "touch", key: "r/old", ttl: "1h" }] }),
};

for (const shardCount of [1, 3]) {
  Deno.test(`A range check fails after a change in its range, and only there: ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      for (const [name, change] of Object.entries(changes)) {
        await put(app, "r/old", one);
        const unchangedSince = await listVersion(app);
        const checks = [
          { start: "r", end: "r/", unchangedSince },
          { prefix: "r/", unchangedSince },
          { key: "absent", versionstamp: null },
          { start: "r0", end: "s", unchangedSince },
          { prefix: "r/{tag}", unchangedSince },
          { endBase64: btoa("r0"), unchangedSince },
        ];
        const failed = () =>
          Promise.all(
            [[], [{ op: "set", key: "s", value: 1 }]].flatMap((mutations) =>
              [{}, { "idempotency-key": crypto.randomUUID() } as Record<string, string>]
                .map(async (headers) => {
                  const { status, body } = await transact(app, { checks, mutations }, headers);
                  return body.failedChecks ?? status;
                })
            ),
          );
        await put(app, "s", one);
        deepEqual(await failed(), Array(4).fill(200), name);
        await change(app);
        deepEqual(await failed(), Array(4).fill([1, 5]), name);
      }
    }, shardCount));

  // Guarantee: CON-9
  Deno.test(`Of concurrent inserts into a checked range one commits, and its retry succeeds: ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      const checks = [{ prefix: "r/", unchangedSince: await listVersion(app) }];
      const book = (at: number) =>
        transact(
          app,
          { checks, mutations: [{ op: "set", key: `r/${at}`, value: 1 }] },
          { "idempotency-key": `booking ${at}` },
        );
      const bookAll = () => Promise.all(Array.from({ length: 12 }, (_, at) => book(at)));
      const answers = await bookAll();
      deepEqual(answers.map(({ status }) => status).sort(), [200, ...Array(11).fill(409)]);
      const results = (all: typeof answers) => all.map(({ body }) => body.versionstamp);
      deepEqual(results(await bookAll()), results(answers));
    }, shardCount));

  Deno.test(`A range check needs no other key, and refuses a future version: ${shardCount} shards`, () =>
    withApp(new MemoryDisk(), async (app) => {
      const statusOf = async (prefix: string, unchangedSince: string) =>
        (await transact(
          app,
          { checks: [{ prefix, unchangedSince }] },
          { "idempotency-key": prefix + unchangedSince },
        )).status;
      const before = await listVersion(app);
      const prefixes = ["", "r/{a}", "r/{b}", "r/{c}"];
      for (const prefix of prefixes) equal(await statusOf(prefix, before), 200);
      await put(app, "r/{a}", one);
      equal(await statusOf("r/", before), 409);
      equal(await statusOf("r/", "000fffffffffffff0000"), 400);
    }, shardCount));
}

Deno.test("A malformed range check is refused, and the error names its field", () =>
  withApp(new MemoryDisk(), async (app) => {
    const unchangedSince = await listVersion(app);
    const cases: [check: object, field: string][] = [
      [{ prefix: "r/" }, "unchangedSince"],
      [{ prefix: "r/", unchangedSince: null }, "unchangedSince"],
      [{ prefix: "r/", unchangedSince: "10m" }, "unchangedSince"],
      [{ unchangedSince }, "prefix"],
      [{ key: "a", unchangedSince }, "key"],
      [{ prefix: "r/", where: ["n"], unchangedSince }, "where"],
      [{ start: "b", end: "a", unchangedSince }, "end"],
      [{ start: "a", startBase64: "YQ==", unchangedSince }, "start"],
    ];
    for (const [check, field] of cases) {
      const { status, body } = await transact(app, { checks: [check] });
      deepEqual([status, body.code, body.field], [400, "invalid_request", `checks[0].${field}`]);
    }
    const checks = Array(101).fill({ prefix: "r/", unchangedSince });
    equal((await transact(app, { checks })).body.limit, 100);
    equal((await transact(app, { checks: checks.slice(1) })).status, 200);
  }));
