/**
 * Reads and writes of single keys.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { chunks, type Document, each, inTurn, shuffled, sum, textOf, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";

export const keyFeatures: readonly Feature[] = [
  feature({
    name: "Put, get and delete (keys)",
    size: 80,
    sizes: { typescript: 200, memory: 500, python: 30, cli: 8 },
    prepare(scene) {
      const items = scene.documents();
      const expected = items.map(([, { n }]) => n);
      return { input: { items }, expected, verify: scene.counts(0) };
    },
    http: (http, { prefix, items }) =>
      each(items, async ([id, value]) => {
        await http.call(`PUT /v1/kv/${prefix}${id}`, value);
        const { n } = await http.call(`GET /v1/kv/${prefix}${id}`);
        await http.call(`DELETE /v1/kv/${prefix}${id}`);
        return n;
      }),
    typescript: (db, { prefix, items }) =>
      each(items, async ([id, value]) => {
        await db.set(prefix + id, value);
        const entry = await db.getEntry<Document>(prefix + id);
        await db.delete(prefix + id);
        return entry?.value.n;
      }),
    memory: true,
    python: `
      for id, value in items:
          db.set(prefix + id, value)
      found = [db.get_entry(prefix + id).value["n"] for id, _ in items]
      for id, _ in items:
          db.delete(prefix + id)
      return found`,
    async cli(ankylo, { prefix, items }) {
      const lines = items.flatMap(([id, value]) => [
        `put ${prefix}${id} '${JSON.stringify(value)}' -t json`,
        `get ${prefix}${id}`,
        `del ${prefix}${id}`,
      ]);
      const output = await ankylo(`shell`, lines.join("\n"));
      return Array.from(output.matchAll(/"n":(\d+)/g), ([, n]) => Number(n));
    },
    etcd: (etcd, { prefix, items }) =>
      each(items, async ([id, value]) => {
        await etcd.call("KV/Put", { key: prefix + id, value: JSON.stringify(value) });
        const { kvs } = await etcd.call("KV/Range", { key: prefix + id });
        await etcd.call("KV/DeleteRange", { key: prefix + id });
        return JSON.parse(etcd.text(kvs[0].value)).n;
      }),
    kv: (kv, { prefix, items }) =>
      each(items, async ([id, value]) => {
        await kv.set([prefix, id], value);
        const entry = await kv.get<Document>([prefix, id]);
        await kv.delete([prefix, id]);
        return entry.value?.n;
      }),
  }),
  feature({
    name: "Bulk reads (keys)",
    size: 3_000,
    shares: "data",
    async prepare(scene) {
      const items = shuffled(scene.random, await scene.store(scene.documents()));
      return { input: { ids: items.map(([id]) => id) }, expected: items.map(([, { n }]) => n) };
    },
    http: async (http, { prefix, ids }) =>
      (await inTurn(chunks(ids, 10_000), (ids) =>
        http.call("POST /v1/batch", {
          operations: ids.map((id) => ({ op: "get", key: prefix + id })),
        }))).flatMap(({ results }) => results).map(({ value }) => value.n),
    typescript: (db, { prefix, ids }) =>
      Promise.all(ids.map(async (id) => (await db.get<Document>(prefix + id))?.n)),
    python: `return [value["n"] for value in db.get_many([prefix + id for id in ids])]`,
    kv: async (kv, { prefix, ids }) =>
      (await each(chunks(ids, 10), (ids) => kv.getMany<Document[]>(ids.map((id) => [prefix, id]))))
        .flat().map(({ value }) => value?.n),
  }),
  feature({
    name: "Gets in turn (gets and stored keys ÷ 10)",
    size: 200,
    shares: "data",
    async prepare(scene) {
      const items = (await scene.store(scene.documents(10 * scene.size))).slice(0, scene.size);
      return { input: { ids: items.map(([id]) => id) }, expected: items.map(([, { n }]) => n) };
    },
    typescript: (db, { prefix, ids }) =>
      inTurn(ids, async (id) => (await db.get<Document>(prefix + id))?.n),
    memory: true,
    python: `return [db.get(prefix + id)["n"] for id in ids]`,
  }),
  feature({
    name: "Bulk writes (keys)",
    size: 3_000,
    sizes: { python: 1_000 },
    prepare: (scene) => ({ input: { items: scene.documents() }, verify: scene.counts(scene.size) }),
    http: (http, { prefix, items }) =>
      http.batch(items.map(([id, value]) => ({ op: "set", key: prefix + id, value })), 10_000),
    typescript: (db, { prefix, items }) =>
      Promise.all(items.map(([id, value]) => db.set(prefix + id, value))),
    python: `await asyncio.gather(*(db.set(prefix + id, value) for id, value in items))`,
  }),
  feature({
    name: "Hot counter (increments)",
    size: 200,
    sizes: { http: 3_000, typescript: 2_000, memory: 3_000, python: 80, cli: 20 },
    prepare({ random, size }) {
      const amounts = times(size, () => random.below(100));
      return { input: { amounts }, expected: sum(amounts) };
    },
    async http(http, { prefix, amounts }) {
      const adds = amounts.map((value) => ({ op: "add", key: `${prefix}hot`, value }));
      return (await http.batch(adds)).at(-1).value;
    },
    typescript: async (db, { prefix, amounts }) =>
      (await Promise.all(amounts.map((amount) => db.add(`${prefix}hot`, amount)))).at(-1),
    memory: true,
    python: `return [db.add(prefix + "hot", amount) for amount in amounts][-1]`,
    async cli(ankylo, { prefix, amounts }) {
      const lines = amounts.map((amount) => `incr ${prefix}hot ${amount}`);
      return Number((await ankylo(`shell`, lines.join("\n"))).trim().split("\n").at(-1));
    },
    async kv(kv, { prefix, amounts }) {
      await each(amounts, (amount) => kv.atomic().sum([prefix, "hot"], BigInt(amount)).commit());
      return Number((await kv.get<Deno.KvU64>([prefix, "hot"])).value?.value);
    },
  }),
  feature({
    name: "Edits and TTLs (keys)",
    size: 500,
    sizes: { typescript: 150, python: 25, cli: 8 },
    async prepare(scene) {
      const ids = (await scene.store(scene.documents())).map(([id]) => id);
      return {
        input: { ids },
        expected: scene.size,
        verify: scene.counts(scene.size, "&where=seen=1"),
      };
    },
    http: async (http, { prefix, ids }) =>
      (await http.batch(ids.flatMap((id) => [
        { op: "merge", key: prefix + id, value: { seen: 5 } },
        { op: "min", key: prefix + id, field: "seen", value: 1 },
        { op: "touch", key: prefix + id, ttl: "1h" },
      ]))).filter(({ touched }) => touched).length,
    typescript: async (db, { prefix, ids }) =>
      (await each(ids, async (id) => {
        await db.max(prefix + id, 5, { field: "seen" });
        await db.min(prefix + id, 1, { field: "seen" });
        await db.append(`log/${prefix}${id}`, id);
        return await db.touch(prefix + id, "1h");
      })).filter(Boolean).length,
    memory: true,
    python: `
      for id in ids:
          db.merge(prefix + id, {"seen": 1})
          db.touch(prefix + id, 3600)
      return sum(db.ttl(prefix + id) is not None for id in ids)`,
    async cli(ankylo, { prefix, ids }) {
      const lines = ids.flatMap((id) => [
        `patch ${prefix}${id} '{"seen":1}'`,
        `touch ${prefix}${id} 1h`,
        `ttl ${prefix}${id}`,
      ]);
      return (await ankylo(`shell`, lines.join("\n"))).match(/^3\d{3}$/gm)?.length;
    },
  }),
  feature({
    name: "JSON Patch (operations)",
    size: 1_000,
    async prepare(scene) {
      const ids = (await scene.store(times(10, (at) => [`${at}`, { list: [] }]))).map(([id]) => id);
      const patch = scene.documents().map(([id, { n }], at) => ({
        op: "add" as const,
        path: at % 2 ? `/${id}` : `/list/${scene.random.below(at / 2 + 1)}`,
        value: n,
      }));
      const { path, value } = patch[patch.length - 1];
      const verify = scene.counts(ids.length, `&where=${path.slice(1)}=${value}`);
      return { input: { ids, patch }, verify };
    },
    http: (http, { prefix, ids, patch }) =>
      inTurn(ids, (id) => http.call(`PATCH /v1/kv/${prefix}${id}`, patch)),
    typescript: (db, { prefix, ids, patch }) => inTurn(ids, (id) => db.patch(prefix + id, patch)),
    python: `return [db.patch(prefix + id, patch) for id in ids]`,
    cli: (ankylo, { prefix, ids, patch }) =>
      ankylo(
        `shell`,
        ids.map((id) => `patch ${prefix}${id} '${JSON.stringify(patch)}'`).join("\n"),
      ),
  }),
  feature({
    name: "Merge into a wide document (fields)",
    size: 10_000,
    async prepare(scene) {
      const fields = scene.documents().map(([id, { n }]) => [id, n] as const);
      await scene.store([["wide", Object.fromEntries(fields.slice(scene.size / 4))]]);
      const patch = Object.fromEntries(fields.slice(0, scene.size / 2));
      const verify = async () =>
        deepEqual(
          await scene.http.call(`GET /v1/kv/${scene.prefix}wide`),
          Object.fromEntries(fields),
        );
      return { input: { patch }, verify };
    },
    http: (http, { prefix, patch }) => http.call(`PATCH /v1/kv/${prefix}wide`, patch),
    typescript: (db, { prefix, patch }) => db.merge(`${prefix}wide`, patch),
    python: `db.merge(prefix + "wide", patch)`,
    cli: (ankylo, { prefix, patch }) => ankylo(`patch ${prefix}wide -f -`, JSON.stringify(patch)),
  }),
  feature({
    name: "Put and get a large value (kB)",
    size: 1_500,
    sizes: { memory: 100 },
    prepare({ random, size }) {
      return { input: { text: textOf(random, size * 1_000) }, expected: true };
    },
    async http(http, { prefix, text }) {
      await http.call(`PUT /v1/kv/${prefix}large`, { text });
      return (await http.call(`GET /v1/kv/${prefix}large`)).text === text;
    },
    async typescript(db, { prefix, text }) {
      await db.set(`${prefix}large`, { text });
      return (await db.get<{ text: string }>(`${prefix}large`))?.text === text;
    },
    memory: true,
    python: `
      db.set(prefix + "large", {"text": text})
      return db.get(prefix + "large")["text"] == text`,
    async cli(ankylo, { prefix, text }) {
      await ankylo(`put ${prefix}large -f -`, text);
      return await ankylo(`get ${prefix}large`) === text;
    },
    async etcd(etcd, { prefix, text }) {
      await etcd.call("KV/Put", { key: `${prefix}large`, value: text });
      const { kvs } = await etcd.call("KV/Range", { key: `${prefix}large` });
      return etcd.text(kvs[0].value) === text;
    },
  }),
  feature({
    name: "Expiry (keys)",
    size: 3_000,
    prepare: (scene) => ({ input: { items: scene.documents() }, verify: scene.counts(0) }),
    async node(scene, { prefix, items }) {
      const changes = await scene.http.watch(`GET /v1/watch?prefix=${prefix}`);
      await scene.store(items, { ttl: "200ms" });
      let expiredCount = 0;
      for await (const { type } of changes) {
        if (type === "expire" && ++expiredCount === items.length) break;
      }
      equal(expiredCount, items.length);
    },
  }),
];
