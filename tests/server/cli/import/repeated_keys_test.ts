import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { KeySet } from "../../../../server/cli/import/key_set.ts";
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

Deno.test("import --last-wins, also with --dry-run and --verify, counts records replaced across batches and files", () =>
  withNode(async (run, _server, folder) => {
    await Deno.writeTextFile(`${folder}/a.csv`, "id,n\n1,1\n2,2\n3,3\n1,4\n");
    await Deno.writeTextFile(`${folder}/b.ndjson`, '{"id":1}\n{"id":2}\n{"id":4}\n');
    const files = ["import", `${folder}/a.csv`, `${folder}/b.ndjson`, "--batch-size", "2"];
    for (const mode of [["--dry-run"], [], ["--verify"], ["--resume", "2:1"]]) {
      const { stdout, stderr, exitCode } = await run([
        ...files,
        "--key",
        "k/{id}",
        "--last-wins",
        "-o",
        "json",
        ...mode,
      ]);
      const { replaced, distinctKeys, repeatedKeys } = JSON.parse(stdout);
      deepEqual([exitCode, replaced, distinctKeys], [0, 3, 4], stderr);
      deepEqual(repeatedKeys, [{ key: "k/1", count: 3 }, { key: "k/2", count: 2 }]);
    }
    const distinct = await run([...files, "--key", "n/{#}", "-o", "json"]);
    doesNotMatch(distinct.stdout + distinct.stderr, /replaced|distinct/);
  }));

Deno.test("import refuses repeated keys however the source spells them", async () => {
  for (
    const [input, flags] of [
      ['{"key":"a","value":1}\n{"keyBase64":"YQ==","value":2}', "--key-prefix p/"],
      ["key,value\na,1\na,2", ""],
      ['{"a":1,"a":2}', "--key {#key}"],
      ["id\n1\n1.0", "--key {id}"],
      ['[{"key":"a","flags":0,"value":""},{"key":"a","flags":0,"value":""}]', ""],
    ]
  ) {
    const { stdout, exitCode } = await preview([Buffer.from(input)], `--batch-size 1 ${flags}`);
    deepEqual([exitCode, JSON.parse(stdout).replaced], [1, 1], input);
  }
});

Deno.test("import --key stores nothing if a key is repeated, and --dry-run and --verify agree", () =>
  withNode(async (run, _server, folder) => {
    const rows = Array.from({ length: 5_000 }, (_, id) => `{"id":${id}}\n`).join("");
    await Deno.writeTextFile(`${folder}/a.ndjson`, rows);
    await Deno.writeTextFile(`${folder}/b.csv`, "id,n\n7,1\n");
    for (const sources of [[`${folder}/a.ndjson`, `${folder}/b.csv`], ["-"]]) {
      for (const mode of [[], ["--dry-run"], ["--verify"]]) {
        const line = ["import", ...sources, "--key", "k/{id}", ...mode];
        const { exitCode, stderr } = await run(line, { stdin: `${rows}{"id":7}\n` });
        equal(exitCode, 1);
        match(stderr, /repeated_keys: .*k\/7 \(2 records\).*\{#\}.*--last-wins/);
      }
    }
    equal((await run(["export"])).stdout, "");
  }));

Deno.test("import --key stores and reports the same with and without its check", () =>
  withNode(async (run, _server, folder) => {
    const rows = Array.from({ length: 2_000 }, (_, id) => `{"id":"é${id}","s":"😀\\n\\ud800"}\n`);
    await Deno.writeTextFile(`${folder}/a.ndjson`, `${rows.join("")}{}\n`);
    await Deno.writeTextFile(`${folder}/b.csv`, 'id,n\nb,"x\ny"\n,1\n');
    const line = [
      "import",
      `${folder}/a.ndjson`,
      `${folder}/b.csv`,
      "--key",
      "{id}",
      "--keep-going",
    ];
    const checked = await run(line);
    match(checked.stderr, /a\.ndjson: line 2001: .*b\.csv: line 4: /s);
    match((await run([...line, "--verify"])).stdout, /2,001 entries: 0 missing, 0 different/);
    const streamed = await run([...line, "--last-wins"]);
    deepEqual([checked.exitCode, checked.stdout], [streamed.exitCode, streamed.stdout]);
  }));

Deno.test("import fails if a file with keys repeats one, unless it is a log", () =>
  withNode(async (run) => {
    const exitCodeOf = async (stdin: string, ...flags: string[]): Promise<number> =>
      (await run(["import", "-", ...flags], { stdin })).exitCode;
    const table = "key,value\na,1\na,2\n";
    deepEqual([await exitCodeOf(table), await exitCodeOf(table, "--last-wins")], [1, 0]);
    equal(await exitCodeOf('{"op":"put","key":"a","value":1,"versionstamp":"0"}\n'.repeat(2)), 0);
  }));

Deno.test("import stores nothing from files that repeat one of their own keys", () =>
  withNode(async (run, _server, folder) => {
    const [lines, table] = [`${folder}/a.ndjson`, `${folder}/b.csv`];
    await Deno.writeTextFile(lines, '{"key":"a","value":1}\n{"key":"b","value":2}\n');
    await Deno.writeTextFile(table, "key,value\nc,1\nb,2\nc,3\n");
    for (const files of [[table], [lines, table], [lines, lines]]) {
      const { exitCode, stderr } = await run(["import", ...files, "--batch-size", "1"]);
      deepEqual([exitCode, (await run(["export"])).stdout], [1, ""]);
      match(stderr, /repeated_keys: Nothing was stored.*--last-wins/);
    }
    equal((await run(["import", lines])).exitCode, 0);
    equal((await run(["import", table, "--last-wins"])).exitCode, 0);
  }));

Deno.test("import fails if it cannot check for repeated keys, unless the source is a log", () => {
  const codes = [false, true].map((isLog) => {
    const findings = { repeats: undefined, isDistinct: false, isLog, hasTemplate: false };
    return reportRepeats(new ImportReport(), findings)?.code;
  });
  deepEqual(codes, ["repeated_keys_unchecked", undefined]);
});
