/**
 * Queries, indexes and partitions.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import {
  columnOf,
  type Document,
  inTurn,
  type Item,
  jsonLinesOf,
  keyOf,
  sortedKeys,
  sum,
  times,
} from "../data.ts";
import { type Feature, feature, type Programs } from "../feature.ts";

/** Lists the keys that match a condition. An empty `order` means key order. */
const queries: Programs<{ order: string; where: [string, "=" | ">=", string | number] }> = {
  http: (http, { prefix, order, where }) =>
    Array.fromAsync(
      http.pages(
        `GET /v1/kv?prefix=${prefix}&where=${where.join("")}${order && `&order=${order}`}`,
      ),
      keyOf,
    ),
  typescript: (db, { prefix, order, where }) =>
    Array.fromAsync(
      db.list({ prefix }, { where: [where], order: order ? [order] : undefined }),
      keyOf,
    ),
  python: `
    return [entry.key for entry in db.list(prefix, where=[tuple(where)], order=order or None)]`,
  cli: async (ankylo, { prefix, order, where }) =>
    jsonLinesOf(
      await ankylo(`list ${prefix} --all -w ${where.join("")}${order && ` --order=${order}`}`),
    ).map(keyOf),
};

const everyAmount: [string, ">=", number] = ["amount", ">=", 0];

/** Returns the keys by a field, with ties in key order. */
function sortedBy(prefix: string, items: readonly Item[], field: keyof Document): string[] {
  const compare = (a: unknown, b: unknown) => a === b ? 0 : (a as string) < (b as string) ? -1 : 1;
  return items.toSorted(([a, x], [b, y]) => compare(x[field], y[field]) || compare(a, b))
    .map(([id]) => prefix + id);
}

function sortedList(name: string, index: string, order: keyof Document): Feature {
  return feature({
    name,
    size: 4_000,
    shares: "data",
    async prepare(scene) {
      await scene.index(index);
      const expected = sortedBy(scene.prefix, await scene.store(scene.documents()), order);
      return { input: { order, where: everyAmount }, expected };
    },
    ...queries,
  });
}

function indexBuild(name: string, fields: string, unique: boolean): Feature {
  return feature({
    name,
    size: 3_000,
    async prepare(scene) {
      await scene.store(scene.documents());
      const verify = async () => {
        await scene.counts(scene.size, `&where=n>=0&index=${fields}`)();
        await scene.http.call(`DELETE /v1/admin/indexes?prefix=${scene.prefix}&fields=${fields}`);
      };
      return { input: { fields, unique }, verify };
    },
    http: (http, { prefix }) =>
      http.job(`PUT /v1/admin/indexes?prefix=${prefix}&fields=${fields}`, { unique }),
    ...!unique && {
      typescript: (db, { prefix }) => db.createIndex({ prefix, fields: fields.split(",") }),
      python: `db.create_index(prefix, fields.split(","))`,
      cli: (ankylo, { prefix }) => ankylo(`index create ${prefix} ${fields.replace(",", " ")}`),
    } satisfies Programs<unknown>,
  });
}

