/**
 * Compares every read that accepts stale data, on a follower that has lost its leader, with the linearizable result
 * from before.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../support/free_ports.ts";
import { launchServer, ServerProcess } from "../../support/server_process.ts";
import { isLongRun } from "../../support/share.ts";
import { canonical } from "./canonical.ts";
import { declarationsOf, inputsOf } from "./declarations.ts";
import { decodedBody } from "./decoding.ts";
import { type Fields, requestOf, type Step, stepText } from "./step.ts";

const read = (operation: string, path: string, query: Fields = {}, more = {}): Step => (
  { id: 0, operation, method: "GET", path, query, ...more }
);
const json = { "Content-Type": "application/json" };
const keys = Array.from({ length: 12 }, (_, at) => `item/${at}`);
const reads: readonly Step[] = [
  read("getKey", "/v1/kv/item/1"),
  read("getKey", "/v1/kv/missing"),
  ...[
    {},
    { prefix: "{one}/" },
    { limit: 3, reverse: true },
    { count_only: true },
    { prefix: "", delimiter: "/" },
    { where: "n>3", order: "-n" },
    { group: "kind", sum: "n" },
  ].map((query) => read("listKeys", "/v1/kv", { prefix: "item/", ...query })),
  read("listKeys", "/v1/kv", { prefix: "item/" }, { headers: { Accept: "application/x-ndjson" } }),
  read(
    "runBatch",
    "/v1/batch",
    {},
    {
      method: "POST",
      headers: json,
      body: { operations: keys.map((key) => ({ op: "get", key })) },
    },
  ),
  read("getHistory", "/v1/history/item/1"),
  read("listConflicts", "/v1/conflicts"),
  read("getQueue", "/v1/queue/mail"),
  read("getQueuedJob", "/v1/queues/mail/jobs/first"),
  read("listQueues", "/v1/queues"),
  read("listLeases", "/v1/leases"),
];
const levels = [{ consistency: "eventual" }, { consistency: "bounded", max_staleness: "1h" }];
const hidden = [/\.headers\.(?!content-type)/];

async function send(url: string, step: Step, level: Fields = {}) {
  const headers = { ...step.headers, "Ankylo-Timeout": "consistency" in level ? "5s" : "1m" };
  const { target, ...request } = requestOf(
    { ...step, headers, query: { ...step.query, ...level } },
    { namespace: "", replies: new Map() },
  );
  const response = await fetch(url + target, request);
  const body = decodedBody(await response.bytes(), response.headers.get("content-type") ?? "");
  const reply = { status: response.status, headers: Object.fromEntries(response.headers), body };
  return canonical({ step, reply }, hidden) as Fields;
}

async function fill(url: string) {
  const operations = [
    ...[...keys, "{one}/a"].map((key, n) => ({ op: "set", key, value: { n, kind: n % 3 } })),
    { op: "enqueue", queue: "mail", value: 1, jobId: "first" },
  ];
  for (
    const [path, body] of [["/v1/batch", { operations }], ["/v1/leases", { ttl: "10m" }]] as const
  ) {
    const reply = await send(url, read("", path, {}, { method: "POST", headers: json, body }));
    ok(!/"status":[45]/.test(JSON.stringify(reply)), JSON.stringify(reply));
  }
}

for (const layout of ["--shards 1", "--shards 4"]) {
  Deno.test(`stale reads need no leader with ${layout}`, { ignore: !isLongRun }, async () => {
    await using stack = new AsyncDisposableStack();
    const folder = Deno.makeTempDirSync({ prefix: "ankylo_leaderless_" });
    stack.defer(() => Deno.removeSync(folder, { recursive: true }));
    const peers = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const nodes = await Promise.all(peers.map(async (peer, at) => {
      const process = launchServer({
        dataDirectory: `${folder}/${at}`,
        arguments: [
          ...["--name", `node${at}`, "--peer-listen", peer, "--bootstrap-wait", "0s"],
          ...["--cluster", peers.map((one, at) => `node${at}=${one}`).join(), ...layout.split(" ")],
        ],
        denoFlags: ["-A"],
      });
      const kill = async () => {
        process.signal("SIGKILL");
        await process.ended;
      };
      stack.defer(kill);
      return { kill, url: (await ServerProcess.whenReady(process)).url };
    }));
    await fill(nodes[0].url);
    if (!(await fetch(`${nodes[0].url}/leader`, { method: "HEAD" })).ok) nodes.reverse();
    const [leader, { url }] = nodes;

    const declared = declarationsOf(await (await fetch(`${url}/openapi.json`)).text())
      .filter((route) => inputsOf(route).includes(`${route.operation} consistency`));
    const operations = (list: readonly { operation: string }[]) =>
      new Set(list.map(({ operation }) => operation));
    deepEqual(operations(reads), operations(declared));

    // The earlier reads tell the follower how fresh its data is.
    const expected = await Promise.all(reads.map((step) => send(url, step)));
    deepEqual(expected.flatMap(({ status }, at) => status === 200 ? [] : reads[at].path), [
      "/v1/kv/missing",
    ]);
    await leader.kill();
    while ((await fetch(`${url}/readyz`, { method: "HEAD" })).ok) await sleep(100);
    const differences: string[] = [];
    for (const level of levels) {
      const actual = await Promise.all(reads.map((step) => send(url, step, level)));
      for (const [at, step] of reads.entries()) {
        const [before, after] = [expected[at], actual[at]].map((one) => JSON.stringify(one));
        if (after !== before) {
          differences.push(`${level.consistency} ${stepText(step)}\n${after}\n${before}`);
        }
      }
    }
    ok(differences.length === 0, differences.join("\n"));
  });
}
