/**
 * Random queries with alternatives, substrings, `nocase()` and positions, compared with PostgreSQL on the same
 * documents. Each runs with the planner's choice, as a scan, and through an index. Every other query is that of a
 * tenant, whose indexes are on a pattern.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { SeededRandom } from "../../../../../storage/env/mod.ts";
import { isInstalled } from "../../../../bench/peers.ts";
import { startPostgres } from "../../../../bench/postgres.ts";
import { areProgramsRequired } from "../../../../support/installed_programs.ts";
import { createIndexes, loneNode, putAll } from "../../../../support/sharding/indexed_cluster.ts";
import { isSweep } from "../../../../support/share.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";
import { type Asked, type Clause, Drawer } from "./naive_query.ts";

const queryCount = isSweep ? 1_000 : 40;
const indexes = ["name", "city,n", "tags", "n", "nocase(name)", "nocase(city),n", "nocase(tags)"];
/** PostgreSQL 15 cannot fold case. For these letters, its simple upper case and then lower case give the same. */
const letters = [..."aAbBkK\u212asSſßẞσςΣéÉжЖȺⱥ𐐀𐐨%_ ('"];
const callers = [{ token: "root", prefix: "k/" }, { token: "tenant", prefix: "t/a/" }];
const textFields = ["name", "city", "tags"];

Deno.test({
  name: "random queries with the operators of a list screen equal those of PostgreSQL",
  ignore: !(areProgramsRequired || isInstalled("postgres")),
  async fn() {
    await using stack = new AsyncDisposableStack();
    const postgres = await startPostgres();
    stack.defer(() => postgres.kill());
    const served = stack.use(new ServedCluster(await loneNode(2)));
    const { cluster } = served;
    await served.grant("tenant", { "t/a/": "read" });
    const draw = new Drawer(new SeededRandom(1));
    const rows = ["k/", "t/a/", "t/b/"].flatMap((prefix) =>
      Array.from(
        { length: prefix === "t/b/" ? 100 : 400 },
        (_, at) => [prefix + at, documentOf(draw)] as const,
      )
    );
    for (let at = 0; at < rows.length; at += 100) await putAll(cluster, rows.slice(at, at + 100));
    for (const prefix of ["k/", "t/*/"]) await createIndexes(cluster, prefix, ...indexes);
    const queries = Array.from({ length: queryCount }, () => queryOf(draw));
    const answers = postgres.run(`
      SET client_encoding = 'UTF8';
      CREATE COLLATION letters (locale = 'C.UTF-8');
      CREATE TABLE documents (key text, value jsonb);
      INSERT INTO documents VALUES ${
        rows.map(([key, value]) => `(${literal(key)}, ${literal(JSON.stringify(value))})`)
      };
      ${queries.map((asked, number) => sqlOf(asked, callers[number % 2].prefix)).join("\n")}`)
      .trim().split("\n");

    let splitCount = 0;
    for (const [number, asked] of queries.entries()) {
      const expected: string[] = JSON.parse(answers[number]);
      const query = draw.parameters(asked)
        .map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
      const get = async (rest: string) => {
        const { token, prefix } = callers[number % 2];
        const path = `/v1/kv?prefix=${prefix}&${query}${rest}`;
        const { status, text } = await served.send(token, { path });
        equal(status, 200, text);
        return JSON.parse(Buffer.from(text, "latin1").toString());
      };
      for (const plan of ["", "&index=none", `&index=${draw.pick(indexes)}`]) {
        let page = await get(`${plan}&keys_only&limit=${1 + draw.random.below(20)}`);
        const entries = [...page.entries];
        if (page.cursor !== null) {
          const next = page.after
            ? `after=${encodeURIComponent(page.after)}`
            : `cursor=${page.cursor}`;
          page = await get(`${plan}&keys_only&limit=1000&${next}`);
          entries.push(...page.entries);
        }
        deepEqual(entries.map(({ key }) => key), expected, decodeURIComponent(query) + plan);
      }
      const { plan, matched } = await get("&count_only&explain");
      equal(matched, expected.length, decodeURIComponent(query));
      if (plan.includes(";")) splitCount++;
    }
    ok(splitCount > 0);
  },
});

