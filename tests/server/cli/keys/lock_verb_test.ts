import { deepEqual, equal, match } from "node:assert/strict";
import { memory } from "../../../../client/memory.ts";
import { type Client, connect } from "../../../../client/mod.ts";
import { runCli } from "../../../../server/cli/run.ts";
import { withOlderLock } from "../../../client/older_lock.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import { cli, type CliOutcome, fakeIo, withNode } from "../harness.ts";

/** Runs a test with the verbs and a client of the same node. */
function withLocks(
  test: (run: (...args: string[]) => Promise<CliOutcome>, db: Client, url: string) => Promise<void>,
): Promise<void> {
  return withNode(async (_run, { url }) => {
    await using db = connect(url, { timeout: "2m" });
    await test((...args) => cli(args, { environment: { ANKYLO_URL: url } }), db, url);
  });
}

Deno.test("ankylo lock runs a command with its token, ends with its exit code, and frees the lock", () =>
  withLocks(async (run, db) => {
    const script = '[ -n "$ANKYLO_LOCK_TOKEN" ] && exit 3';
    for (const verb of ["lock", "elect"]) {
      const { exitCode, stdout, stderr } = await run(verb, "nightly", "--", "sh", "-c", script);
      deepEqual([exitCode, stdout, stderr], [3, "", ""], verb);
      equal(await db.get("lock/nightly"), undefined);
    }
    equal((await run("lock", "nightly", "--", "true")).exitCode, 0);
    equal((await run("lock", "nightly")).exitCode, 2);
    match(
      (await run("lock", "nightly", "--", "no-such-program")).stderr,
      /^ankylo: file_not_found/,
    );
  }));

Deno.test("ankylo lock does not run a command while another one holds the lock", () =>
  withLocks(async (run, db) => {
    await db.lock("nightly", async () => {
      const { exitCode, stderr } = await run("lock", "nightly", "--wait", "0s", "--", "false");
      deepEqual(
        [exitCode, stderr],
        [1, "ankylo: locked: Cannot run false: another client holds the lock nightly\n"],
      );
    });
  }));

Deno.test("ankylo lock ends its command when the lock is lost", () =>
  withLocks(async (run, db) => {
    const running = run("lock", "nightly", "--lease", "3s", "--", "sleep", "600");
    for await (const { type } of db.watch({ prefix: "lock/" }, { from: "0".repeat(20) })) {
      if (type === "set") break;
    }
    // After a late answer the verb takes the lock once more, before it runs the command.
    let hasEnded = false;
    const ending = running.finally(() => hasEnded = true);
    while (!hasEnded) {
      await db.delete("lock/nightly");
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    const { exitCode, stderr } = await ending;
    equal(exitCode, 1);
    match(stderr, /^ankylo: lock_lost: Terminated sleep: the lock nightly was lost/);
  }));

Deno.test("ankylo elect tells when it leads and when not", () =>
  withLocks(async (_run, db, url) => {
    const { io, outcome } = fakeIo({ environment: { ANKYLO_URL: url } });
    let lineCount = 0;
    const write = async (line: string | Uint8Array) => {
      await io.write(line);
      if (String(line).startsWith("leading")) await db.delete("lock/boss");
      // The fourth line is the second time that it leads.
      if (++lineCount === 4) throw new Deno.errors.BrokenPipe("enough");
    };
    await runCli(["elect", "boss", "--lease", "300ms"], { ...io, write });
    match(
      outcome(0).stdout,
      /^not leading\nleading (\w{20})\nnot leading\nleading (?!\1)\w{20}\n$/,
    );
  }));

Deno.test("ankylo elect reports a loss before it tries to release the lock", async () => {
  const store = memory();
  let isLeading = false;
  let releaseCount = 0;
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    async (asked) => {
      const body = await asked.text();
      if (body.includes('"delete"') && isLeading) releaseCount++;
      else if (isLeading) {
        return Response.json({ code: "no_leader", retryable: true }, { status: 503 });
      }
      const { method, headers } = asked;
      return await store(asked.url, { method, headers, body: body || undefined });
    },
  );
  const { io } = fakeIo({ environment: { ANKYLO_URL: `http://127.0.0.1:${server.addr.port}` } });
  let releaseCountAtLoss: number | undefined;
  const write = (line: string | Uint8Array) => {
    if (!isLeading) {
      isLeading = String(line).startsWith("leading");
      return Promise.resolve();
    }
    releaseCountAtLoss = releaseCount;
    return Promise.reject(new Deno.errors.BrokenPipe("enough"));
  };
  await runCli(["elect", "boss", "--lease", "300ms"], { ...io, write });
  deepEqual([releaseCountAtLoss, releaseCount > 0], [0, true]);
});

Deno.test("ankylo locks shows the waiters in the order in which they are served", () =>
  withLocks(async (run, db) => {
    const served: string[] = [];
    const calls: Promise<unknown>[] = [];
    const listed = async () => JSON.parse((await run("locks", "-o", "json")).stdout).locks;
    await withOlderLock(db, "job", async () => {
      for (const holder of ["zoe", "ada", "kay"]) {
        calls.push(db.lock("job", () => served.push(holder), { holder }));
        await untilPasses(async () => equal((await listed())[0].waiters.at(-1), holder));
      }
      match((await run("locks")).stdout, / job .*\(unnamed\).* zoe, ada, kay /);
      equal((await listed()).length, 1);
    });
    await Promise.all(calls);
    deepEqual([served, await listed()], [["zoe", "ada", "kay"], []]);
  }));
