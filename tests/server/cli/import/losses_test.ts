import { deepEqual, equal, match } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { withNode } from "../harness.ts";
import { pieces, preview } from "./preview.ts";

const losses: readonly (readonly [kind: string, input: string, ...flags: string[]])[] = [
  ["leases", '{"header":{"revision":1},"kvs":[{"key":"YQ==","value":"YQ==","lease":7}]}'],
  ["leases", '{"key":"a","value":1,"lease":"l","versionstamp":"0"}'],
  ["flags", '[{"key":"a","flags":1,"value":""}]'],
  ["namespaces", '[{"key":"a","flags":0,"value":"","namespace":"n"}]'],
  ["nulls", "key,value\na,\\N\n", "--null", "\\N"],
  ["ttls", '{"key":"a","value":1,"expiresAt":"2200-01-01T00:00:00Z"}'],
  ["types", '{"id":1}', "--key", "{id}", "--types", "at=timestamp"],
  ["requests", '{"id":1}\n{"DeleteRequest":{"Key":{"id":{"N":"1"}}}}', "--key", "{id}"],
];

Deno.test("import, --dry-run and --verify fail for each loss, unless --ignore names it", () =>
  withNode(async (run) => {
    for (const [kind, stdin, ...flags] of losses) {
      const line = ["import", "-", "--key-prefix", `${kind}/`, ...flags];
      const before = (await run(["export"])).stdout;
      for (const mode of [["--dry-run"], []]) {
        const { exitCode, stderr } = await run([...line, ...mode], { stdin });
        equal(exitCode, 1, stdin);
        match(stderr, new RegExp(`--ignore ${kind}`));
      }
      equal((await run(["export"])).stdout, before, stdin);
      const codes: number[] = [];
      for (const more of [["--ignore", kind], ["--ignore", kind, "--verify"], ["--verify"]]) {
        codes.push((await run([...line, ...more], { stdin })).exitCode);
      }
      deepEqual(codes, [0, 0, 1], stdin);
    }
  }));

Deno.test("a loss or a repeated key after many records stores nothing, from a pipe or a file", () =>
  withNode(async (run, _server, folder) => {
    const entries = Array.from({ length: 1_500 }, (_, at) => `{"key":"k${at}","value":1}\n`).join(
      "",
    );
    const rows = Array.from({ length: 1_500 }, (_, at) => `k${at},1\n`).join("");
    const file = `${folder}/input`;
    const cases: readonly (readonly [string, RegExp, ...string[]])[] = [
      [`${entries}{"key":"k0","value":2}`, /repeated_keys/],
      [`key,value\n${rows}k0,2`, /repeated_keys/],
      [`${entries}{"key":"a","value":1,"lease":"l","versionstamp":"0"}`, /--ignore leases$/m],
      [`${entries}{"key":"a","value":1,"expiresAt":"2200-01-01T00:00:00Z"}`, /line 1501.*ttls/],
      [`key,value\n${rows}a,\\N`, /--ignore nulls$/m, "--null", "\\N"],
      ['[{"key":"a","flags":0,"value":""},{"key":"b","flags":1,"value":""}]', /--ignore flags$/m],
    ];
    for (const [text, reason, ...flags] of cases) {
      await Deno.writeTextFile(file, text);
      const outcomes = [
        await run(["import", "-", ...flags], { stdin: text }),
        await run(["import", "-", ...flags], { stdin: new Uint8Array(gzipSync(text)) }),
        await run(["import", file, ...flags]),
        ...reason.test("repeated_keys")
          ? []
          : [await run(["import", file, "--last-wins", ...flags])],
      ];
      for (const { exitCode, stderr } of outcomes) {
        equal(exitCode, 1);
        match(stderr, reason);
        match(stderr, /Nothing was stored/);
      }
      equal((await run(["export"])).stdout, "", `${reason}`);
    }
  }));

Deno.test("import refuses an option that its input would ignore", async () => {
  const [entry, table] = ['{"key":"a","value":1}', "key,value\na,1"];
  for (
    const [input, flags] of [
      ...["--no-null", "--no-quotes", "--quotes", "--no-from-export", "--no-unwrap", "--prefix="]
        .map((flag) => [entry, flag]),
      ...["--nested", "--amounts", "--decimal comma", "--from-export", "--no-unwrap --key {key}"]
        .map((flag) => [table, flag]),
      [table, "--value-type text --types value=json"],
    ]
  ) equal((await preview(pieces(input), flags)).exitCode, 2, flags);
});

Deno.test("import checks the options against every file before it stores the first", () =>
  withNode(async (run, _server, folder) => {
    await Deno.writeTextFile(`${folder}/a.csv`, "key,value\na,1\n");
    await Deno.writeTextFile(`${folder}/b.ndjson`, '{"key":"b","value":1}\n');
    const { exitCode } = await run([
      "import",
      `${folder}/a.csv`,
      `${folder}/b.ndjson`,
      "--pad-rows",
    ]);
    deepEqual([exitCode, (await run(["export"])).stdout], [2, ""]);
  }));

Deno.test("import rejects a TTL without a unit", async () => {
  for (const input of ["key,value,ttl\na,1,60000", '{"key":"a","value":1,"ttl":"60000"}']) {
    const { exitCode, stderr } = await preview(pieces(input), "");
    equal(exitCode, 1, input);
    match(stderr, /ttl must be a duration/);
  }
});
