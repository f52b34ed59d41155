/**
 * VACUUM, its report and the holders over HTTP.
 *
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import {
  holdersObject,
  vacuumReportObject,
} from "../../../../../server/api/routes/admin/vacuum.ts";
import {
  type Holder,
  type RetentionView,
  ShardError,
  type VacuumRequest,
} from "../../../../../server/node/mod.ts";
import {
  emptyReport,
  type Harness,
  harness,
  idleNode,
  problem,
  put,
} from "../../../../support/server/harness.ts";
import { ManualClock } from "../../../../support/manual_clock.ts";
import { MemoryDatabase } from "../../../../support/server/memory_database.ts";

const path = "/v1/admin/vacuum";

async function holders(h: Harness) {
  return await (await h.send("GET", "/v1/admin/holders")).json();
}

/** Numbers begin with the clock's seconds. */
const idOf = (place: number) => `node1-${1_790_000_000 + place}`;

Deno.test("a vacuum and a report are two jobs with progress", async () => {
  const asked: VacuumRequest[] = [];
  const work = Promise.withResolvers<object>();
  const vacuum = (request: VacuumRequest) => {
    asked.push(request);
    return work.promise;
  };
  const vacuumReport = () => Promise.resolve({ ...emptyReport(), bloat: 1.5 });
  const h = harness({}, idleNode({ vacuum, vacuumReport }));
  const order = { prefix: "a/", ioBytesPerSecond: 65_536 };
  const started = await h.post(path, order);
  equal(started.status, 202);
  equal(started.headers.get("location"), `/v1/admin/jobs/${idOf(1)}`);
  const job = await started.json();
  deepEqual([job.kind, job.parameters, job.progress], ["vacuum", order, null]);
  deepEqual([asked[0].prefix, asked[0].ioBytesPerSecond], ["a/", 65_536]);
  equal((await (await h.post(path, {})).json()).id, idOf(1), "one at a time, whatever it is about");
  asked[0].onProgress?.({ doneBytes: 1, totalBytes: 4 });
  const running = await (await h.send("GET", `/v1/admin/jobs/${idOf(1)}`)).json();
  deepEqual([running.state, running.progress], ["running", { doneBytes: 1, totalBytes: 4 }]);
  const report = await (await h.post(path, { report: true, prefixBase64: "/w==" })).json();
  deepEqual(
    [report.id, report.kind, report.parameters],
    [idOf(2), "vacuumReport", {
      prefixBase64: "/w==",
    }],
  );
  await new Promise((resolve) => setTimeout(resolve));
  const reported = await (await h.send("GET", `/v1/admin/jobs/${idOf(2)}`)).json();
  deepEqual([reported.state, reported.result.bloat], ["done", 1.5]);
  work.resolve({ droppedCount: 3 });
  await new Promise((resolve) => setTimeout(resolve));
  const done = await (await h.send("GET", `/v1/admin/jobs/${idOf(1)}`)).json();
  deepEqual(
    [done.state, done.result, done.progress],
    ["done", { droppedCount: 3 }, { doneBytes: 1, totalBytes: 4 }],
  );
  equal((await (await h.post(path, {})).json()).id, idOf(3));
  equal(asked[1].prefix, undefined);
});

Deno.test("a vacuum needs no body, and an empty prefix is all keys", async () => {
  const asked: VacuumRequest[] = [];
  const vacuum = (request: VacuumRequest) => Promise.resolve(asked.push(request)).then(() => ({}));
  const h = harness({}, idleNode({ vacuum }));
  equal((await h.send("POST", path)).status, 202);
  equal((await h.post(path, { prefix: "", report: false, ioBytesPerSecond: 0 })).status, 202);
  deepEqual(asked.map((one) => [one.prefix, one.ioBytesPerSecond]), [
    [undefined, undefined],
    [undefined, 0],
  ]);
});

const wrong: [string, unknown, string][] = [
  ["a prefix that is no text", { prefix: 1 }, "prefix"],
  ["two prefixes", { prefix: "a", prefixBase64: "YQ==" }, "prefix"],
  ["a report that is no switch", { report: "yes" }, "report"],
  ["a report with a speed", { report: true, ioBytesPerSecond: 65_536 }, "ioBytesPerSecond"],
  ["a speed that is too low", { ioBytesPerSecond: 65_535 }, "ioBytesPerSecond"],
  ["a speed that is no number", { ioBytesPerSecond: "1MB" }, "ioBytesPerSecond"],
  ["a release that is no text", { release: 1 }, "release"],
  ["a release with more", { release: "1", report: true }, "report"],
  ["an unknown field", { full: true }, "full"],
];
for (const [name, body, field] of wrong) {
  Deno.test(`a vacuum refuses ${name}`, async () => {
    equal((await problem(await harness().post(path, body), 400, "invalid_request")).field, field);
  });
}

