import { deepEqual, equal, match } from "node:assert/strict";
import { harness, problem } from "../../../../support/server/harness.ts";
import { withApp } from "../../../../support/server/real_node.ts";
import { MemoryDisk } from "../../../../support/storage/memory_disk.ts";

function whereOf(condition: string): string {
  return `where=${encodeURIComponent(condition)}`;
}

const mistakes: readonly (readonly [advice: RegExp, conditions: readonly string[]])[] = [
  [/double quotes/, ["s='CA'", "s!='CA'", "s^='C'", "s:'CA','TX'", "s=`CA`", "s=“CA”", "/2='a'"]],
  [/double quotes/, ['s="CA', "n>.5", "n<=$5", "s=?", "n=1;", "s=~^C", "t>DATE '2020-01-01'"]],
  [/an operator/, ["s<>CA", "n!==1", "s==CA", "n:=1", "n=>1", "s=CA&&n=1", "1<n<5", "n::int>1"]],
  [/a space/, ["n> 40", "s:CA, TX", 's= "CA"', "s=CA "]],
  [/separately/, ["s=CA AND n>1", 's="CA" AND t="x"', "s!=ca or tx", "n=1 OR 2"]],
  [/no wildcards/, ["s=C%", "s=%A%", "s^=C%", "s=C*"]],
  [/null or absent/, ["s=null", "s!=NULL", "s:CA,null"]],
  [/a:1,2/, ["s:(CA,TX)", "n=[1,2]", "n=1,2", "n>1,000", "t<now()"]],
  [/lower case/, ["b=TRUE", "b=False"]],
  [/is empty/, ["s=", "s!=", "s^=", "s:a,"]],
  [/one of the forms/, ["s = CA", "s IS NULL", "s IN ('CA','TX')", "NOT s=CA", "lower(s)=ca"]],
];

Deno.test("text that could be syntax is refused without quotes, with its remedy", async () => {
  const h = harness();
  for (const [advice, conditions] of mistakes) {
    for (const condition of conditions) {
      const response = await h.send("GET", `/v1/kv?${whereOf(condition)}`);
      match(`${(await problem(response, 400, "invalid_request")).detail}`, advice, condition);
    }
  }
});

Deno.test("plain text, literals and quoted operands are accepted", async () => {
  const h = harness();
  const conditions = [
    ...["s", "!s", 's=""', "s=CA", "n>=-1.5e3", "b=true", "s:CA,TX", 's:"a, b",c', "/2=null"],
    ...["s=New York", "s=Washington, DC", "s=O'Brien", "s=AT&T", "s=Why?", "s=Zürich", "s=東京"],
    ...["t>=2026-01-01T10:00:00+01:00", "s=https://a.example/b", "d>2026-01", "v=1.2.3"],
    ...[`s="'CA'"`, 's="null"', 's="C%"', 's="a AND b=1"', '"first name"=Ada', '"is in (x)"=1'],
    ...["zip=01010", "phone=+43660", "s^=null", "s=a@b.example"],
  ];
  for (const condition of conditions) {
    equal((await h.send("GET", `/v1/kv?${whereOf(condition)}`)).status, 200, condition);
  }
});

Deno.test("a guard with single quotes writes nothing", () =>
  withApp(new MemoryDisk(), async (app) => {
    const post = (body: object) =>
      app.request("http://127.0.0.1/v1/txn", {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
    await post({ mutations: [{ op: "set", key: "a", value: { state: "shipped" } }] });
    const statuses = [];
    for (const condition of ["state!='shipped'", "state!=shipped", "state=shipped"]) {
      const checks = [{ key: "a", where: [condition] }];
      statuses.push((await post({ checks, mutations: [{ op: "delete", key: "a" }] })).status);
    }
    deepEqual(statuses, [400, 409, 200]);
  }));

Deno.test("an operand gets a warning if its field has such values only in another type", async () => {
  const h = harness();
  const values = [
    { year: "1982", zip: 1010, paid: "true", open: true, result: "pending", mixed: "7" },
    { year: "unknown", zip: 1020, paid: "false", open: false, result: "pending", mixed: 7 },
  ];
  await h.post("/v1/txn", {
    mutations: values.map((value, at) => ({ op: "set", key: `song/${at}`, value })),
  });
  for (const condition of [
    "year>=2000",
    "year!=1982",
    "result>5",
    'zip="1010"',
    "paid=true",
    'open="true"',
  ]) {
    for (const shape of ["count_only", "limit=1", "group=zip"]) {
      const response = await h.send("GET", `/v1/kv?${shape}&${whereOf(condition)}`);
      equal(response.status, 200);
      match(`${response.headers.get("ankylo-warning")}`, /^mistyped_operand: .*quotes/, condition);
    }
  }
  const counts = { 'year<"2000"': 1, "mixed>9": 0, 'year:1,"1"': 0, "zip!=1": 2 };
  for (const [condition, expected] of Object.entries(counts)) {
    const response = await h.send("GET", `/v1/kv?count_only&${whereOf(condition)}`);
    const warning = response.headers.get("ankylo-warning");
    deepEqual([(await response.json()).count, warning], [expected, null], condition);
  }
});
