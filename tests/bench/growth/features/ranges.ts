/**
 * Lists and deletes of ranges.
 *
 * @module
 */
import { columnOf, first, inTurn, jsonLinesOf, keyOf, sortedKeys, textOf, times } from "../data.ts";
import { type Feature, feature, type Programs } from "../feature.ts";
import type { Scene } from "../scene.ts";

const lists: Programs<unknown> = {
  http: (http, { prefix }) =>
    Array.fromAsync(http.pages(`GET /v1/kv?prefix=${prefix}&limit=500`), keyOf),
  typescript: (db, { prefix }) => Array.fromAsync(db.list({ prefix }), keyOf),
  python: `return [entry.key for entry in db.list(prefix)]`,
  cli: async (ankylo, { prefix }) => jsonLinesOf(await ankylo(`list ${prefix} --all`)).map(keyOf),
  async etcd(etcd, { prefix }) {
    const keys: string[] = [];
    for (let [key, revision] = [prefix, 0n];; key = `${keys.at(-1)}\0`) {
      const page = await etcd.call("KV/Range", {
        ...etcd.span(prefix),
        key,
        revision,
        limit: 500n,
      });
      for (const { key } of page.kvs) keys.push(etcd.text(key));
      revision ||= page.header.revision;
      if (!page.more) return keys;
    }
  },
};

async function storeDocuments(scene: Scene): Promise<{ expected: string[] }> {
  return { expected: sortedKeys(scene.prefix, await scene.store(scene.documents())) };
}

export const rangeFeatures: readonly Feature[] = [
  feature({
    name: "List (keys)",
    size: 8_000,
    sizes: { kv: 4_000, memory: 4_000 },
    shares: "data",
    prepare: storeDocuments,
    ...lists,
    memory: true,
    kv: (kv, { prefix }) =>
      Array.fromAsync(kv.list({ prefix: [prefix] }), ({ key }) => key.join("")),
  }),
  feature({
    name: "List of 16 shards on disk (keys)",
    size: 4_000,
    shares: "data",
    flags: () => ["--shards", "16", "--memtable-size", "1MiB"],
    prepare: storeDocuments,
    http: lists.http,
    etcd: lists.etcd,
  }),
  feature({
    name: "List of 100 kB values (keys)",
    size: 50,
    shares: "data",
    async prepare(scene) {
      const text = textOf(scene.random, 100_000);
      const items = scene.documents().map(([id]) => [id, { text }] as const);
      return { expected: sortedKeys(scene.prefix, await scene.store(items, { batchSize: 50 })) };
    },
    ...lists,
  }),
  feature({
    name: "One page or table (keys)",
    size: 1_000,
    shares: "data",
    prepare: storeDocuments,
    typescript: async (db, { prefix, size }) =>
      (await db.page({ prefix }, { limit: size })).entries.map(keyOf),
    python: `return [entry.key for entry in db.page(prefix, limit=size).entries]`,
    cli: async (ankylo, { prefix, size }) =>
      columnOf(await ankylo(`list ${prefix} --limit ${size}`), "key"),
  }),
  feature({
    name: "Export (keys)",
    size: 8_000,
    shares: "data",
    prepare: storeDocuments,
    async http(http, { prefix }) {
      const headers = { accept: "application/x-ndjson" };
      return jsonLinesOf(await http.call(`GET /v1/kv?prefix=${prefix}`, undefined, headers)).map(
        keyOf,
      );
    },
    cli: async (ankylo, { prefix }) => jsonLinesOf(await ankylo(`export ${prefix}`)).map(keyOf),
  }),
  feature({
    name: "Export of a large value (kB)",
    size: 1_500,
    shares: "data",
    async prepare(scene) {
      await scene.store([["large", textOf(scene.random, scene.size * 1_000)]]);
      return { expected: scene.size * 1_000 };
    },
    cli: async (ankylo, { prefix }) => JSON.parse(await ankylo(`export ${prefix}`)).value.length,
  }),
  feature({
    name: "Folders (folders)",
    size: 2_000,
    shares: "data",
    async prepare(scene) {
      await scene.store(scene.documents().flatMap(([id]) => [[`${id}/a`, 1], [`${id}/b`, 2]]));
      return { expected: scene.size };
    },
    async http(http, { prefix }) {
      for (let [count, start] = [0, prefix];;) {
        const { folders, next } = await http.call(
          `GET /v1/kv?prefix=${prefix}&delimiter=/&start=${start}`,
        );
        [count, start] = [count + folders.length, next];
        if (next === null) return count;
      }
    },
    typescript: async (db, { prefix }) => (await db.children(prefix).toArray()).length,
    memory: true,
  }),
  feature({
    name: "Read and delete the first key (keys)",
    size: 80,
    sizes: { memory: 500 },
    async prepare(scene) {
      const items = await scene.store(scene.documents());
      return {
        input: { turns: times(scene.size, () => 1) },
        expected: sortedKeys(scene.prefix, items),
      };
    },
    typescript: (db, { prefix, turns }) =>
      inTurn(turns, async (limit) => {
        const [{ key }] = await db.list({ prefix }, { limit }).toArray();
        await db.delete(key);
        return key;
      }),
    memory: true,
    kv: (kv, { prefix, turns }) =>
      inTurn(turns, async (limit) => {
        const [key] = await first(kv.list({ prefix: [prefix] }, { limit }), 1, ({ key }) => key);
        await kv.delete(key);
        return key.join("");
      }),
  }),
  feature({
    name: "Indexed range delete (keys)",
    size: 2_000,
    async prepare(scene) {
      await scene.index("owner");
      await scene.store(scene.documents());
      return { expected: scene.size, verify: scene.counts(0) };
    },
    http: (http, { prefix }) => http.repeat(`DELETE /v1/kv?prefix=${prefix}&limit=1000`, "deleted"),
    typescript: (db, { prefix }) => db.deleteAll({ prefix }),
    python: `return db.delete_all(prefix)`,
    cli: async (ankylo, { prefix }) =>
      JSON.parse(await ankylo(`del --prefix ${prefix} --yes -o json`)).deleted,
    etcd: async (etcd, { prefix }) =>
      Number((await etcd.call("KV/DeleteRange", etcd.span(prefix))).deleted),
  }),
];
