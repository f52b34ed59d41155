import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { withNode, withStub } from "../harness.ts";

Deno.test("status --compare and --node show the figures of a node", async () => {
  await withNode(async (run) => {
    match(
      (await run(["status", "--compare"])).stdout,
      /│ n7[ (!)]+│ 1 of 1 +│ \d+% main +│ [\d.]+ [MG]iB/,
    );
    const { stdout } = await run(["status", "--node", "n7"]);
    for (const row of ["uptime", "main", "memtables", "work", "lock waits/s"]) {
      match(stdout, new RegExp(`│ ${row} +│`));
    }
    equal(JSON.parse((await run(["status", "--node", "n7", "-o", "json"])).stdout).name, "n7");
    for (const name of ["n8", ""]) notEqual((await run(["status", "--node", name])).exitCode, 0);
    equal((await run(["status", "--compare", "--strict"])).exitCode, 2);
  }, { name: "n7" });
});

Deno.test("status prints the server's findings, and unknown figures as a dash", async () => {
  const finding = { code: "slow_disk", detail: "Disk syncs take 60 ms", nextStep: "Drain it" };
  const unknown = { cpu: null, memory: null, disk: null, reads: null, writes: null, locks: null };
  const nodes = [{ name: "b", role: "witness", state: "up", findings: [finding], ...unknown }];
  const others = { node: "a", threads: [], members: [], shardLeaders: [] };
  const answer = ({ path }: { path: string }) =>
    Response.json(path === "/v1/nodes" ? { windowMs: 10_000, nodes } : others);
  await withStub(answer, async (run) => {
    const line = /\nb stands out: Disk syncs take 60 ms\. Drain it\n/;
    match((await run(["status"])).stdout, line);
    const { stdout } = await run(["status", "--compare"]);
    match(stdout, line);
    match(stdout, /│ b \(!\) │ none \(witness\) (│ - +){9}│/);
    const { findings } = JSON.parse((await run(["status", "-o", "json"])).stdout);
    deepEqual(findings, [{ node: "b", ...finding }]);
  });
});
