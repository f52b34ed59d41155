import { deepEqual, equal, match } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { withFolder } from "../../../support/temporary_folder.ts";
import { withStub } from "../harness.ts";

const count = 20_000;
const ids = Array.from({ length: count }, (_, at) => at + 1);
/** Both are ASCII but for their last line, which is in Windows-1250. */
const csv = Buffer.from(`id,n\n${ids.map((id) => `${id},a\n`).join("")}0,Dvo\xf8\xe1k\n`, "latin1");
const ndjson = Buffer.from(
  `${ids.map((id) => `{"id":${id}}\n`).join("")}{"id":0,"n":"Dvo\xf8\xe1k"}\n`,
  "latin1",
);

type Import = (args: readonly string[], stdin?: Uint8Array<ArrayBuffer>) => Promise<string>;

/** Runs a test with a function that imports and returns stderr, and the values stored so far. */
function withImport(test: (run: Import, stored: () => Map<string, string>) => Promise<void>) {
  const results = Array.from({ length: 1_000 }, () => ({ status: 200 }));
  return withStub(() => Response.json({ results }), (run, sent) =>
    test(
      async (args, stdin) =>
        (await run(["import", ...args, "--key", "{id}", "--last-wins"], { stdin })).stderr,
      () =>
        new Map(
          sent.filter(({ method }) => method === "POST").flatMap(({ body }) =>
            JSON.parse(body).operations
          ).map((
            { key, value },
          ) => [key, JSON.stringify(value)]),
        ),
    ));
}

Deno.test("import stores nothing if a file has invalid text at its end", () =>
  withFolder((folder) =>
    withImport(async (run, stored) => {
      const files = { "a.csv": csv, "a.ndjson": ndjson, "a.ndjson.gz": gzipSync(ndjson) };
      const valid = `${folder}/valid.csv`;
      await Deno.writeTextFile(valid, "id\n1\n");
      for (const [name, bytes] of Object.entries(files)) {
        const path = `${folder}/${name}`;
        await Deno.writeFile(path, bytes);
        const line = count + (bytes === csv ? 2 : 1);
        match(await run([path]), new RegExp(`invalid_line: line ${line}: .*--encoding`));
        match(await run([valid, path]), new RegExp(`${name}: line ${line}: .*--encoding`));
      }
      equal(stored().size, 0);
      await run([`${folder}/a.csv`, "--encoding", "windows-1250"]);
      deepEqual([stored().size, stored().get("0")], [count + 1, '{"id":0,"n":"Dvořák"}']);
    })
  ));

Deno.test("import says what it has stored of a pipe with invalid text, and resumes after it", () =>
  withImport(async (run, stored) => {
    match(await run(["-"], csv), /line 20002: .*--encoding.*nothing was stored/);
    equal(stored().size, 0);
    const stderr = await run(["-"], ndjson);
    const [, total, line, skipped] =
      /line 20001: .*stored the ([\d,]+) .* line (\d+), .*--skip-lines (\d+)/.exec(stderr) ?? [];
    deepEqual([total.replace(",", ""), skipped], [line, line]);
    deepEqual([...stored().keys()].map(Number).sort((a, b) => a - b), ids.slice(0, Number(line)));
    await run(["-", "--skip-lines", skipped, "--encoding", "windows-1250"], ndjson);
    deepEqual([stored().size, stored().get("0")], [count + 1, '{"id":0,"n":"Dvořák"}']);
  }));
