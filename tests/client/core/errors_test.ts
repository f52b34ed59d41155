import { equal, ok, rejects } from "node:assert/strict";
import { AnkyloError, connect } from "../../../client/mod.ts";
import { noResponse } from "../silent_nodes.ts";
import { steppedTime } from "../stand_ins.ts";

const problems: [status: number, code: string, retryable: boolean, want: string, isRead?: true][] =
  [
    [400, "invalid_request", false, "invalid"],
    [401, "unauthorized", false, "denied"],
    [403, "forbidden", false, "denied"],
    [409, "check_failed", false, "conflict"],
    [409, "not_unique", false, "not_unique"],
    [410, "version_vacuumed", false, "gone"],
    [412, "precondition_failed", false, "conflict"],
    [413, "value_too_large", false, "invalid"],
    [429, "overloaded", true, "unavailable"],
    [503, "no_leader", true, "unavailable"],
    [507, "disk_full", true, "unavailable"],
    [507, "quota_exceeded", false, "quota_exceeded"],
    [504, "outcome_unknown", false, "unknown"],
    [500, "internal_error", false, "unknown"],
    [500, "internal_error", false, "failed", true],
    [502, "", false, "unavailable", true],
  ];
for (const [status, code, retryable, want, isRead] of problems) {
  const what = `${status} ${code}${isRead ? " of a read" : ""}`;
  Deno.test(`${what} is ${want}, for a whole request and for one call of a batch`, async () => {
    using _ = steppedTime();
    const problem = { status, code, retryable, detail: "Cannot do it" };
    const answers = [
      () => Response.json(problem, { status }),
      () => Response.json({ results: [problem] }),
    ];
    for (const answer of answers) {
      const fetch = () => Promise.resolve(answer());
      await using db = connect("http://test", { fetch, timeout: "6ms" });
      const error = await (isRead ? db.get("a") : db.set("a", 1)).catch((error) => error);
      ok(error instanceof AnkyloError);
      equal(error.code, want, error.message);
      equal(error.retryable, want === "unavailable");
      equal(error.problem?.code, code);
    }
  });
}

Deno.test("the error of a request without a response names the timeout", async () => {
  await using db = connect("http://a", {
    timeout: "50ms",
    fetch: (_, init) => noResponse(init as RequestInit),
  });
  await rejects(db.count({}), {
    code: "unavailable",
    message: /http:\/\/a: the request timed out/,
  });
});
