import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { gunzipSync } from "node:zlib";
import { cli, withNode } from "../harness.ts";

Deno.test("export writes a prefix to a file that is whole when it has its name", async () => {
  await withNode(async (run, _server, folder) => {
    for (const key of ["a/1", "a/2", "b"]) await run(["put", key, key]);
    const outcome = await run(["export", "a/", "--file", `${folder}/a.ndjson`]);
    deepEqual([outcome.exitCode, outcome.stdout], [0, ""]);
    match(outcome.stderr, /exported 2 entries/);
    equal((await Deno.readTextFile(`${folder}/a.ndjson`)).split("\n").length, 3);
    await rejects(() => Deno.stat(`${folder}/a.ndjson.partial`));
  });
});

Deno.test("export writes a file for its user alone, and not through a link that lies in its way", async () => {
  await withNode(async (run, _server, folder) => {
    await run(["put", "a", "precious"]);
    await Deno.writeTextFile(`${folder}/other`, "as it was");
    await Deno.symlink(`${folder}/other`, `${folder}/a.ndjson.partial`);
    equal((await run(["export", "--file", `${folder}/a.ndjson`])).exitCode, 0);
    equal(await Deno.readTextFile(`${folder}/other`), "as it was");
    equal(((await Deno.lstat(`${folder}/a.ndjson`)).mode ?? 0) & 0o777, 0o600);
  });
});

Deno.test("export fails where the stream ends with a problem", async () => {
  const problem = { type: "/docs#stopping", code: "stopping", detail: "Cannot go on", status: 503 };
  const server = Deno.serve(
    { port: 0, hostname: "127.0.0.1", onListen() {} },
    (request) =>
      new URL(request.url).searchParams.has("count_only")
        ? Response.json({ count: 1 })
        : new Response(`{"key":"a","value":1}\n${JSON.stringify(problem)}\n`),
  );
  const outcome = await cli(["export", "--url", `http://127.0.0.1:${server.addr.port}`]);
  await server.shutdown();
  equal(outcome.exitCode, 1);
  match(outcome.stderr, /ankylo: stopping: /);
});

Deno.test("export filters with --where, and writes fields as CSV columns that import reads back", () =>
  withNode(async (run, _server, folder) => {
    const documents = [
      '{"n":9007199254740993,"zip":"1010","a":{"b":"say \\"hi\\""},"on":true}',
      '{"n":1.50,"zip":"","a":{"b":null},"on":false}',
      '{"n":-1,"zip":"=1+1"}',
    ];
    for (const [index, json] of documents.entries()) {
      await run(["put", `c/${index}`, json, "-t", "application/json"]);
    }
    const file = `${folder}/out.csv`;
    await run(["export", "c/", "--where", "n<0", "--file", file]);
    match(await Deno.readTextFile(file), /^key,keyBase64,.*\r\nc\/2,.*\r\n$/);
    const { stdout } = await run(["export", "c/", "--where", "n>0", "--columns", "n,zip,a.b,on"]);
    equal(
      stdout,
      'key,"n","zip","a.b","on"\r\n"c/0",9007199254740993,"1010","say ""hi""",true\r\n"c/1",1.50,"",,false\r\n',
    );
    await run(["import", "-", "--key", "copy/{key}"], { stdin: stdout });
    equal(
      (await run(["export", "copy/", "--columns", "n,zip,a.b,on"])).stdout.replaceAll("copy/", ""),
      stdout,
    );
    const guarded = await run(["export", "c/2", "--columns", "zip,typo"]);
    match(guarded.stdout, /"c\/2","'=1\+1",\r\n/);
    match(guarded.stderr, /fields: typo\n.*apostrophe to 1 cell/);
    equal((await run(["export", "--columns", "n", "--format", "json"])).exitCode, 2);
  }));

