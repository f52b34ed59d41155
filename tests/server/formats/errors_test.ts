/**
 * @module
 */
import { deepEqual, equal, match } from "node:assert/strict";
import { ShardError } from "../../../server/node/mod.ts";
import { problemKinds, problemOf, RequestError } from "../../../server/formats/errors.ts";

// The contract with clients: a changed line here breaks them.
const statuses: Record<string, number> = {
  key_not_found: 404,
  version_vacuumed: 410,
  version_abandoned: 410,
  precondition_failed: 412,
  check_failed: 409,
  invalid_request: 400,
  key_too_large: 400,
  value_too_large: 413,
  unauthorized: 401,
  forbidden: 403,
  no_leader: 503,
  overloaded: 429,
  contended: 503,
  standby: 503,
  disk_full: 507,
  outcome_unknown: 504,
  deadline_exceeded: 504,
  idempotency_mismatch: 422,
  cursor_expired: 410,
  not_found: 404,
  method_not_allowed: 405,
  not_acceptable: 406,
  unsupported_media_type: 415,
};

Deno.test("every promised code has its status", () => {
  for (const [code, status] of Object.entries(statuses)) {
    equal(problemKinds[code as keyof typeof problemKinds].status, status, code);
  }
});

Deno.test("problemOf() keeps the text of a route's error and hides that of an unknown one", () => {
  const refusal = problemOf(new RequestError("invalid_request", "Cannot", { limit: 3 }));
  deepEqual([refusal.isOurs, refusal.problem.limit, refusal.problem.detail], [false, 3, "Cannot"]);
  const vacuumed = problemOf(
    new ShardError("version_vacuumed", "Cannot", { oldestVersion: 1_790_000_000_000_001 }),
  );
  deepEqual(
    [vacuumed.problem.oldest, vacuumed.problem.oldestTime],
    ["00065bfeda25e0010000", "2026-09-21T14:13:20.000001Z"],
  );
  const bare = problemOf(new ShardError("version_vacuumed", "Cannot"));
  equal("oldest" in bare.problem, false);
  const unknown = problemOf("thrown text");
  deepEqual([unknown.isOurs, unknown.problem.code], [true, "internal_error"]);
});

Deno.test("problemOf() names versions by their times", () => {
  const text = "Cannot read at version 5: the oldest retained is 1790000000000001";
  const { problem } = problemOf(new ShardError("version_vacuumed", text));
  equal(
    problem.detail.split(";")[0],
    "Cannot read at version 5: the oldest retained is 2026-09-21T14:13:20.000001Z",
  );
});

Deno.test("problemOf() advises an Idempotency-Key for an unknown outcome", () => {
  for (const Failure of [ShardError, RequestError]) {
    const { problem } = problemOf(new Failure("outcome_unknown", "Cannot tell: it was lost"));
    match(problem.detail, /^Cannot tell: it was lost; it may or may not have happened; .*Idempot/);
  }
});
