import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { pieces, preview } from "./preview.ts";
import { isSweep } from "../../../support/share.ts";

async function columnOf(input: string, flags = "") {
  const { first, stderr, exitCode } = await preview(pieces(input), `--key {id} ${flags}`);
  equal(exitCode, 0, stderr);
  return { stderr, values: first.map(({ preview }) => /"v":(.*)\}$/.exec(preview)?.[1]).join(" ") };
}

/** A table, the values of its column v, and a flag that stderr must name with the values it gives. */
const tables: Readonly<Record<string, readonly [string, string, string?, string?]>> = {
  "lists with commas": ['id,v\n1,"3,7"\n2,12', '"3,7" "12"', "--types v=number", "3.7 12"],
  "lists between tabs": ["id\tv\n1\t3,7\n2\t3,70", '"3,7" "3,70"', "--types v=number", "3.7 3.70"],
  "lists beside decimal points": ["id;p;v\n1;0.5;3,7", '"3,7"'],
  "lists of three-digit IDs": [
    'id,v\n1,"101,102,103"',
    '"101,102,103"',
    "--types v=number",
    "101102103",
  ],
  "decimal commas": ["id;v\n1;3,7", "3.7", "--types v=string", '"3,7"'],
  "decimal commas between tabs": ["id\tv\n1\t3,7\n2\t3,05", "3.7 3.05"],
  "thousands": ['id,v\n1,"1,234,567"', "1234567", "--types v=string", '"1,234,567"'],
  "both decimal separators": ["id;v\n1;3,7\n2;1.5", '"3,7" "1.5"'],
  "quoted text": ['"id","v"\n1,"3.10"\n2,"3.1"', '"3.10" "3.1"', "--types v=number", "3.10 3.1"],
  "quotes around every cell": ['"id","v"\n"1","3.10"', "3.10"],
  "an unsafe integer": [
    "id,v\n1,9007199254740993",
    "9007199254740993",
    "--types v=string",
    '"9007199254740993"',
  ],
  "NA among numbers": ["id,v\n1,42\n2,NA", "42 null", "--types v=string", '"42" "NA"'],
  "NA among words": ["id,v\n1,EU\n2,NA", '"EU" "NA"'],
  "infinity": ["id,v\n1,42\n2,-inf", '42 "-inf"'],
  "t and f": ["id,v\n1,t\n2,f\n3,", "true false null"],
  "only f": ["id,v\n1,f", '"f"', "--types v=boolean", "false"],
  "empty text": ["id,v\n1,a\n2,", '"a" ""', "--null ''", '"a" null'],
  "two kinds of empty text": ['id,v\n1,""\n2,', '"" null', "--no-null", '"" ""'],
  "\\N": ['id,v\n1,\\N\n2,"\\N"', 'null "\\\\N"', "--no-null", '"\\\\N" "\\\\N"'],
  "JSON": ['id,v\n1,"[1, 2]"', '"[1, 2]"', "--types v=json", "[1,2]"],
  "COPY text": [
    'id\tv\n1\t"a\\nb\n2\t\\N\n3\t\\\\N\n4\t\n\\.\n',
    '"\\"a\\nb" null "\\\\N" ""',
    "--format pg-text",
    '"\\"a\\nb" null "\\\\N" ""',
  ],
  "COPY text and blank lines": ["id\tv\n1\ta\\tb\n2\t\\N\n\n\n", '"a\\tb" null'],
  "COPY text with commas": [
    "id,v\n1,a\\tb\n2,\\N",
    '"a\\\\tb" null',
    "--format pg-text --delimiter ','",
    '"a\\tb" null',
  ],
  "escapes without a NULL": ["id\tv\n1\tC:\\new", '"C:\\\\new"', "--format pg-text", '"C:\\new"'],
  "a NULL beside a path": ["id\tv\n1\tC:\\new\\data\n2\t\\N\n", '"C:\\\\new\\\\data" null'],
};
for (const [name, [input, values, flag, others]] of Object.entries(tables)) {
  Deno.test(`import types a column with ${name}, and says how`, async () => {
    const found = await columnOf(input);
    equal(found.values, values);
    const types = /^inferred column types: (.*v=.*)$/m.exec(found.stderr)?.[1];
    ok(types, found.stderr);
    equal((await columnOf(input, types)).values, values);
    if (flag === undefined) return;
    ok(found.stderr.includes(flag), found.stderr);
    equal((await columnOf(input, flag)).values, others);
  });
}

