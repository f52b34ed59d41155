/**
 * Alternatives, substrings and `nocase()`: their syntax, their plans, and the upgrade.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";

const headers = { "content-type": "application/json" };

function pathOf(where: readonly string[], rest = ""): string {
  return `/v1/kv?prefix=k/${
    where.map((one) => `&where=${encodeURIComponent(one)}`).join("")
  }${rest}`;
}

function checking(where: readonly string[], isWrite = true): RequestInit {
  const mutations = isWrite ? [{ op: "set", key: "done", value: 1 }] : [];
  return { headers, body: JSON.stringify({ checks: [{ key: "k/1", where }], mutations }) };
}

for (
  const [layout, open] of Object.entries({ "4 shards": () => loneNode(4), placed: placedCluster })
) {
  Deno.test(`each alternative reads its own index, and a match counts once: ${layout}`, async () => {
    await using cluster = await open();
    const send = clientOf(cluster);
    const rows = Array.from(
      { length: 1_500 },
      (_, n) => [`k/${1_000 + n}`, { a: n % 100, b: n % 75, n }] as const,
    );
    for (let at = 0; at < rows.length; at += 200) await putAll(cluster, rows.slice(at, at + 200));
    const where = ["(a=7 or b=7)"];
    const explain = async () => (await send("GET", pathOf(where, "&explain&count_only"))).body;
    equal((await explain()).advisedIndex.fields, "a");
    await createIndexes(cluster, "k/", "a");
    deepEqual([(await explain()).plan, (await explain()).advisedIndex.fields], ["scan", "b"]);
    await createIndexes(cluster, "k/", "b");
    const { plan, examined, matched, rivals } = await explain();
    const wanted = rows.filter(([, { a, b }]) => a === 7 || b === 7);
    deepEqual([plan, examined, matched], ["index a; index b", 35, wanted.length]);
    deepEqual(rivals.map((one: { plan: string }) => one.plan), ["scan"]);
    // The clients put every `and` and `or` in parentheses of its own.
    for (
      const nested of [
        "(a=7 or (b=7 and n>=0))",
        "((a=7) or ((b=7 and (n>=0 and n<9999))))",
        "(a=7 or (b=7 or a=-1))",
        "((a=7 and (n<700 or n>=700)) or b=7)",
      ]
    ) {
      const { body } = await send("GET", pathOf([nested], "&explain&count_only"));
      deepEqual([body.examined, body.matched], [examined, matched], nested);
    }
    const { body: { sum } } = await send("GET", pathOf(where, "&sum=n"));
    equal(sum.n, wanted.reduce((total, [, { n }]) => total + n, 0));
    for (const order of ["", "&order=-n"]) {
      const keys: string[] = [];
      for (let path: string | null = pathOf(where, `${order}&limit=6`); path !== null;) {
        const { body }: Awaited<ReturnType<typeof send>> = await send("GET", path);
        keys.push(...body.entries.map(({ key }: { key: string }) => key));
        path = body.cursor && `/v1/kv?cursor=${body.cursor}`;
      }
      deepEqual(keys, (order ? wanted.toReversed() : wanted).map(([key]) => key));
    }
  });
}

Deno.test("malformed and oversized conditions are refused in queries and checks", async () => {
  await using cluster = await loneNode();
  const send = clientOf(cluster);
  const texts = [
    ...["()", "(a", "(a or )", "(a) or (b)", "(a=1 or b=2))", '(a="x or b)', "(((((a)))))"],
    ...["a=1 or b=2", "(a=1|b=2)", "(a=x or b='y')", "!(a)", "nocase(a", "nocase(nocase(a))=x"],
    ...["a*=", `a*=${"x".repeat(257)}`, `(${"a or ".repeat(32)}a)`],
  ];
  for (const text of texts) {
    equal((await send("GET", pathOf([text]))).body.parameter, "where", text);
    equal((await send("POST", "/v1/txn", checking([text]))).body.code, "invalid_request", text);
  }
  for (const parameter of ["group", "select", "sum"]) {
    equal((await send("GET", pathOf([], `&${parameter}=nocase(a)`))).body.parameter, parameter);
  }
});

Deno.test("the new forms wait for cluster version 20", async () => {
  await using cluster = await loneNode(1, { protocolVersion: 19 });
  const send = clientOf(cluster);
  await putAll(cluster, [["k/1", { a: "x", nocase: 1 }]]);
  const replies = [await send("GET", pathOf([], "&order=nocase(a)"))];
  for (const text of ["(a=x or b=1)", "a*=x", "nocase(a)=X", "nocase(a)", "!nocase(b)", "(a)"]) {
    replies.push(
      await send("GET", pathOf([text])),
      await send("POST", "/v1/txn", checking([text])),
      await send("POST", "/v1/txn", checking([text], false)),
    );
  }
  for (const { body } of replies) match(body.code, /^upgrading$/);
  ok((await send("POST", "/v1/txn", checking(["nocase=1", 'a!="(a or b)"']))).body.ok);
});
