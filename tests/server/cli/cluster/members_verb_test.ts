import { deepEqual, equal, match, ok } from "node:assert/strict";
import { cli, withNode, withStub } from "../harness.ts";
import { shortPauses } from "../../../support/short_pauses.ts";

const member = {
  name: "node1",
  nodeId: 1,
  role: "data",
  state: "voter",
  zone: "east",
  alive: true,
  draining: false,
  lagEntries: 0,
  peerAddress: "127.0.0.1:4513",
  url: "http://127.0.0.1:4512",
};
const cluster = {
  shardLeaders: ["node1"],
  metaLeader: "node1",
  members: [
    member,
    { ...member, name: "node2", alive: false, draining: true, lagEntries: null, zone: "" },
  ],
};

Deno.test("members shows who leads, who is away and who drains", async () => {
  await withStub(() => Response.json(cluster), async (run, sent) => {
    const { stdout } = await run(["members"]);
    match(stdout, /node1 │ 1 +│ data │ voter +│ data, meta │ yes +│ 0 +│ east/);
    match(stdout, /node2 │ 1 +│ data │ voter, draining │ +│ no +│ +│ /);
    deepEqual(JSON.parse((await run(["members", "--output", "json"])).stdout), cluster);
    deepEqual(sent.map(({ path }) => path), ["/v1/cluster", "/v1/cluster"]);
  });
});

Deno.test("members shows how many of several shards each member leads", async () => {
  const shardLeaders = ["node1", "node2", "node1", null];
  await withStub(() => Response.json({ ...cluster, shardLeaders }), async (run) => {
    const { stdout } = await run(["members"]);
    match(stdout, /node1 .*│ 2 of 4 shards, meta │/);
    match(stdout, /node2 .*│ 1 of 4 shards +│/);
  });
});

Deno.test("members and status show how many placed shards each member holds", async () => {
  const members = [
    { ...member, shardCount: 3, comingCount: 0 },
    { ...member, name: "node2", alive: false, shardCount: 0, comingCount: 2 },
  ];
  for (const replicas of [3, null]) {
    const answer = { ...cluster, members, replicas, node: "node1", threads: [] };
    await withStub(() => Response.json(answer), async (run) => {
      for (const verb of ["members", "status"]) {
        const { stdout } = await run([verb]);
        equal(
          /│ shards +│[^]*node1 .*│ 3 +│[^]*node2 .*│ 0, 2 incoming │/.test(stdout),
          replicas !== null,
          stdout,
        );
      }
    });
  }
});

Deno.test("members says that the node that answers was removed", async () => {
  const removed = "node 3 was removed from the cluster";
  await withStub(() => Response.json({ ...cluster, removed }), async (run) => {
    match(
      (await run(["members"])).stdout,
      /\nnode 3 was removed from the cluster: connect to another node\n$/,
    );
  });
});

Deno.test("events shows what happened, by the names of the groups", async () => {
  const event = { sequence: 7, time: "T", kind: "election", node: "node1", reason: "leader lost" };
  const events = [
    { ...event, groupName: "shard 2", term: 3 },
    { ...event, kind: "drain", groupName: "", term: 0 },
  ];
  await withStub(() => Response.json({ events }), async (run, sent) => {
    const { stdout } = await run(["events", "--limit", "2"]);
    match(stdout, /T +│ election │ node1 │ shard 2 +│ 3 +│ leader lost/);
    match(stdout, /T +│ drain +│ node1 │ +│ +│ leader lost/);
    equal(sent[0].path, "/v1/events?limit=2");
    deepEqual(JSON.parse((await run(["events", "-o", "json"])).stdout), { events });
  });
});