Deno.test("export --columns round-trips through import, and writes the format that a file name says", () =>
  withNode(async (run, _server, folder) => {
    const texts = [
      "+43 1",
      "'=1",
      "\t\t=1",
      "a;-b\n@c",
      "[1]",
      "'{}",
      "007",
      "1",
      "true",
      "",
      "\\N",
    ];
    const documents = [...texts, 1.5, false, null, { a: [1, ";=x"] }, []].map((v, index) => ({
      key: `=/${10 + index}`,
      value: { v, zip: "1010", address: { city: "Zürich" }, tags: ["a", 2] },
    }));
    await run(["import", "-"], { stdin: JSON.stringify(documents) });
    const valuesUnder = async (prefix: string) =>
      JSON.parse((await run(["export", prefix, "--format", "json"])).stdout)
        .map(({ key, value }: typeof documents[0]) => ({
          key: key.slice(prefix.length - 2),
          value,
        }));
    const columns = [
      "--columns",
      "v,zip,address.city,tags.0,tags.1,tags.2,no.such",
      "--keep-nulls",
    ];
    match((await run(["export", "=/", "--columns", "v"])).stderr, /1 empty cell .*--keep-nulls/);
    equal((await run(["export", "=/", "--keep-nulls"])).exitCode, 2);
    for (const name of ["a.csv", "a.TSV.gz"]) {
      await run(["export", "=/", ...columns, "--file", `${folder}/${name}`]);
      await run(["import", `${folder}/${name}`, "--key", `${name}{key}`]);
      deepEqual(await valuesUnder(`${name}=/`), documents);
    }
    deepEqual([...(await Deno.readFile(`${folder}/a.csv`)).slice(0, 3)], [0xef, 0xbb, 0xbf]);
    for (
      const [name, start] of [
        ["b.JSON", "[\n{"],
        ["b.tsv", "key\tkeyBase64\t"],
        ["b.csv.GZ", "key,keyBase64,"],
        ["b.gz", '{"key"'],
        ["b.bak", '{"key"'],
      ]
    ) {
      const path = `${folder}/${name}`;
      await run(["export", "=/", "--file", path]);
      const bytes = await Deno.readFile(path);
      const text = new TextDecoder().decode(/gz$/i.test(name) ? gunzipSync(bytes) : bytes);
      equal(text.slice(0, start.length), start);
      match(
        (await run(["import", path, "--verify"])).stdout,
        /16 entries: 0 missing, 0 d/,
      );
    }
    for (
      const [name, ...flags] of [
        ["c.XLSX"],
        ["c.tar.gz"],
        ["c.json.zst"],
        ["c.ndjson", "--columns", "v"],
      ]
    ) {
      equal((await run(["export", "--file", `${folder}/${name}`, ...flags])).exitCode, 2, name);
      await rejects(() => Deno.stat(`${folder}/${name}`));
    }
    for (const [name, format] of [["d.json", "ndjson"], ["d.txt.xls", "csv"], ["d.tsv", "csv"]]) {
      const path = `${folder}/${name}`;
      const { stderr } = await run(["export", "=/10", "--format", format, "--file", path]);
      match(stderr, new RegExp(`^warning: .*name it .${format}$`, "m"));
      equal(
        await Deno.readTextFile(path),
        (await run(["export", "=/10", "--format", format])).stdout,
      );
    }
  }));

Deno.test("export --columns reads paths as queries do", () =>
  withNode(async (run) => {
    const value = {
      "a.b": 1,
      a: { b: 2 },
      "x, y": 3,
      "@type": "+1",
      "Row ID": 4,
      "c.d": 5,
      items: [{ sku: "s", n: 6 }, { sku: "t" }],
    };
    await run(["put", "k", JSON.stringify(value), "-t", "json"]);
    const exported = (columns: string) => run(["export", "k", "--columns", columns]);
    const restored = async (columns: string): Promise<unknown> => {
      const { stdout, stderr } = await exported(columns);
      equal(/warning|an import/.test(stderr), false, stderr);
      await run(["import", "-", "--key", "copy/{key}"], { stdin: stdout });
      return JSON.parse((await run(["get", "copy/k"])).stdout);
    };
    deepEqual(await restored('"a.b",a."b", "x, y",@type,Row ID,"c.d",items'), value);
    deepEqual(await restored('"Row ID"'), { "Row ID": 4 });
    deepEqual(await restored("items.0.sku,items.1.sku"), { items: [{ sku: "s" }, { sku: "t" }] });
    const reshaped = await exported("items.sku,items.n,items.1.sku");
    match(reshaped.stdout, /\n"k","\[""s"",""t""\]","\[6\]","t"\r/);
    match(reshaped.stderr, /not restore the shape .*: items.sku, items.n, items.1.sku\n/);
    const missing = await exported("c.d,items.length");
    match(missing.stdout, /\n"k",,\r/);
    match(missing.stderr, /no exported value has these fields: c.d, items.length$/m);
    equal((await exported('a.b,"a".b')).exitCode, 2);
    await run(["put", "k", "[7]", "-t", "json"]);
    match((await exported(".")).stdout, /\n"k","\[7\]"\r/);
    await run(["put", "k", '{"a":"\\ud800"}', "-t", "json"]);
    match((await exported("a")).stderr, /unpaired surrogates .* 1 string/);
  }));
