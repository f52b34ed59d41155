import { deepEqual, equal, match } from "node:assert/strict";
import {
  printHolders,
  printReport,
  resultPairs,
} from "../../../../server/cli/admin/vacuum_verb.ts";
import { cli, fakeIo, withNode, withStub } from "../harness.ts";
import { shortPauses } from "../../../support/short_pauses.ts";

Deno.test("vacuum sends what is asked for, and follows the job", async () => {
  using _ = shortPauses();
  await withStub(
    ({ method }) =>
      method === "POST"
        ? Response.json({ id: "4", state: "running", progress: null }, { status: 202 })
        : Response.json({ id: "4", state: "done", result: { droppedCount: 3 } }),
    async (run, sent) => {
      const args = ["vacuum", "--prefix", "a/", "--io-limit", "1MiB"];
      match((await run(args)).stdout, /versions dropped │ 3 /);
      deepEqual(JSON.parse(sent[0].body), { prefix: "a/", ioBytesPerSecond: 1_048_576 });
      equal(sent[1].path, "/v1/admin/jobs/4");
      deepEqual(JSON.parse((await run(["vacuum", "-o", "json"])).stdout), { droppedCount: 3 });
      deepEqual(JSON.parse(sent[2].body), {});
    },
  );
});

Deno.test("vacuum --report asks for a report and prints it", async () => {
  const result = { levels: [], prefixes: [], bloat: 1.5 };
  const holders = [{ id: "7", kind: "stream", isHoldingBack: true }];
  await withStub(
    ({ method }) =>
      Response.json(method === "GET" ? { holders } : { id: "1", state: "done", result }),
    async (run, sent) => {
      const { stdout } = await run(["vacuum", "--report"]);
      match(stdout, /1\.50 times the live size/);
      match(stdout, /│ stream │ 7 /);
      await run(["vacuum", "--report", "--prefix", "/w==", "--key-base64"]);
      const posted = sent.filter(({ method }) => method === "POST");
      deepEqual(posted.map(({ body }) => JSON.parse(body)), [
        { report: true },
        { prefixBase64: "/w==", report: true },
      ]);
    },
  );
});

Deno.test("vacuum --release says whether there was such a holder", async () => {
  let released = true;
  await withStub(() => Response.json({ released }), async (run, sent) => {
    equal((await run(["vacuum", "--release", "7"])).stdout, "released\n");
    deepEqual(JSON.parse(sent[0].body), { release: "7" });
    released = false;
    match((await run(["vacuum", "--release", "7"])).stderr, /^ankylo: not_found: /);
  });
});

const misused = [
  ["--report", "--holders"],
  ["--release", "1", "--report"],
  ["--report", "--io-limit", "1MiB"],
  ["--holders", "--prefix", "a"],
  ["--io-limit", "fast"],
];
for (const args of misused) {
  Deno.test(`ankylo vacuum ${args.join(" ")} is wrong usage`, async () => {
    equal((await cli(["vacuum", ...args])).exitCode, 2);
  });
}

Deno.test("vacuum drops old versions of a node, and its report tells of them", async () => {
  await withNode(async (run) => {
    for (let index = 0; index < 50; index++) await run(["put", "a/1", `value ${index}`]);
    equal((await run(["vacuum"])).exitCode, 0);
    const report = JSON.parse((await run(["vacuum", "--report", "-o", "json"])).stdout);
    equal(report.totals.deadCount, 0);
    equal((await run(["vacuum", "--report"])).exitCode, 0);
    const holders = await run(["vacuum", "--holders"]);
    match(holders.stdout, /retention/);
  }, { retention: "0s" });
});

Deno.test("vacuum that drops nothing says what may keep deleted keys", async () => {
  await withNode(async (run) => {
    await run(["put", "tmp/1", "a"]);
    await run(["del", "tmp/1"]);
    match((await run(["vacuum"])).stdout, /dropped │ 0 [^]*`ankylo retention set PREFIX 0s`/);
    await run(["retention", "set", "tmp/", "0s", "--yes"]);
    match((await run(["vacuum"])).stdout, /dropped │ [1-9][^]*┘\n$/);
  });
});

const figures = {
  liveCount: 1_234,
  liveBytes: 2_048,
  deadCount: 5,
  deadBytes: 1_048_576,
  heldCount: 0,
  heldBytes: 0,
};

