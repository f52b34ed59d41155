import { deepEqual, equal, match } from "node:assert/strict";
import { isLongRun } from "../../../support/share.ts";
import { withNode, withStub } from "../harness.ts";

Deno.test("queue purge deletes nothing without a confirmation, and follows pages", () =>
  withStub(
    ({ method, path }) =>
      Response.json(
        method === "GET"
          ? { ready: 2, delayed: 1, dead: 7 }
          : { purged: 2, more: !path.includes("before"), before: "5" },
      ),
    async (run, sent) => {
      const refused = await run(["queue", "purge", "mail", "--state", "waiting"]);
      equal(refused.exitCode, 2);
      match(refused.stderr, /waiting jobs.*--yes/);
      equal((await run(["queue", "purge", "mail"], { isTerminal: true })).exitCode, 1);
      deepEqual(sent.map(({ method }) => method), ["GET"]);
      const accepted = await run(["queue", "purge", "mail"], { isTerminal: true, answer: true });
      equal(accepted.stdout, "purged: 4\n");
    },
  ));

Deno.test(
  "the queue commands follow a job by its ID",
  { ignore: !isLongRun },
  () =>
    withNode(async (run) => {
      const [queue, jobId] = ["shöp/jobs", "order/7 ü"];
      const json = async (verb: string, ...args: string[]) => {
        const { stdout, stderr } = await run(["queue", verb, queue, ...args, "-o", "json"]);
        equal(stderr, "");
        return JSON.parse(stdout);
      };
      const add = () => run(["queue", "add", queue, "pay", "--job-id", jobId, "--attempts", "1"]);
      equal((await add()).stdout, `${jobId}\n`);
      const again = await add();
      deepEqual([again.exitCode, again.stdout], [0, `${jobId}\n`]);
      match(again.stderr, /not added/);

      const taken = await json("take", "--lease", "1h");
      equal(taken.jobId, jobId);
      match((await run(["queue", "inspect", queue, jobId])).stdout, /running[^]*pay/);
      deepEqual(await json("purge", "--yes"), { purged: 0 });
      await json("release", taken.id, "--interrupted");
      const listed = await json("list", "--limit", "1");
      deepEqual(listed.items.map(({ jobId }: { jobId: string }) => jobId), [jobId]);

      await json("release", (await json("take", "--lease", "1h")).id, "--reason", "declined");
      const { stdout } = await run(["queue", "list", `${queue}/dead`]);
      match(stdout, /pay.*"declined".*order\/7 ü/);
      const dead = await run(["queue", "list", `${queue}/dead`, "-o", "json"]);
      deepEqual(
        [JSON.parse(dead.stdout).items[0].tries, (await json("inspect", jobId)).tries],
        [1, 1],
      );
      await add();
      match(
        (await run(["queue", "redrive", queue])).stderr,
        /1 job stays dead: .*order\/7 ü.* in use/,
      );
      await json("cancel", jobId);
      deepEqual(await json("purge", "--yes"), { purged: 1 });

      const generated = (await run(["queue", "add", queue, "mail"])).stdout.trim();
      await json("take", "--lease", "1h");
      equal((await json("list")).items[0].jobId, generated);
      equal((await json("cancel", generated)).state, "running");
      match((await run(["queue", "inspect", queue, generated])).stderr, /not_found/);
    }),
);

Deno.test("queue adopt follows pages", () =>
  withStub(
    ({ path }) => Response.json({ adopted: 2, more: !path.includes("after"), after: "5" }),
    async (run, sent) => {
      equal((await run(["queue", "adopt", "mail", "--from", "east"])).stdout, "adopted: 4\n");
      const path = "/v1/queues/mail/adopt?from=east";
      deepEqual(sent.map(({ path }) => path), [path, `${path}&after=5`]);
    },
  ));

Deno.test(
  "queue add replaces a job, and queue cancel spares a running one",
  { ignore: !isLongRun },
  () =>
    withNode(async (run) => {
      const add = ["queue", "add", "q", "pay", "--replace", "--job-id", "a"];
      const cancel = ["queue", "cancel", "q", "a", "--state", "waiting"];
      equal((await run(add.slice(0, -2))).exitCode, 2);
      equal((await run(add)).stderr, "");
      match((await run(add)).stderr, /replaced/);
      const [id] = (await run(["queue", "take", "q", "--lease", "1h"])).stdout.split("\n");
      match((await run(add)).stderr, /once more/);
      equal((await run(cancel)).exitCode, 1);
      await run(["queue", "ack", "q", id]);
      match((await run(cancel)).stdout, /ready/);
    }),
);
