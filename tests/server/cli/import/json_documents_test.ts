import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { pieces, preview } from "./preview.ts";

const pair = '[{"id":"a","n":1.0},{"id":"b"}]';
const pairEntries = ['item/a {"id":"a","n":1.0}', 'item/b {"id":"b"}'];
const oid = "65f000000000000000000001";

/** An input, and its entries with the flags that the error suggests. */
const layouts: Readonly<Record<string, readonly [string, readonly string[]]>> = {
  "an object keyed by ID": ['{\n"u1": {"n": 1},\n"u\\"2": {"n": 2}\n}', [
    'item/u1 {"n":1}',
    'item/u"2 {"n":2}',
  ]],
  "a nested keyed object": ['{"v":1,"users":{"a":{"n":1},"b":{"n":2}}}', [
    'item/a {"n":1}',
    'item/b {"n":2}',
  ]],
  "a nested array": [
    `{"took":2,"hits":{"max":[1,{"hits":"]"}],"hits":${pair},"z":null}}`,
    pairEntries,
  ],
  "a name with a dot": [`{"a.b":{"c":${pair}}}`, pairEntries],
  "an envelope with an ID": [`{"id":"r","data":${pair}}`, pairEntries],
  "a header before the array": [`[{"page":1},${pair}]`, pairEntries],
  "mongoexport": [
    `{"_id":{"$oid":"${oid}"},"n":{"$numberLong":"9007199254740993"},"at":{"$date":{"$numberLong":"0"}}}\n` +
    '{"_id":"b","s":"{\\"$oid\\":\\"x\\"}","n":[{"$numberDouble":"NaN"}]}\n{"_id":{"$numberInt":"3"}}',
    [
      `item/${oid} {"_id":"${oid}","n":9007199254740993,"at":"1970-01-01T00:00:00.000Z"}`,
      'item/b {"_id":"b","s":"{\\"$oid\\":\\"x\\"}","n":["NaN"]}',
      'item/3 {"_id":3}',
    ],
  ],
  "a DynamoDB export": [
    '{"Item":{"pk":{"S":"a"},"sk":{"N":"1"},"m":{"M":{"l":{"L":[{"NULL":true},{"BOOL":false}]}}},"s":{"NS":["9.50"]}}}',
    ['item/a/1 {"pk":"a","sk":1,"m":{"l":[null,false]},"s":[9.50]}'],
  ],
  "a DynamoDB scan": ['{"Items":[{"id":{"N":"7"}}],"Count":1}', ['item/7 {"id":7}']],
  "records with a repeated ID": ['{"id":1}\n{"id":1}\n', ['item/1 {"id":1}', 'item/2 {"id":1}']],
  "a table without an ID": ["city,t\nA,3\nA,4", [
    'item/1 {"city":"A","t":3}',
    'item/2 {"city":"A","t":4}',
  ]],
};
for (const [name, [input, entries]] of Object.entries(layouts)) {
  Deno.test(`import suggests flags that work for ${name}`, async () => {
    const { stderr, exitCode } = await preview([Buffer.from(input)], "");
    const flags = /such as (.*?)\. The fields/.exec(stderr)?.[1];
    ok(exitCode === 1 && flags, stderr);
    const found = await preview(pieces(input), flags);
    deepEqual([found.exitCode, found.entries], [0, entries], found.stderr);
  });
}

Deno.test("import finds nested records in a file that is longer than its sample or one record", async () => {
  const items = Array.from({ length: 9_000 }, (_, id) => ({ name: "x", id }));
  const input = [Buffer.from(JSON.stringify({ result: { items } }))];
  match((await preview(input, "")).stderr, /--records result.items --key 'item\/\{id\}'/);
  for (const flags of ["", "--max-record-size 100KiB", "--records items", "--records result"]) {
    match(
      (await preview(input, `--key {id} ${flags}`)).stderr,
      /use --records result.items$/m,
      flags,
    );
  }
  const { stdout } = await preview(
    input,
    "--key {id} --records result.items --max-record-size 1KiB",
  );
  equal(JSON.parse(stdout).entries, items.length);
});

Deno.test("import says when it stores a whole response as one record", async () => {
  const { stderr, entries } = await preview(pieces(`{"id":"r","data":${pair}}`), "--key {id}");
  equal(entries.length, 1);
  match(stderr, /one record.*--records data$/m);
});

Deno.test("import follows --records through pages, and reports a broken envelope", async () => {
  const run = (input: string) => preview(pieces(input), "--key item/{id} --records data");
  deepEqual(
    (await run('[{"data":[{"id":"a","n":1.0}]},{"data":[{"id":"b"}]}]')).entries,
    pairEntries,
  );
  for (
    const input of [
      `{"data":${pair}`,
      `{"data":${pair},"a":nul}`,
      `{"data":${pair}]`,
      '{"data":[1]}',
    ]
  ) {
    match((await run(input)).stderr, /invalid_line/, input);
  }
});

Deno.test("import takes the values of an object under their names", async () => {
  const { entries } = await preview(pieces('{"a":1.50,"b":"x","c":[null]}'), "--key {#key}");
  deepEqual(entries, ["a 1.50", 'b "x"', "c [null]"]);
});

Deno.test("import keeps type wrappers on request, and accepts keys that name them", async () => {
  const mongo = `{"_id":{"$oid":"${oid}"}}`;
  const run = (input: string, flags: string) => preview(pieces(input), flags);
  deepEqual((await run(mongo, "--key {_id.$oid} --no-unwrap")).entries, [`${oid} ${mongo}`]);
  match((await run(mongo, "--key {_id} --no-unwrap")).stderr, /\{_id\.\$oid\}/);
  const dynamo = await run('{"Item":{"pk":{"S":"a"}}}', "--key {Item.pk.S}");
  deepEqual(dynamo.entries, ['a {"pk":"a"}']);
  match(dynamo.stderr, /DynamoDB.*--no-unwrap/);
});

Deno.test("import names a response that is not the last page", async () => {
  for (
    const [input, path, field] of [
      [`{"hits":{"total":{"value":3},"hits":${pair}}}`, "hits.hits", "hits.total"],
      [`{"hits":{"total":2,"hits":${pair}}}`, "hits.hits", undefined],
      [`[{"page":1,"pages":2},${pair}]`, "1", "pages"],
      [`{"data":${pair},"links":{"next":"/2"}}`, "data", "links.next"],
      [`{"data":${pair},"links":{"next":null},"total":99}`, "data", undefined],
    ] as const
  ) {
    const { stderr, entries } = await preview(pieces(input), `--key item/{id} --records ${path}`);
    deepEqual([entries, /incomplete, because "(.*)"/.exec(stderr)?.[1]], [pairEntries, field]);
  }
});
