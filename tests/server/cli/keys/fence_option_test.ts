import { deepEqual, equal, match } from "node:assert/strict";
import { connect } from "../../../../client/mod.ts";
import { patient } from "../../../client/stand_ins.ts";
import { cli, withNode } from "../harness.ts";

const stdin = '{"mutations":[{"op":"set","key":"big","value":9007199254740993}]}';
const writes = [
  ["put", "doc", "{}", "--content-type", "json", "--if-absent"],
  ["patch", "doc", '{"a":1}'],
  ["incr", "count"],
  ["del", "doc"],
  ["txn", "-"],
];

Deno.test("--fenced writes only while the lock or lease in the environment is held", () =>
  withNode(async (run, { url }) => {
    await using db = connect(url, patient);
    const runAll = async (environment: Record<string, string>, exitCode: number) => {
      for (const args of writes) {
        const done = await run([...args, "--fenced"], { environment, stdin });
        equal(done.exitCode, exitCode, done.stderr);
        if (exitCode !== 0) match(done.stderr, /is not held|has ended/);
      }
    };
    const locked = await db.lock("a", async ({ key, token }) => {
      const environment = { ANKYLO_LOCK_KEY: key, ANKYLO_LOCK_TOKEN: token };
      await runAll(environment, 0);
      match((await run(["del", "doc", "--fenced"], { environment })).stdout, /no such key/);
      equal(
        (await run(["put", "count", "5", "--if-absent", "--fenced"], { environment })).exitCode,
        1,
      );
      return environment;
    }, { lease: "1h" });
    await runAll(locked, 1);
    const lease = await db.lease("1h");
    await runAll({ ANKYLO_LEASE: lease.id }, 0);
    await lease.revoke();
    await runAll({ ANKYLO_LEASE: lease.id }, 1);
    deepEqual([await db.get("count"), await db.get("doc")], [2, undefined]);
    match((await run(["get", "big"])).stdout, /^9007199254740993/);
  }));

Deno.test("--fenced is a usage error without a lock or a lease, or with --prefix", async () => {
  for (const args of writes) equal((await cli([...args, "--fenced"], { stdin })).exitCode, 2);
  const partial = { ANKYLO_LOCK_TOKEN: "0".repeat(20), ANKYLO_LEASE: "0".repeat(24) };
  equal((await cli(["del", "a", "--fenced"], { environment: partial })).exitCode, 2);
  const environment = { ANKYLO_LEASE: "0".repeat(24) };
  equal((await cli(["del", "--prefix", "a", "--yes", "--fenced"], { environment })).exitCode, 2);
});
