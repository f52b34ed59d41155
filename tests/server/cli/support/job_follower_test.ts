import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { ServerCalls } from "../../../../server/cli/support/server_calls.ts";
import { CliError } from "../../../../server/cli/support/cli_error.ts";
import { runJob } from "../../../../server/cli/support/job_follower.ts";
import { fakeIo } from "../harness.ts";

/** A client that answers in turn. */
function answering(
  answers: (Record<string, unknown> | Error)[],
  paths: string[] = [],
): ServerCalls {
  return {
    retryOverload: () => {},
    json: (path: string) => {
      paths.push(path);
      const answer = answers.shift() ?? {};
      return answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer);
    },
  } as unknown as ServerCalls;
}

Deno.test("runJob() looks until the work is done, and draws how far it is", async () => {
  const paths: string[] = [];
  const { io, outcome } = fakeIo({ isTerminal: true });
  const client = answering([
    { id: "9", state: "running" },
    { id: "9", state: "running", progress: { doneBytes: 50, totalBytes: 100 } },
    { id: "9", state: "done", result: { n: 1 } },
  ], paths);
  deepEqual(await runJob(io, client, { path: "/v1/admin/check", name: "check" }), { n: 1 });
  deepEqual(paths, ["/v1/admin/check", "/v1/admin/jobs/9", "/v1/admin/jobs/9"]);
  equal(outcome(0).stderr.includes("50/100 bytes"), true);
});

Deno.test("runJob() fails with the work's own reason", async () => {
  const { io } = fakeIo();
  const client = answering([{ id: "9", state: "failed", reason: "no room" }]);
  await rejects(
    runJob(io, client, { path: "/v1/admin/check", name: "vacuum" }),
    (error) =>
      error instanceof CliError && error.code === "vacuum_failed" &&
      /no room/.test(error.message),
  );
});

Deno.test("runJob() keeps polling through temporary errors, for a bounded time", async () => {
  let nowMs = 0;
  const clock = {
    monotonicMs: () => nowMs,
    sleep: (delayMs: number) => Promise.resolve(void (nowMs += delayMs)),
  };
  const follow = (statuses: readonly number[]) => {
    nowMs = 0;
    const client = answering([
      { id: "9", state: "running" },
      ...statuses.map((status) => new CliError(`http_${status}`, "No", { cause: { status } })),
      { id: "9", state: "done", result: { n: 1 } },
    ]);
    return runJob(fakeIo().io, client, { path: "/v1/admin/check", name: "verify", clock });
  };
  deepEqual(await follow([503, 502, 504]), { n: 1 });
  await rejects(follow([404]), { code: "http_404" });
  await rejects(follow(Array(100).fill(503)), {
    code: "http_503",
    message: /may still be running/,
  });
  ok(nowMs >= 60_000 && nowMs < 66_000);
});
