import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { KeySet } from "../../../../server/cli/import/key_set.ts";
import { ImportPipeline } from "../../../../server/cli/import/pipeline.ts";
import { reportRepeats } from "../../../../server/cli/import/repeated_keys.ts";
import { ImportReport } from "../../../../server/cli/import/report.ts";
import { withNode } from "../harness.ts";
import { preview } from "./preview.ts";

Deno.test("KeySet counts repeats exactly, even if its filters are full", () => {
  for (const filterWordCount of [1, 256, undefined]) {
    const keys = new KeySet(filterWordCount);
    for (let index = 0; index < 1_200; index++) keys.add(`\xe9\0${index}`);
    deepEqual(keys.repeats(), { addedCount: 1_200, distinctCount: 1_200, examples: [] });
    deepEqual([keys.has("\xe9\x007"), keys.has("\xe9\0x")], [true, false]);
    for (const index of [7, 1_199, 7]) keys.add(`\xe9\0${index}`);
    deepEqual(keys.repeats(), {
      addedCount: 1_203,
      distinctCount: 1_200,
      examples: [{ id: "\xe9\x007", count: 3 }, { id: "\xe9\x001199", count: 2 }],
    });
    keys.close();
  }
});

Deno.test("import, --dry-run and --verify report records replaced across batches and files", () =>
  withNode(async (run, _server, folder) => {
    await Deno.writeTextFile(`${folder}/a.csv`, "id,n\n1,1\n2,2\n3,3\n1,4\n");
    await Deno.writeTextFile(`${folder}/b.ndjson`, '{"id":1}\n{"id":2}\n{"id":4}\n');
    const files = ["import", `${folder}/a.csv`, `${folder}/b.ndjson`, "--batch-size", "2"];
    for (const mode of [["--dry-run"], [], ["--verify"], ["--resume", "2:1"]]) {
      const { stdout, stderr, exitCode } = await run([
        ...files,
        "--key",
        "k/{id}",
        "-o",
        "json",
        ...mode,
      ]);
      const { replaced, distinctKeys, repeatedKeys } = JSON.parse(stdout);
      deepEqual([exitCode, replaced, distinctKeys], [0, 3, 4], stderr);
      deepEqual(repeatedKeys, [{ key: "k/1", count: 3 }, { key: "k/2", count: 2 }]);
      match(stderr, /^warning: .*7 records but only 4 distinct keys.*\{#\}/m);
    }
    const distinct = await run([...files, "--key", "n/{#}", "-o", "json"]);
    doesNotMatch(distinct.stdout + distinct.stderr, /replaced|distinct/);
  }));

Deno.test("import reports repeated keys however the source spells them", async () => {
  for (
    const [input, flags] of [
      ['{"key":"a","value":1}\n{"keyBase64":"YQ==","value":2}', "--key-prefix p/"],
      ["key,value\na,1\na,2", ""],
      ['{"a":1,"a":2}', "--key {#key}"],
      ["id\n1\n1.0", "--key {id}"],
      ['[{"key":"a","flags":0,"value":""},{"key":"a","flags":0,"value":""}]', ""],
    ]
  ) {
    const { stdout } = await preview([Buffer.from(input)], `--batch-size 1 ${flags}`);
    equal(JSON.parse(stdout).replaced, 1, input);
  }
});

Deno.test("import gives a lower bound, and says so, if it cannot keep the keys", async () => {
  const report = new ImportReport();
  const fail = (): never => {
    throw new Error("disk full");
  };
  const pipeline = new ImportPipeline({
    batchSize: 2,
    concurrency: 1,
    keyPrefix: "",
    report,
    seen: { add: fail, has: fail, repeats: fail },
    apply: () => Promise.resolve(),
    onCheckpoint() {},
    onError: fail,
  });
  await pipeline.add({ records: [..."aaba"].map((key) => ({ key, value: "x" })) });
  await pipeline.flush();
  const { replacedCountMin } = pipeline;
  const repeats = pipeline.repeats();
  reportRepeats(report, { repeats, replacedCountMin, format: "csv", hasTemplate: false });
  deepEqual(report.repeats, { replacedAtLeast: 1 });
  match(report.finalText(), /not fully checked.*\n.*at least: 1\n/);
});