Deno.test("holders are shown, the oldest first, and one can be released", async () => {
  const h = harness();
  for (const key of ["a", "b", "c"]) await put(h, key, "1");
  const { cursor } = await (await h.send("GET", "/v1/kv?limit=1", {
    headers: { "x-request-id": "list-1" },
  })).json();
  h.clock.advance(2_500);
  const before = await holders(h);
  deepEqual(Object.keys(before), ["holders", "watermark", "watermarkTime"]);
  deepEqual(before.holders.map((one: { kind: string }) => one.kind), ["retention", "cursor"]);
  const held = before.holders[1];
  deepEqual(held, {
    id: held.id,
    node: "node1",
    kind: "cursor",
    owner: "list-1",
    versionstamp: "00065bfeda3522430000",
    time: "2026-09-21T14:13:21.000003Z",
    age: "2s",
    isHoldingBack: false,
  });
  equal(before.holders[0].age, null);
  deepEqual(await (await h.post(path, { release: held.id })).json(), { released: true });
  equal((await holders(h)).holders.length, 1);
  await problem(await h.send("GET", `/v1/kv?cursor=${cursor}`), 410, "cursor_expired");
  await problem(await h.post(path, { release: held.id }), 404, "not_found");
});

Deno.test("a retention cannot be released, and the error names the command that changes it", async () => {
  const h = harness();
  for (const prefix of ["%C3%A4", "%ff"]) {
    const init = { body: '{"versions":5}', headers: { "content-type": "application/json" } };
    await h.send("PUT", `/v1/admin/retention?prefix=${prefix}`, init);
  }
  const shown: { id: string; owner: string }[] = (await holders(h)).holders;
  deepEqual(shown.map(({ owner }) => owner).sort(), ["", "base64:/w==", "ä"]);
  for (const { id } of shown) {
    const refused = await problem(await h.post(path, { release: id }), 400, "invalid_request");
    match(String(refused.detail), /ankylo retention set/);
  }
});

Deno.test("vacuumReportObject() shows prefixes as text or base64, with the holders", () => {
  const database = new MemoryDatabase(new ManualClock());
  database.hold({ kind: "cursor", owner: "list-1" });
  const report = emptyReport();
  const figures = report.totals;
  const prefixes = ["", "a/", "\xc3\xa4/", "\xff/", "…other"]
    .map((prefix) => ({ prefix, ...figures }));
  const shown = vacuumReportObject({ ...report, prefixes, bloat: 2 }, database, {
    holders: database.holders(),
    missingNodes: [],
  });
  deepEqual(
    shown.prefixes,
    [
      { prefix: "" },
      { prefix: "a/" },
      { prefix: "ä/" },
      { prefixBase64: "/y8=" },
      { prefix: "…other" },
    ].map((named) => ({ ...named, ...figures })),
  );
  deepEqual([shown.versionstamp, shown.bloat], ["000000000000004d0000", 2]);
  equal("horizons" in shown, false, "the tree's own names stay inside");
  deepEqual(Object(shown.retention).retention, "10m");
  equal((shown.holders as unknown[]).length, 2);
});

const version = 1_790_000_000_000_000;
const cursor: Holder = {
  id: "7",
  kind: "cursor",
  owner: "list-1",
  version,
  ageMs: 90_999.5,
  isHoldingBack: true,
};
const rule = { ...cursor, id: "rule:\xc3\xa4", kind: "rule", owner: "\xc3\xa4" } as const;

Deno.test("holdersObject() shows versions as time and ages as durations", () => {
  const view: RetentionView = { retentionMicros: 0, oldestVersion: version + 1, rules: [] };
  const all: Holder[] = [
    cursor,
    { ...cursor, ageMs: 12.4 },
    { ...rule, ageMs: undefined },
    { ...rule, id: "rule:\xff", owner: "\xff" },
  ];
  const shown = holdersObject({ retention: () => view }, { holders: all, missingNodes: [] });
  const rows = shown.holders as Record<string, unknown>[];
  deepEqual(rows[0], {
    id: "7",
    kind: "cursor",
    owner: "list-1",
    versionstamp: "00065bfeda25e0000000",
    time: "2026-09-21T14:13:20.000000Z",
    age: "90s",
    isHoldingBack: true,
  });
  deepEqual(rows.map(({ age }) => age), ["90s", "12ms", null, "90s"]);
  deepEqual(rows.map(({ id }) => id), ["7", "7", "rule:ä", "rule:\xff"]);
  deepEqual(rows.map(({ owner }) => owner), ["list-1", "list-1", "ä", "base64:/w=="]);
  equal(shown.watermark, "00065bfeda25e0010000");
  equal(shown.watermarkTime, "2026-09-21T14:13:20.000001Z");
});

Deno.test("a node without shards refuses a vacuum, and starts no job", async () => {
  const checkVacuum = () => {
    throw new ShardError("no_shard", "Cannot vacuum: this node holds no shard");
  };
  const h = harness({}, idleNode({ checkVacuum }));
  for (const order of [{}, { report: true }]) {
    await problem(await h.post(path, order), 409, "refused");
  }
  deepEqual(await (await h.send("GET", "/v1/admin/jobs")).json(), { jobs: [] });
  deepEqual(h.lines, []);
});
