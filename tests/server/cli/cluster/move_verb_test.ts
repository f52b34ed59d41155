import { deepEqual, equal, match } from "node:assert/strict";
import { withStub } from "../harness.ts";
import { shortPauses } from "../../../support/short_pauses.ts";

const moves = [{ shard: 2, from: ["n1"], to: ["n4"] }];
const move = ["move", "2", "--from", "n1", "--to", "n4"];
const before = [{ node: "n1" }];
const during = [{ node: "n1", move: "leaving" }, { node: "n4", move: "coming" }];
const after = [{ node: "n4" }];

/** Answers orders with the move, and looks with these replicas in turn. The last ones stay. */
function showing(...looks: object[][]) {
  return ({ method }: { method: string }) => {
    if (method === "POST") return Response.json({ done: true, moves });
    const replicas = looks.length > 1 ? looks.shift() : looks[0];
    return Response.json({ shards: [{ id: 2, sizeBytes: 2_048, replicas }] });
  };
}

Deno.test("move shows what moves, and waits until it has arrived", async () => {
  using _ = shortPauses();
  await withStub(showing(before, before, during, after), async (run, sent) => {
    const { exitCode, stdout } = await run(move);
    match(stdout, /2 +│ 2\.00 KiB │ n1 +│ n4 /);
    match(stdout, /\ndone: moved 1 shard\n$/);
    deepEqual([exitCode, sent[0].path, sent.length], [0, "/v1/admin/cluster/move", 5]);
    deepEqual(JSON.parse(sent[0].body), { shard: 2, from: "n1", to: "n4" });
  });
});

Deno.test("move fails if the shard stays where it was", async () => {
  using _ = shortPauses();
  await withStub(showing(before, during, before), async (run) => {
    const { exitCode, stderr } = await run(move);
    equal(exitCode, 1);
    match(stderr, /shard 2 did not reach its destination/);
  });
});

Deno.test("move does not wait for a shard that was split since", async () => {
  await withStub(() => Response.json({ moves, shards: [] }), async (run) => {
    match((await run(move)).stdout, /\ndone: moved 1 shard\n$/);
  });
});

const orders: [string[], string, object, RegExp][] = [
  [["--replicas", "3", "--no-wait"], "rebalance", { replicas: 3 }, /\nmoving 1 shard\n$/],
  [["--replicas", "1", "--yes", "--no-wait"], "rebalance", { replicas: 1 }, /\nmoving 1 shard\n$/],
  [["--dry-run"], "rebalance", { dryRun: true }, /\nwould move 1 shard\n$/],
  [["--cancel"], "cancel", { only: "moves" }, /\ncancelled\n$/],
];
for (const [args, verb, body, text] of orders) {
  Deno.test(`rebalance ${args.join(" ")} does not wait`, async () => {
    await withStub(showing(before), async (run, sent) => {
      match((await run(["rebalance", ...args])).stdout, text);
      deepEqual([sent[0].path, JSON.parse(sent[0].body)], [`/v1/admin/cluster/${verb}`, body]);
      const json = await run(["rebalance", ...args, "-o", "json"]);
      deepEqual(JSON.parse(json.stdout), { done: true, moves });
    });
  });
}

Deno.test("rebalance says that no shard has to move", async () => {
  await withStub(() => Response.json({ moves: [], shards: [] }), async (run) => {
    equal((await run(["rebalance"])).stdout, "no shards need to move\n");
  });
});

Deno.test("move and rebalance send nothing if they are used wrongly", async () => {
  const wrong = [
    ["move"],
    ["move", "2", "--from", "n1"],
    ["move", "2", "--cancel"],
    ["rebalance", "--replicas", "0"],
    ["rebalance", "--replicas", "2"],
    ["rebalance", "--replicas", "3", "--cancel"],
    ["rebalance", "--dry-run", "--cancel"],
  ];
  await withStub(() => Response.json({}), async (run, sent) => {
    for (const args of wrong) equal((await run(args)).exitCode, 2, args.join(" "));
    deepEqual(sent, []);
  });
});

Deno.test("drain --shards waits until the node has none", async () => {
  using _ = shortPauses();
  // Right after a start of threads, no move begins for 11 s.
  const shown = showing(...Array(55).fill(before), during, after);
  const answer = (request: { method: string; path: string }) =>
    request.path === "/v1/cluster" ? Response.json({ removed: "" }) : shown(request);
  await withStub(answer, async (run, sent) => {
    equal((await run(["drain", "n1", "--shards"])).stdout, "done\n");
    deepEqual(JSON.parse(sent[1].body), { name: "n1", shards: true });
    equal(sent.filter(({ path }) => path === "/v1/shards").length, 57);
  });
});

Deno.test("move warns if a shard will span fewer zones", async () => {
  const members = [["n1", "a"], ["n2", "b"], ["n4", "b"]].map(([name, zone]) => ({ name, zone }));
  const shards = [{ id: 2, replicas: [{ node: "n1", zone: "a" }, { node: "n2", zone: "b" }] }];
  await withStub(() => Response.json({ moves, shards, members }), async (run) => {
    equal((await run([...move, "--dry-run"])).stderr, "warning: shard 2 will span fewer zones\n");
    members[2].zone = "c";
    equal((await run([...move, "--dry-run"])).stderr, "");
  });
});