Deno.test("import takes declared booleans, null markers and byte escapes", async () => {
  equal(
    (await columnOf("id,v\n1,1\n2,0\n3,T\n4,no", "--types v=boolean")).values,
    "true false true false",
  );
  equal((await columnOf("id\tv\n1\t\\N\n2\t?\n3\t\\t\n", "--null ?")).values, 'null null "\\t"');
  equal((await columnOf("id,v\n1,?\n2,-9\n3,5", "--null ? --null -9")).values, "null null 5");
  equal((await columnOf("id\tv\n1\t\\303\\xa9\\q", "--format pg-text")).values, '"éq"');
});

Deno.test("import infers types from the last row of a file, a gzipped file or stdin", {
  ignore: !isSweep,
}, async () => {
  const folder = await Deno.makeTempDir();
  try {
    // More than stdin keeps in memory.
    const bytes = Buffer.from(
      `id,v,pad\n${`1,1.10,é${"x".repeat(8_000)}\n`.repeat(1_100)}2,1.2.3,é`,
    );
    await Deno.writeFile(`${folder}/a.csv`, bytes);
    await Deno.writeFile(`${folder}/a.gz`, gzipSync(bytes, { level: 1 }));
    for (const source of ["-", `${folder}/a.csv`, `${folder}/a.gz`]) {
      const { entries, stderr } = await preview([bytes], "--key {id} --skip-lines 1100", source);
      match(entries[0], /"v":"1.10"/);
      deepEqual(entries.slice(1), ['2 {"id":2,"v":"1.2.3","pad":"é"}']);
      match(stderr, /"1.2.3" on line 1102/);
    }
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("import does not merge rows at a stray quote in silence", async () => {
  const tsv = 'id\tv\tyear\n1\t"Demo\t1999\n2\tSong\t2001\n3\tMix 12"\t2003\n';
  const run = (input: string, flags = "") => preview(pieces(input), `--key {id} ${flags}`);
  const refused = await run(tsv);
  deepEqual([refused.exitCode, refused.entries], [1, []]);
  match(refused.stderr, /^line 2: .*--no-quotes.*--quotes/m);
  equal((await run(tsv, "--no-quotes")).entries.length, 3);
  equal((await run(tsv, "--quotes")).entries.length, 1);
  match((await run(tsv.replaceAll("\t", ","))).stderr, /^line 2: .*--no-quotes/m);
  match((await run('id,v,w\n1,"a,b\n2,c,12"\n')).stderr, /^line 2: .*--no-quotes/m);
});

Deno.test("import drops the fraction of whole IDs only", async () => {
  const keysOf = async (input: string, flags = "") =>
    (await preview(pieces(input), `--key {id} ${flags}`)).first.map(({ key }) => key);
  deepEqual(await keysOf("id\n1.0\n2.0"), ["1", "2"]);
  deepEqual(await keysOf("id\n1.0\n2.0", "--types id=string"), ["1.0", "2.0"]);
  deepEqual(await keysOf("id\n1.0\n1.1"), ["1.0", "1.1"]);
});

Deno.test("import skips comment lines on request, and keeps line and row numbers", async () => {
  for (
    const input of [
      '# a "note\nid,v\n1,a\n# b\n2,#c\n# d\n3,e,f',
      '# a\n\n{"id":1}\n# b\n{"id":2}\n# d\nno',
    ]
  ) {
    const { first, stderr } = await preview(pieces(input), "--key {#}/{id} --comment #");
    deepEqual(first.map(({ key }) => key), ["1/1", "2/2"]);
    deepEqual(stderr.match(/^line \d/gm), ["line 7"]);
  }
  match((await preview(pieces("id,v\n# a\n1,b"), "--key {id}")).stderr, /--comment '#'/);
});

Deno.test("import keeps a string as text unless it reads back unchanged as JSON", async () => {
  const input =
    'key,value\na,41\nb,true\nc,[1]\nd,3.10\ne,12345678901234567000\nf,null\ng,"""x"""\nh,x';
  const typesOf = async (flags: string) => {
    const { first, stderr } = await preview(pieces(input), flags);
    return [first.map(({ contentType }) => contentType.split("/")[1][0]).join(""), stderr];
  };
  const [types, stderr] = await typesOf("");
  equal(types, "jjjppppp");
  match(stderr, /numbers or booleans .*--value-type text\): 2\n/);
  deepEqual(await typesOf("--value-type text"), ["pppppppp", ""]);
  deepEqual(await typesOf("--types value=string"), ["pppppppp", ""]);
  equal((await typesOf("--value-type json"))[0], "jjjjjjjp");
  equal((await typesOf("--value-type binary"))[0], "oooooooo");
  equal((await preview(pieces(input), "--types key=number")).exitCode, 2);
});
