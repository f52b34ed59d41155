/**
 * Watches, mirrors and long polls.
 *
 * @module
 */
import { versionOf } from "../../../datasets/api.ts";
import { chunks, each, first, inTurn, jsonLinesOf, keyOf, sum, textOf, times } from "../data.ts";
import { type Feature, feature, type Programs } from "../feature.ts";

/** Returns the total length of the values of `count` changes, as text. */
const resumed: Programs<{ from: string; count: number }> = {
  http: async (http, { prefix, from, count }) =>
    sum(
      await first(await http.watch(`GET /v1/watch?prefix=${prefix}&from=${from}`), count, lengthOf),
    ),
  typescript: async (db, { prefix, from, count }) =>
    sum(await first(db.watch({ prefix }, { from }), count, lengthOf)),
  python: `
    lengths = []
    with db.watch(prefix, after=globals()["from"]) as watch:
        while len(lengths) < count:
            lengths += [len(str(change.value)) for change in next(watch)]
    return sum(lengths)`,
  cli: async (ankylo, { prefix, from, count }) =>
    sum(
      jsonLinesOf(await ankylo(`watch --prefix ${prefix} --from ${from} -n ${count} -o json`)).map(
        lengthOf,
      ),
    ),
  async etcd(etcd, { prefix, from, count }) {
    const request = {
      ...etcd.span(prefix),
      startRevision: BigInt(versionOf(from) + 1),
      prevKv: true,
    };
    return sum((await etcd.watch(request, count)).map(({ kv }) => kv.value.length));
  },
};

function lengthOf(change: object): number {
  return "value" in change ? `${change.value}`.length : NaN;
}