Deno.test("events --follow goes on behind the last one, until the server refuses", async () => {
  using _ = shortPauses();
  let count = 0;
  const answer = () => {
    count++;
    if (count === 3) return Response.json({ code: "stopping", detail: "bye" }, { status: 503 });
    const event = { sequence: count, time: "T", kind: "join", node: "n", groupName: "", term: 0 };
    return Response.json({ events: [{ ...event, reason: `event ${count}` }] });
  };
  await withStub(answer, async (run, sent) => {
    const { exitCode, stdout, stderr } = await run(["events", "--follow"]);
    equal(stdout, "T  join  n  event 1\nT  join  n  event 2\n");
    deepEqual([exitCode, stderr], [1, "ankylo: stopping: bye\n"]);
    deepEqual(sent.slice(1).map(({ path }) => path), [
      "/v1/events?limit=1000&after=1",
      "/v1/events?limit=1000&after=2",
    ]);
  });
});

Deno.test("a lone node is a cluster of one, which leads itself", async () => {
  await withNode(async (run) => {
    const members = async () => JSON.parse((await run(["members", "-o", "json"])).stdout);
    let shown = await members();
    // A new node writes itself among the members once it leads.
    while (shown.members.length === 0) shown = await members();
    deepEqual([shown.dataLeader, shown.metaLeader], ["n7", "n7"]);
    equal(shown.members.length, 1);
    equal(shown.members[0].state, "voter");
    const removed = await run(["remove", "n7"]);
    deepEqual([removed.exitCode, removed.stdout], [1, ""]);
    match((await run(["remove", "n7", "--dry-run"])).stderr, /refused: .*last voter/);
    match((await run(["remove", "n8", "--dry-run"])).stderr, /not_found: .*n8 is not a member/);
    match((await run(["drain", "n7", "--dry-run"])).stderr, /^warning: .*losing node n7/);
    match(
      (await run(["status"])).stdout,
      /^losing node n7 would stop the meta group and shard 1$/m,
    );
  }, { name: "n7" });
});

/** Answers an order, and no question about the cluster. */
const ordered = (answer: object) => ({ method }: { method: string }) =>
  method === "POST" ? Response.json(answer) : Response.json({}, { status: 500 });

const verbs: [string[], string, object][] = [
  [["add", "n4=h:1", "--role", "learner", "--zone", "z"], "add", {
    name: "n4",
    peerAddress: "h:1",
    role: "learner",
    zone: "z",
  }],
  [["add", "n4=h:1"], "add", { name: "n4", peerAddress: "h:1", role: "data" }],
  [["remove", "n4"], "remove", { name: "n4", force: false }],
  [["remove", "n4", "--force"], "remove", { name: "n4", force: true }],
  [["promote-learner", "n4"], "promote", { name: "n4" }],
  [["transfer"], "transfer", {}],
  [["transfer", "--to", "n2"], "transfer", { to: "n2" }],
  [["force-election", "--to", "n2"], "failover", { to: "n2" }],
  [["drain", "n1"], "drain", { name: "n1" }],
  [["drain", "n1", "--undo"], "undrain", { name: "n1" }],
  [["cluster-settings", "--auto-replace-after", "5m"], "settings", { autoReplaceAfter: "5m" }],
  [["cluster-settings", "--split-size", "2KiB"], "settings", { splitSizeBytes: 2_048 }],
  [["cluster-settings", "--leader-layout", "spread"], "settings", { leaderLayout: "spread" }],
  [["cluster-settings", "--split-size", "0", "--split-writes", "0"], "settings", {
    splitSizeBytes: 0,
    splitWritesPerSecond: 0,
  }],
];
for (const [args, verb, body] of verbs) {
  Deno.test(`ankylo ${args.join(" ")} asks for ${verb}`, async () => {
    await withStub(ordered({ done: true, nodeId: null }), async (run, sent) => {
      const { exitCode, stdout } = await run(args);
      deepEqual([exitCode, stdout], [0, "done\n"]);
      const [{ method, path, headers, body: text }] = sent.slice(
        /^(drain|remove)/.test(verb) ? 1 : 0,
      );
      deepEqual([method, path], ["POST", `/v1/admin/cluster/${verb}`]);
      // Nobody sits for longer than the default where nobody leads.
      equal(headers.get("ankylo-timeout"), null);
      deepEqual(JSON.parse(text), body);
      const json = await run([...args, "-o", "json"]);
      deepEqual(JSON.parse(json.stdout), { done: true, nodeId: null });
    });
  });
}

