import { deepEqual, equal, match } from "node:assert/strict";
import { harness } from "../../../support/server/harness.ts";
import { withApp } from "../../../support/server/real_node.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

async function ask(...conditions: string[]): Promise<{ status: number; warning: string | null }> {
  const query = conditions.map((one) => `where=${encodeURIComponent(one)}`).join("&");
  const { status, headers } = await harness().send("GET", `/v1/kv?count_only&${query}`);
  return { status, warning: headers.get("ankylo-warning") };
}

const mistakes: readonly (readonly [advice: RegExp, status: number, conditions: string[]])[] = [
  [/double quotes/, 200, [
    "s='CA'",
    "s!='CA'",
    "s^='C'",
    "s:'CA','TX'",
    "s=`CA`",
    "s=“CA”",
    "/2='a'",
  ]],
  [/!= for not equal/, 200, ["s<>CA", 's<>"CA"', "n<>1", "n!==1"]],
  [/= for equal/, 200, ["s==CA", "n===1", "n:=1"]],
  [/comparisons are/, 200, ["n=>1", "n=<1", "n:>1"]],
  [/remove the spaces/, 200, ["n> 40", "s:CA, TX", 's= "CA"', "s=CA ", "n:1, 2"]],
  [/separately/, 200, ["s=CA AND n>1", "n>1 and n<5", 's="CA" AND t="x"', "s=CA&&n=1", "s=CA,n=1"]],
  [/separately/, 200, ["s=CA and t is null", "1<n<5", "n=1 ORDER BY n", "n=1 limit 5"]],
  [/no OR/, 200, ["s=CA OR s=TX", "s=ca or s=tx", "s=CA OR TX", "n=1 or 2", "n=1||n=2"]],
  [/no wildcards/, 200, ["s=C%", "s=%A%", "s^=C%", "s=C*", "s=~^C"]],
  [/null or absent/, 200, ["s=null", "s!=NULL", "s:CA,null"]],
  [/write a list/, 200, ["s:(CA,TX)", "n=[1,2]", "s=('CA','TX')", "n=1,2", "n=ANY(1,2)"]],
  [/lower case/, 200, ["b=TRUE", "b=False"]],
  [/as in JSON/, 200, ["n>.5", "n>1,000", "n<=$5", "n>+5"]],
  [/no arithmetic/, 200, ["n>60*60", "n<1+2"]],
  [/no placeholders/, 200, ["s=?"]],
  [/separately/, 200, ["s=CA&n=1", "n>1&n<5"]],
  [/semicolon/, 200, ["n=1;"]],
  [/no functions/, 200, ["t<now()", "t>CURRENT_DATE", "t>DATE '2020-01-01'"]],
  [/no casts/, 200, ["n::int>1"]],
  [/nested field/, 200, ["doc->>'s'='CA'"]],
  [/field's name/, 200, ['"s=CA"']],
  [/remove the spaces/, 400, ["s = CA", " s=CA"]],
  [/null or absent/, 400, ["s IS NULL", "s is not null"]],
  [/write a list/, 400, ["s IN ('CA','TX')", "n in(1,2)"]],
  [/excluded value/, 400, ["n NOT IN (1,2)"]],
  [/no wildcards/, 400, ["s LIKE 'C%'"]],
  [/two conditions/, 400, ["n BETWEEN 1 AND 2"]],
  [/negate/, 400, ["NOT s=CA"]],
  [/no functions/, 400, ["lower(s)=ca"]],
];

Deno.test("a condition written as in SQL gets a warning with its remedy", async () => {
  for (const [advice, status, conditions] of mistakes) {
    for (const condition of conditions) {
      const found = await ask(condition);
      equal(found.status, status, condition);
      match(`${found.warning}`, /^sql_condition: /, condition);
      match(`${found.warning}`, advice, `${condition}: ${found.warning}`);
    }
  }
});

Deno.test("ordinary conditions and quoted operands get no warning", async () => {
  const conditions = [
    ...["s", "!s", "s=", "s=CA", "n>=-1.5e3", "b=true", "s:CA,TX", 's:"a, b",c', "/2=null"],
    ...["s=Trinidad and Tobago", "s=Trick or Treat", "s=Washington, DC", "s=O'Brien", "s=50%"],
    ...["s='s-Hertogenbosch", "t>=2026-01-01T10:00:00+01:00", "s=https://a.example/?b=1&c=2"],
    ...[`s="'CA'"`, 's="null"', 's="C%"', 's="a AND b=1"', '"first name"=Ada', '"is in (x)"=1'],
    ...["s=AT&T", "s=$5", "s=Why?", "d>2026-01"],
    ...["zip=01010", "phone=+43660", "s=YQ==", "s=Frankfurt (Oder)", "s^=null", "s=a@b.example"],
  ];
  for (const condition of conditions) {
    deepEqual(await ask(condition), { status: 200, warning: null }, condition);
  }
});

Deno.test("each suspect condition has its own warning, and results do not change", async () => {
  equal((await ask("s='Zürich\n'", "n>1", "n<>2")).warning?.match(/sql_condition: /g)?.length, 2);
  const h = harness();
  const mutations = ["CA", "'CA'"].map((s) => ({ op: "set", key: s, value: { s } }));
  await h.post("/v1/txn", { mutations });
  const { entries } = await (await h.send("GET", "/v1/kv?where=s='CA'")).json();
  deepEqual(entries.map(({ key }: { key: string }) => key), ["'CA'"]);
});

Deno.test("a check with a condition written as in SQL gets a warning, whether or not it holds", () =>
  withApp(new MemoryDisk(), async (app) => {
    const post = (body: object) =>
      app.request("http://127.0.0.1/v1/txn", {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
    await post({ mutations: [{ op: "set", key: "a", value: { s: "CA" } }] });
    const cases = [["s='CA'", 409, true], ["s!='CA'", 200, true], ["s = CA", 400, true], [
      "s=CA",
      200,
      false,
    ]];
    for (const [condition, ...expected] of cases) {
      const { status, headers } = await post({ checks: [{ key: "a", where: [condition] }] });
      deepEqual([status, headers.has("ankylo-warning")], expected, `${condition}`);
    }
  }));