/** Returns what was printed, each row's cells behind one another. */
function rowsOf(stdout: string): string[] {
  return stdout.split("\n").filter((line) => line.startsWith("│"))
    .map((line) => line.split("│").slice(1, -1).map((cell) => cell.trim()).join("|"));
}

Deno.test("printReport() shows levels, prefixes, what there is in all, and holders", async () => {
  const { io, outcome } = fakeIo();
  await printReport(io, {
    memory: figures,
    levels: [{ level: 0, tableCount: 2, ...figures }, { level: 1, tableCount: 0, ...figures }],
    prefixes: [{ prefix: "user/", ...figures }, { prefixBase64: "/w==", ...figures }],
    totals: figures,
    bloat: 2.345,
    folderBytes: 3_000_000,
    holders: [],
  });
  const { stdout } = outcome(0);
  const rows = rowsOf(stdout);
  equal(rows.includes("0|2|1,234|2.00 KiB|5|1.00 MiB|0|0 B"), true, stdout);
  equal(rows.includes("memory||1,234|2.00 KiB|5|1.00 MiB|0|0 B"), true);
  equal(rows.some((row) => row.startsWith("1|0|")), false);
  equal(rows.includes("user/|1,234|2.00 KiB|5|1.00 MiB|0|0 B"), true);
  equal(rows.includes("base64:/w==|1,234|2.00 KiB|5|1.00 MiB|0|0 B"), true);
  equal(rows.includes("bloat|2.35 times the live size"), true);
  equal(rows.includes("SSTable directories|2.86 MiB"), true);
});

Deno.test("printReport() takes a report that tells less", async () => {
  const { io, outcome } = fakeIo();
  await printReport(io, { bloat: null });
  match(outcome(0).stdout, /by level/);
});

Deno.test("printHolders() puts what the watermark waits for first", async () => {
  const { io, outcome } = fakeIo();
  await printHolders(io, {
    missingNodes: ["node3"],
    holders: [
      { id: "retention", kind: "retention", age: null },
      { id: "7", kind: "stream", owner: "ada", age: "200s", isHoldingBack: true },
    ],
  });
  match(outcome(0).stdout, /no response from node3/);
  const [, first, second] = rowsOf(outcome(0).stdout);
  equal(first, "stream|7|ada|3m 20s|||yes");
  equal(second, "retention|retention|||||");
});

Deno.test("resultPairs() names what VACUUM did, and nothing that it does not tell", () => {
  equal(
    resultPairs({ droppedCount: 1_000, droppedBytes: 2_048, other: 1 }).join(";"),
    "versions dropped,1,000;size dropped,2.00 KiB",
  );
});

Deno.test("vacuum does not take keys with one id and other digits for the same", async () => {
  const node = { keyId: "k2", bytesByKeyId: { k2: 1 }, isWorking: false, reason: null };
  const cases = [
    ["0a0a0a0a", /all data on all nodes/],
    ["0b0b0b0b", /differs between nodes/],
  ] as const;
  for (const [fingerprint, want] of cases) {
    const encryption = { a: { ...node, fingerprint: "0a0a0a0a" }, b: { ...node, fingerprint } };
    await withStub(
      () => Response.json({ id: "1", state: "done", result: { droppedCount: 1, encryption } }),
      async (run) => match((await run(["vacuum"])).stdout, want),
    );
  }
});

Deno.test("vacuum advises keeping all keys while a node is still working", async () => {
  const encryption = { a: { keyId: "k2", bytesByKeyId: { k2: 1 }, isWorking: true, reason: null } };
  await withStub(
    () => Response.json({ id: "1", state: "done", result: { droppedCount: 1, encryption } }),
    async (run) => match((await run(["vacuum"])).stdout, /keep all keys: .*vacuum again\n$/),
  );
});

Deno.test("vacuum advises keeping all keys if a node has failed, though its sizes show only the new key", async () => {
  const node = { keyId: "k2", bytesByKeyId: { k2: 1 }, isWorking: false, reason: null };
  const reason = "Cannot empty /data/trash: permission denied";
  const encryption = { a: node, b: { ...node, reason } };
  await withStub(
    () => Response.json({ id: "1", state: "done", result: { droppedCount: 1, encryption } }),
    async (run) => {
      const { stdout } = await run(["vacuum"]);
      deepEqual(rowsOf(stdout).slice(-2), ["a|k2 1 B", `b|k2 1 B; ${reason}`]);
      match(stdout, /┘\nkeep all keys: .*vacuum again\n$/);
    },
  );
});
