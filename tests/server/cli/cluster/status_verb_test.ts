import { deepEqual, equal, match } from "node:assert/strict";
import { cli, withNode, withStub } from "../harness.ts";

Deno.test("status shows a line for each node, and with --all the figures of the one that is asked", async () => {
  await withNode(async (run) => {
    await run(["put", "a", "1"]);
    const { stdout } = await run(["status"]);
    match(
      stdout,
      /\n│ n7 +│ voter +│ data, meta │ \d+\.\d+\.\d+ +│ \d\d +│ [^│]+│ [\d.]+ (?:Ki)?B +│ 0 +│ http:/,
    );
    equal(stdout.match(/^[┌│├└]/gm)?.length, 5);
    match(
      stdout,
      /┘\nthread main: \d+ % busy, delay \d+ ms, [\d.,]+ s of CPU, requests [1-9]\d*\n/,
    );
    match((await run(["status", "--all"])).stdout, /node +│ n7/);
    const { node, nodes } = JSON.parse((await run(["status", "-o", "json"])).stdout);
    deepEqual([node, nodes[0].name, nodes[0].leads], ["n7", "n7", ["data", "meta"]]);
  }, { name: "n7" });
});

Deno.test("status shows what the cluster knows of a node that does not answer", async () => {
  const member = {
    name: "node1",
    state: "voter",
    alive: true,
    draining: false,
    lagEntries: 3,
    url: "http://127.0.0.1:1",
  };
  const members = [member, { ...member, name: "node2", alive: false, lagEntries: null }];
  const cluster = { shardLeaders: [null], metaLeader: null, members };
  const status = { node: "node3", version: "1.2.3", uptimeMs: 1, threads: [] };
  const answer = ({ path }: { path: string }) =>
    Response.json(path === "/v1/status" ? status : cluster);
  await withStub(answer, async (run) => {
    const { stdout } = await run(["status"]);
    match(stdout, /│ node1 │ voter +│ +│ +│ +│ +│ +│ 3 +│/);
    match(stdout, /│ node2 │ voter, unreachable │ +│ +│ +│ +│ +│/);
  });
});

Deno.test("status names the threads, and the advice", async () => {
  const load = { busyRatio: 0.93, delayMs: 4, cpuSeconds: 1.25, requestCount: 7, restartCount: 2 };
  const status = {
    node: "a",
    threads: [{ name: "front1", ...load }],
    advice: "go",
  };
  await withStub(() => Response.json({ ...status, members: [], shardLeaders: [] }), async (run) => {
    match(
      (await run(["status"])).stdout,
      /\nthread front1: 93 % busy, delay 4 ms, 1.3 s of CPU, requests 7, restarts 2\na: go\n$/,
    );
  });
});

Deno.test("status counts the leaders and the data of all threads of a node", async () => {
  const first = { name: "a", state: "voter", alive: true, lagEntries: 0, url: "" };
  const members = [{ ...first, threads: [first, { ...first, name: "a.2" }] }];
  const threads = [{ name: "main", sizeBytes: 100 }, { name: "a.2", sizeBytes: 20 }, { name: "f" }];
  const statistics = { tree: { levels: [], memtableBytes: 100 } };
  const answer = { node: "a", statistics, threads, members, shardLeaders: ["a", "a.2", "b.2"] };
  await withStub(() => Response.json(answer), async (run) => {
    const { nodes: [{ leads, sizeBytes }] } = JSON.parse(
      (await run(["status", "-o", "json"])).stdout,
    );
    deepEqual([leads, sizeBytes], [["2 of 3 shards"], 120]);
  });
});

Deno.test("status says which layout the leaders have, and why", async () => {
  const leaders = { layout: "spread", cause: "upgrade", reason: "b runs an older version" };
  const answer = { node: "a", threads: [], members: [], shardLeaders: [], leaders };
  await withStub(() => Response.json(answer), async (run) => {
    match((await run(["status"])).stdout, /\nleaders are spread: b runs an older version\n/);
    deepEqual(JSON.parse((await run(["status", "-o", "json"])).stdout).leaders, leaders);
  });
});

Deno.test("status takes the token from flag or environment", async () => {
  await withNode(async (run) => {
    match((await run(["status"])).stderr, /^ankylo: unauthorized: /);
    equal((await run(["status", "--token", "t"])).exitCode, 0);
    equal((await run(["status"], { environment: { ANKYLO_TOKEN: "t" } })).exitCode, 0);
  }, { accessToken: "t" });
});

Deno.test("status tries the next URL where none listens at the first", async () => {
  await withNode(async (_run, server) => {
    const url = `http://127.0.0.1:1,${server.url}`;
    equal((await cli(["status", "--url", url])).exitCode, 0);
    equal((await cli(["status"], { environment: { ANKYLO_URL: url } })).exitCode, 0);
    const none = await cli(["status", "--url", "http://127.0.0.1:1"]);
    equal(none.exitCode, 1);
    match(none.stderr, /^ankylo: unreachable: [^\n]+\n$/);
    equal((await cli(["status", "--url", "localhost:x"])).exitCode, 2);
  });
});

Deno.test("status names what needs somebody, and a standby, or does without", async () => {
  const problems = [{ code: "disk_full", severity: "critical", detail: "The disk of a is full" }];
  const answer = { node: "a", threads: [], members: [], shardLeaders: [] };
  let overview = () => Response.json({ problems, standby: { from: "s3://b" } });
  await withStub(
    ({ path }) => path === "/v1/overview" ? overview() : Response.json(answer),
    async (run) => {
      match(
        (await run(["status"])).stdout,
        /┘\ncritical: The disk of a is full\nthe cluster is a read-only standby of s3:\/\/b\n$/,
      );
      deepEqual(JSON.parse((await run(["status", "-o", "json"])).stdout).problems, problems);
      overview = () => Response.json({ code: "removed" }, { status: 503 });
      match((await run(["status"])).stdout, /┘\n$/);
      equal(JSON.parse((await run(["status", "-o", "json"])).stdout).problems, null);
    },
  );
});

Deno.test("status --strict fails on a warning and on an unknown state, after its usual output", async () => {
  const member = { name: "a", state: "voter", alive: true, url: "", lagEntries: 0 };
  const known = { node: "a", threads: [], members: [member], shardLeaders: [] };
  const warning = { severity: "warning", detail: "It is late" };
  const cases = [
    [{ problems: [], nodes: [{ name: "a", reported: true }] }, /^$/],
    [{ problems: [warning] }, /^ankylo: unhealthy: .*1 problem\n/],
    [{ problems: [], nodes: [{ name: "b", reported: false }] }, /health_unknown: .*b did not/],
    [{ problems: [], removed: "a was removed" }, /health_unknown: .*a was removed/],
    [{}, /health_unknown/],
    [
      { problems: [], verdict: { state: "unknown", detail: "No data" } },
      /health_unknown: .*No data/,
    ],
  ] as const;
  for (const [place, [overview, error]] of cases.entries()) {
    await withStub(() => Response.json({ ...known, ...overview }), async (run) => {
      for (const format of [[], ["-o", "json"]]) {
        const plain = await run(["status", ...format]);
        const strict = await run(["status", "--strict", ...format]);
        deepEqual([plain.exitCode, strict.exitCode], [0, place === 0 ? 0 : 1]);
        equal(strict.stdout, plain.stdout);
        match(strict.stderr, error);
      }
    });
  }
});