export const watchFeatures: readonly Feature[] = [
  feature({
    name: "Resumed watch of a hot key (versions)",
    size: 6_000,
    shares: "data",
    async prepare(scene) {
      const from = await scene.now();
      await scene.storeVersions();
      const expected = sum(times(scene.size, (value) => lengthOf({ value })));
      return { input: { from, count: scene.size }, expected };
    },
    ...resumed,
  }),
  feature({
    name: "Resumed watch of one commit (keys)",
    size: 1_000,
    shares: "data",
    async prepare(scene) {
      const from = await scene.now();
      const mutations = scene.documents().map(([id, { note }]) => ({
        op: "set",
        key: scene.prefix + id,
        value: note,
      }));
      await scene.http.call("POST /v1/txn", { mutations });
      return { input: { from, count: scene.size }, expected: sum(mutations.map(lengthOf)) };
    },
    ...resumed,
  }),
  feature({
    name: "Watch of a large value (kB)",
    size: 1_500,
    shares: "data",
    async prepare(scene) {
      const from = await scene.now();
      await scene.store([["large", textOf(scene.random, scene.size * 1_000)]]);
      return { input: { from, count: 1 }, expected: scene.size * 1_000 };
    },
    ...resumed,
  }),
  feature({
    name: "Initial entries and mirrors (keys)",
    size: 4_000,
    shares: "data",
    prepare: async (scene) => ({ expected: (await scene.store(scene.documents())).length }),
    http: async (http, { prefix, size }) =>
      new Set(await first(await http.watch(`GET /v1/watch?prefix=${prefix}&initial`), size, keyOf))
        .size,
    async typescript(db, { prefix }) {
      await using mirror = await db.mirror({ prefix });
      return mirror.size;
    },
    memory: true,
    python: `
      with db.watch(prefix, initial=True) as watch:
          return len(next(watch))`,
    cli: async (ankylo, { prefix, size }) =>
      jsonLinesOf(await ankylo(`watch --prefix ${prefix} --initial -n ${size} -o json`)).length,
  }),
  feature({
    name: "Live watch of a hot key (changes)",
    size: 2_000,
    sizes: { kv: 200 },
    prepare: ({ size }) => ({ input: { values: times(size, (at) => at + 1) }, expected: size }),
    async http(http, { prefix, size, values }) {
      const seen = first(
        await http.watch(`GET /v1/watch?prefix=${prefix}&prev`),
        size,
        ({ value }) => value,
      );
      await http.batch(values.map((value) => ({ op: "set", key: `${prefix}hot`, value })));
      return (await seen).at(-1);
    },
    async typescript(db, { prefix, size, values }) {
      const from = await db.set(`${prefix}hot`, 0);
      const seen = first(
        db.watch({ prefix }, { from }),
        size,
        (one) => "value" in one && one.value,
      );
      await Promise.all(values.map((value) => db.set(`${prefix}hot`, value)));
      return (await seen).at(-1);
    },
    memory: true,
    async kv(kv, { prefix, size, values }) {
      const written = each(values, () => kv.atomic().sum([prefix, "hot"], 1n).commit());
      let count = 0;
      for await (const [{ value }] of kv.watch<[Deno.KvU64]>([[prefix, "hot"]])) {
        if ((count = Number(value?.value)) === size) break;
      }
      await written;
      return count;
    },
  }),
  feature({
    name: "Idle watches, then a change for each (watches)",
    size: 200,
    sizes: { etcd: 500, typescript: 150, kv: 100, python: 80 },
    prepare(scene) {
      const ids = scene.documents().map(([id]) => id);
      return { input: { ids, url: scene.http.url }, expected: ids.map((id) => scene.prefix + id) };
    },
    async http(http, { prefix, ids }) {
      const watches = await each(ids, (id) => http.watch(`GET /v1/watch?key=${prefix}${id}`));
      await http.batch(ids.map((id) => ({ op: "set", key: prefix + id, value: 1 })));
      return (await each(watches, (changes) => first(changes, 1, keyOf))).flat();
    },
    async typescript(db, { prefix, ids }) {
      const seen: Promise<unknown[]>[] = [];
      await each(
        ids,
        (id, at) =>
          new Promise((onReady) =>
            seen[at] = first(db.watch({ key: prefix + id }, { onReady }), 1, keyOf)
          ),
      );
      await Promise.all(ids.map((id) => db.set(prefix + id, 1)));
      return (await Promise.all(seen)).flat();
    },
    python: `
      watches = [await db.watch(key=prefix + id) for id in ids]
      await db.set_many({prefix + id: 1 for id in ids})
      return [(await watch.get())[0].key for watch in watches]`,
    async etcd(etcd, { prefix, size, ids }) {
      const keys: string[] = [];
      const requests = ids.map((id, at) => ({
        createRequest: { key: prefix + id, watchId: BigInt(at + 1) },
      }));
      let [createdCount, seenCount, written] = [0, 0, Promise.resolve<unknown>(undefined)];
      await etcd.stream("Watch/Watch", requests, ({ created, watchId, events }) => {
        if (created && ++createdCount === size) {
          written = each(ids, (id) => etcd.call("KV/Put", { key: prefix + id, value: "1" }));
        }
        for (const { kv } of events) keys[Number(watchId) - 1] = etcd.text(kv.key);
        return (seenCount += events.length) === size;
      });
      await written;
      return keys;
    },
    async kv(kv, { prefix, ids, url }) {
      // A connection has only 200 streams.
      const readers = (await inTurn(chunks(ids, 100), async (ids) => {
        const own = await Deno.openKv(url);
        return ids.map((id) => own.watch([[prefix, id]]).getReader());
      })).flat();
      await each(readers, (reader) => reader.read());
      await each(ids, (id) => kv.set([prefix, id], 1));
      return await each(readers, async (reader) => {
        const { value } = await reader.read();
        await reader.cancel();
        return value?.[0].key.join("");
      });
    },
  }),
  feature({
    name: "Long polls of one key (requests)",
    size: 300,
    prepare: ({ size }) => ({ expected: times(size, () => 1) }),
    async http(http, { prefix, size }) {
      const { versionstamp } = await http.call(`PUT /v1/kv/${prefix}hot`, 0);
      const polls = await each(times(size, () => `after=${versionstamp}`), async (after) => {
        const poll = http.call(`GET /v1/kv/${prefix}hot?wait=2m&${after}`);
        await http.call(`GET /v1/kv/${prefix}hot`);
        return { poll };
      });
      await http.call(`PUT /v1/kv/${prefix}hot`, 1);
      return await Promise.all(polls.map(({ poll }) => poll));
    },
  }),
];