const wrong = [
  ["add", "n4"],
  ["add", "n4=h:1", "--role", "king"],
  ["remove"],
  ["force-election"],
  ["cluster-settings", "--auto-replace-after", "soon"],
  ["cluster-settings", "--split-size", "large"],
];
for (const args of wrong) {
  Deno.test(`ankylo ${args.join(" ")} is wrong usage`, async () => {
    equal((await cli(args)).exitCode, 2);
  });
}

Deno.test("ankylo remove says where the member is needed still", async () => {
  const answer = { done: true, nodeId: 3, changing: true };
  await withStub(ordered(answer), async (run) => {
    equal(
      (await run(["remove", "n3"])).stdout,
      "done; keep the node running until `ankylo members` shows the change\n",
    );
  });
});

Deno.test("drain and remove print warnings once, and --dry-run changes nothing", async () => {
  for (const verb of ["drain", "remove"]) {
    await withStub(ordered({ done: true, warnings: ["zone a"] }), async (run, sent) => {
      const posted = () =>
        sent.splice(0).filter(({ method }) => method === "POST").map(({ path }) => path.slice(18));
      const done = await run([verb, "n1"]);
      deepEqual([done.exitCode, done.stdout, done.stderr], [0, "done\n", "warning: zone a\n"]);
      equal(JSON.parse(sent[0].body).operation, verb);
      deepEqual(posted(), ["preview", verb]);
      const dry = await run([verb, "n1", "--dry-run"]);
      deepEqual([dry.exitCode, dry.stderr, posted()], [0, "warning: zone a\n", ["preview"]]);
    });
  }
});

const orders: [string[], string][] = [
  [["transfer"], "done; node2 leads\n"],
  [["force-election", "--to", "node2"], "done; node2 leads\n"],
  [["drain", "node1"], "done; node2 leads\n"],
  [["remove", "node1"], "done; node2 leads\n"],
  [["drain", "node1", "--undo"], "done; node1 leads\n"],
];
for (const [args, want] of orders) {
  Deno.test(`ankylo ${args.join(" ")} says who leads then`, async () => {
    const names = ["node1", "node2"];
    const members = names.map((name, index) => ({ ...member, name, nodeId: index + 1 }));
    let lookCount = 0;
    const answer = ({ method }: { method: string }) =>
      method === "POST"
        ? Response.json({ done: true, nodeId: 2 })
        : Response.json({ members, shardLeaders: [lookCount++ === 0 ? "node1" : "node2"] });
    await withStub(answer, async (run) => equal((await run(args)).stdout, want));
  });
}

Deno.test("ankylo drain waits until the member leads no shard, and names all leaders", async () => {
  const names = ["node1", "node2", "node3"];
  const members = names.map((name, index) => ({ ...member, name, nodeId: index + 1 }));
  const looks = [["node1", "node2"], [null, "node2"], ["node3", "node2"]];
  const answer = ({ method }: { method: string }) =>
    Response.json(method === "POST" ? { done: true } : { members, shardLeaders: looks.shift() });
  await withStub(answer, async (run) => {
    equal((await run(["drain", "node1"])).stdout, "done; node2, node3 lead\n");
  });
});

Deno.test("what the cluster refuses exits 1 with its reason", async () => {
  const problem = { code: "refused", detail: "Cannot do it: it is the last voter" };
  await withStub(() => Response.json(problem, { status: 409 }), async (run) => {
    const { exitCode, stderr } = await run(["remove", "n1"]);
    equal(exitCode, 1);
    equal(stderr, "ankylo: refused: Cannot do it: it is the last voter\n");
  });
});