function textOf(draw: Drawer, lengthMax: number): string {
  return draw.some(1, lengthMax, () => draw.pick(letters)).join("");
}

function documentOf(draw: Drawer): object {
  const sometimes = (value: unknown): unknown =>
    draw.random.below(8) > 0 ? value : draw.pick([undefined, null]);
  return {
    name: sometimes(textOf(draw, 4)),
    city: sometimes(textOf(draw, 1)),
    tags: sometimes(draw.some(0, 3, () => textOf(draw, 2))),
    n: sometimes(draw.random.below(30)),
  };
}

function queryOf(draw: Drawer): Asked {
  const test = (): Clause => {
    const field = draw.pick([...textFields, "n"]);
    const signs = ["=", "=", "=", "=", ":", "!=", "<", ">=", "absent"];
    const sign = draw.pick(field === "n" ? signs : [...signs, "^=", "*=", "*="]);
    const operand = () =>
      field === "n" ? draw.random.below(30) : textOf(draw, draw.pick([1, 1, 2]));
    const operands = draw.some(1, sign === ":" ? 3 : 1, operand);
    return { path: [field], sign, operands, isFolded: field !== "n" && draw.pick([true, false]) };
  };
  const alternatives = (one: () => Clause): Clause => {
    const anyOf = draw.some(2, 3, () => draw.some(1, draw.pick([1, 1, 2]), one));
    return { path: [], sign: "or", operands: [], anyOf };
  };
  const nested = (): Clause => draw.random.below(10) === 0 ? alternatives(test) : test();
  const order = draw.some(0, 2, () => {
    const field = draw.pick([...textFields, "n"]);
    const isFolded = field !== "n" && draw.pick([true, false]);
    return { path: [field], isFalling: draw.pick([true, false]), isFolded };
  });
  const first = draw.random.below(4) === 0 ? test() : alternatives(nested);
  return { where: [first, ...draw.some(0, draw.pick([0, 1]), test)], order };
}

function literal(value: unknown): string {
  return typeof value === "string" ? `'${value.replaceAll("'", "''")}'` : `${value}`;
}

function compared(sql: string, isFolded = false): string {
  return isFolded ? `(lower(upper(${sql} COLLATE letters)) COLLATE "C")` : sql;
}

/** Returns a table with each value of a field in the column `v`. */
function valuesSql({ path, isFolded }: Pick<Clause, "path" | "isFolded">): string {
  const value = `${path}` === "n" ? "item::numeric" : compared("(item #>> '{}')", isFolded);
  return `(SELECT ${value} AS v FROM jsonb_path_query(value, '$.${path}[*] ? (@ != null)') item) t`;
}

function conditionSql(clause: Clause): string {
  const { sign, anyOf, isFolded } = clause;
  if (anyOf) return `(${anyOf.map((all) => all.map(conditionSql).join(" AND ")).join(" OR ")})`;
  const operands = clause.operands.map((one) => compared(literal(one), isFolded));
  const tests: Record<string, string> = {
    "absent": "true",
    "!=": `v = ${operands}`,
    ":": `v IN (${operands})`,
    "^=": `starts_with(v, ${operands})`,
    "*=": `strpos(v, ${operands}) > 0`,
  };
  const not = sign === "absent" || sign === "!=" ? "NOT " : "";
  return `${not}EXISTS (SELECT FROM ${valuesSql(clause)} WHERE ${
    tests[sign] ?? `v ${sign} ${operands}`
  })`;
}

function sqlOf({ where, order }: Asked, prefix: string): string {
  const sorts = order.map((by) =>
    by.isFalling
      ? `(SELECT max(v) FROM ${valuesSql(by)}) DESC NULLS LAST`
      : `(SELECT min(v) FROM ${valuesSql(by)}) NULLS LAST`
  );
  return `SELECT coalesce(jsonb_agg(key ORDER BY ${[...sorts, "key"]}), '[]') FROM documents
    WHERE starts_with(key, ${literal(prefix)}) AND ${where.map(conditionSql).join(" AND ")};`;
}
