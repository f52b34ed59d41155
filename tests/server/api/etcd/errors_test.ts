import { deepEqual, equal, notEqual, throws } from "node:assert/strict";
import { asRetryable, Grpc, noLeaderError, statusOf } from "../../../../server/api/etcd/errors.ts";
import { decodeMessage } from "../../../../server/api/etcd/messages.ts";
import {
  problemBody,
  type ProblemCode,
  problemKinds,
  problemOf,
} from "../../../../server/formats/errors.ts";

Deno.test("etcd: no transient problem has a status on which Go's client gives up", () => {
  for (const name of Object.keys(problemKinds) as ProblemCode[]) {
    const problem = problemBody(name, "the cause");
    // These need an operator, and only writes get them.
    if (!problem.retryable || name === "disk_full" || name === "quota_exceeded") continue;
    for (const isResumed of [false, true]) {
      const [code, text] = statusOf(asRetryable(problem, isResumed));
      equal(code, Grpc.unavailable, name);
      notEqual(text, "etcdserver: too many requests", name);
      if (isResumed) equal(text.startsWith("etcdserver:"), false, name);
    }
  }
  const { problem } = problemOf(noLeaderError());
  deepEqual(statusOf(asRetryable(problem, true)), [Grpc.unavailable, "etcdserver: no leader"]);
});

Deno.test("etcd: the gateway refuses an overlong integer before converting it", () => {
  const decode = (json: string) =>
    decodeMessage<{ limit: bigint }>("RangeRequest", new TextEncoder().encode(json), true);
  const digits = "9".repeat(1_000);
  for (const field of ["limit", "min_mod_revision", "minModRevision"]) {
    for (const number of [digits, `-${digits}`, `"${digits}"`, `"0x${digits}"`]) {
      throws(() => decode(`{"${field}":${number}}`), /too long for a 64-bit integer/);
    }
  }
  equal(decode(`{"key":"${digits}","limit":-9223372036854775808}`).limit, -(2n ** 63n));
});