Deno.test("cluster-settings without a setting shows them", async () => {
  await withNode(async (run) => {
    match((await run(["cluster-settings"])).stdout, /--split-size +│ never \(default/);
    await run(["cluster-settings", "--auto-replace-after", "5m", "--split-size", "2GiB"]);
    const { stdout } = await run(["cluster-settings"]);
    match(
      stdout,
      /--auto-replace-after +│ 5m [^]*--split-size +│ 2\.00 GiB [^]*--split-writes +│ never /,
    );
    const { values, ...others } = JSON.parse(
      (await run(["cluster-settings", "-o", "json"])).stdout,
    );
    ok(values.some(({ name }: { name: string }) => name === "retention"));
    deepEqual(others, {
      autoReplaceAfterMs: 300_000,
      splitSizeBytes: 2 ** 31,
      splitSizeIsDefault: false,
      leaderLayout: "auto",
      splitWritesPerSecond: 0,
    });
  });
});

const placedCluster = {
  node: "n1",
  role: "data",
  replicas: 3,
  members: [{ ...member, name: "n4", alive: true, role: "data", shardCount: 2 }],
};

Deno.test("ankylo remove repeats its request until the member can be stopped, and says why", async () => {
  const refusal = (status: number, problem: object) =>
    Response.json({ status, ...problem }, { status });
  const copying = { code: "changing", reason: "copying", detail: "n3 is full" };
  const answers = [
    Response.json({ done: true, nodeId: 4, moves: [] }),
    refusal(409, copying),
    refusal(409, copying),
    refusal(504, { code: "outcome_unknown", detail: "The leader is lost" }),
    Response.json({ done: true, nodeId: 4, changing: true }),
    Response.json({ done: true, nodeId: 4 }),
  ];
  const answer = ({ method }: { method: string }) =>
    (method === "POST" && answers.shift()) ||
    Response.json({ ...placedCluster, count: 0, shards: [] });
  await withStub(answer, async (run) => {
    const { exitCode, stdout, stderr } = await run(["remove", "n4", "-o", "json"]);
    deepEqual([exitCode, JSON.parse(stdout), answers], [0, { done: true, nodeId: 4 }, []]);
    match(stderr, /^waiting: n3 is full\nwaiting: The leader is lost\nwaiting: .* keep running\n$/);
  });
});

Deno.test("ankylo remove waits through a router too, unless that cannot confirm the last step", async () => {
  for (const protocol of [20, 19]) {
    const answers = [{ moves: [] }, { changing: true }, {}];
    const answer = ({ method, path }: { method: string; path: string }) => {
      if (method === "POST") return Response.json({ done: true, nodeId: 4, ...answers.shift() });
      if (path === "/v1/admin/upgrade") return Response.json({ state: "finalized", protocol });
      return Response.json({ ...placedCluster, role: "router", count: 0, shards: [] });
    };
    await withStub(answer, async (run) => {
      const { stdout, stderr } = await run(["remove", "n4", "-o", "json"]);
      const isConfirmed = protocol === 20;
      equal(stderr.includes("must keep running"), isConfirmed);
      equal(JSON.parse(stdout).changing, isConfirmed ? undefined : true);
    });
  }
});

Deno.test("ankylo remove does not let a node of 0.6.0 drop the replicas of a live member", async () => {
  const answer = ({ method }: { method: string }) =>
    Response.json(method === "POST" ? { done: true, nodeId: 4 } : placedCluster);
  await withStub(answer, async (run, sent) => {
    for (const flags of [[], ["--dry-run"]]) {
      const { exitCode, stderr } = await run(["remove", "n4", ...flags]);
      equal(exitCode, 1);
      match(stderr, /drain n4 --shards/);
    }
    equal(sent.some(({ path }) => path.endsWith("/remove")), false);
  });
});
