import { deepEqual, equal } from "node:assert/strict";
import {
  failureCountMax,
  pathLengthMax,
  RequestLog,
  slowRequestCountMax,
} from "../../../server/telemetry/request_log.ts";

const failure = { operation: "putKey", status: 503, code: "no_leader", count: 1, atMs: 0 };
const slow = { requestId: "a", method: "GET", path: "/", status: 200, durationMs: 5, token: null };

Deno.test("RequestLog adds up equal failures, and forgets entries after an hour", () => {
  const log = new RequestLog();
  for (const atMs of [0, 10, 120_000]) log.addFailure({ ...failure, atMs });
  log.addSlow({ ...slow, atMs: 0 });
  deepEqual(log.recent(120_000).failures, [{ ...failure, count: 3, atMs: 120_000 }]);
  deepEqual(log.recent(3_660_000), { failures: [{ ...failure, atMs: 120_000 }], slow: [] });
  equal(log.counts.serverErrors, 3);
});

Deno.test("RequestLog keeps a bounded number of the latest entries", () => {
  const log = new RequestLog();
  for (let atMs = 0; atMs <= failureCountMax; atMs++) {
    log.addFailure({ ...failure, operation: `operation${atMs}`, atMs });
    log.addSlow({ ...slow, path: "/".repeat(1_000), atMs });
  }
  const { failures, slow: kept } = log.recent(failureCountMax);
  deepEqual([failures.length, failures[0].atMs], [failureCountMax, failureCountMax]);
  deepEqual([kept.length, kept.at(-1)?.atMs], [slowRequestCountMax, failureCountMax]);
  equal(kept[0].path.length, pathLengthMax);
});

Deno.test("RequestLog takes over the entries of an HTTP worker once", () => {
  const worker = new RequestLog(), main = new RequestLog();
  for (const status of [400, 429, 429, 504]) worker.addFailure({ ...failure, status });
  worker.addSlow({ ...slow, atMs: 0 });
  main.add(worker.take());
  main.add(worker.take());
  deepEqual(main.counts, { serverErrors: 1, rejections: 2, clientErrors: 1 });
  equal(main.recent(0).slow.length, 1);
});