export const queryFeatures: readonly Feature[] = [
  sortedList("Sorted list with ties (documents)", "state,n", "state"),
  sortedList("Sorted list with skewed values (documents)", "owner", "owner"),
  feature({
    name: "Filtered list in key order (documents)",
    size: 5_000,
    shares: "data",
    async prepare(scene) {
      await scene.index("amount");
      const matches = (await scene.store(scene.documents())).filter(([, { amount }]) =>
        amount >= 900
      );
      const where: typeof everyAmount = ["amount", ">=", 900];
      return { input: { order: "", where }, expected: sortedKeys(scene.prefix, matches) };
    },
    ...queries,
  }),
  feature({
    name: "Sorted list without an index (documents)",
    size: 1_000,
    shares: "data",
    async prepare(scene) {
      const expected = sortedBy(scene.prefix, await scene.store(scene.documents()), "amount");
      return { input: { order: "amount", where: everyAmount }, expected };
    },
    ...queries,
    // Each page must read every match, so a program asks for one page.
    http: (http, { prefix, size }) =>
      Array.fromAsync(http.pages(`GET /v1/kv?prefix=${prefix}&order=amount&limit=${size}`), keyOf),
  }),
  feature({
    name: "Counts, totals, groups and plans (documents)",
    size: 5_000,
    shares: "data",
    async prepare(scene) {
      const values = (await scene.store(scene.documents())).map(([, value]) => value);
      const total = sum(values.map(({ amount }) => amount));
      return {
        expected: [scene.size, total, total, new Set(values.map(({ owner }) => owner)).size],
      };
    },
    async http(http, { prefix }) {
      const { groups } = await http.call(`GET /v1/kv?prefix=${prefix}&group=owner&sum=amount`);
      return [
        (await http.call(`GET /v1/kv?prefix=${prefix}&count_only&where=n>=0&explain`)).matched,
        (await http.call(`GET /v1/kv?prefix=${prefix}&count_only&sum=amount`)).sum.amount,
        sum(groups.map((group: { sum: Document }) => group.sum.amount)),
        groups.length,
      ];
    },
    async typescript(db, { prefix }) {
      const groups = await db.group({ prefix }, "owner", { sum: ["amount"] });
      equal((await db.explain({ prefix }, { where: ["n<0"] })).matched, 0);
      return [
        await db.count({ prefix }),
        (await db.totals({ prefix }, { sum: ["amount"] })).sum.amount,
        sum(groups.map(({ sum }) => sum.amount ?? NaN)),
        groups.length,
      ];
    },
    python: `
      groups = db.group(prefix, "owner", sum="amount")
      total = db.totals(prefix, sum="amount").sum["amount"]
      return [db.count(prefix), total, sum(one.sum["amount"] for one in groups), len(groups)]`,
    async cli(ankylo, { prefix }) {
      const sums = columnOf(
        await ankylo(`list ${prefix} --group owner --sum amount`),
        "sum(amount)",
      );
      return [
        JSON.parse(await ankylo(`explain ${prefix} --count -w n>=0 -o json`)).matched,
        JSON.parse(await ankylo(`list ${prefix} --sum amount -o json`)).sum.amount,
        sum(sums.map(Number)),
        sums.length,
      ];
    },
  }),
  indexBuild("Index build (documents)", "state,n", false),
  indexBuild("Unique index build (documents)", "n", true),
  feature({
    name: "Writes under a unique index (documents)",
    size: 2_000,
    async prepare(scene) {
      await scene.index("n", { unique: true });
      return {
        input: { items: scene.documents() },
        verify: scene.counts(scene.size, "&where=n>=0"),
      };
    },
    http: (http, { prefix, items }) =>
      http.batch(items.map(([id, value]) => ({ op: "set", key: prefix + id, value }))),
  }),
  feature({
    name: "Rewrites of an indexed array (elements)",
    size: 100,
    async prepare(scene) {
      await scene.index("tags");
      const tagLists = times(30, () => scene.documents().map(([id]) => id));
      return { input: { tagLists }, verify: scene.counts(1, `&where=tags=${tagLists[29][0]}`) };
    },
    http: (http, { prefix, tagLists }) =>
      inTurn(tagLists, (tags) => http.call(`PUT /v1/kv/${prefix}hot`, { tags })),
  }),
  feature({
    name: "Writes under many indexes (indexes)",
    size: 4,
    shares: "nothing",
    async prepare(scene) {
      const fields = times(scene.size, (at) => `f${at}`);
      await Promise.all(fields.map((field) => scene.index(field)));
      const valueOf = () =>
        Object.fromEntries(fields.map((name) => [name, scene.random.below(99)]));
      const items = scene.documents(1_000).map(([id]) => [id, valueOf()] as const);
      return { input: { items }, verify: scene.counts(items.length, "&where=f0>=0&index=f0") };
    },
    http: (http, { prefix, items }) =>
      http.batch(items.map(([id, value]) => ({ op: "set", key: prefix + id, value }))),
  }),
  feature({
    name: "Partition list and drops (partitions)",
    size: 50,
    async prepare(scene) {
      await scene.http.call(`PUT /v1/admin/partitions?prefix=${scene.prefix}`, { by: "segment" });
      await scene.store(
        scene.documents(20 * scene.size).map(([id, value]) => [
          `p${value.n % scene.size}/${id}`,
          value,
        ]),
      );
      return {
        input: { names: times(scene.size, (at) => `p${at}`) },
        expected: scene.size,
        verify: scene.counts(0),
      };
    },
    async http(http, { prefix, size, names }) {
      const { rules } = await http.call(`GET /v1/admin/partitions?prefix=${prefix}&limit=${size}`);
      await inTurn(
        names,
        (drop) => http.call(`POST /v1/admin/partitions?prefix=${prefix}`, { drop }),
      );
      return rules[0].partitions.length;
    },
    async cli(ankylo, { prefix, names }) {
      const listed = await ankylo(`partition list ${prefix}`);
      await ankylo(
        `shell`,
        names.map((name) => `partition drop ${prefix} ${name} --yes`).join("\n"),
      );
      return listed.match(/\bp\d+\b/g)?.length;
    },
  }),
];
