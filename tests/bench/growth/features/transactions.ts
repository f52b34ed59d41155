/**
 * Atomic commits and interactive transactions.
 *
 * @module
 */
import { chunks, type Document, each, inTurn, sum, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";

export const transactionFeatures: readonly Feature[] = [
  feature({
    name: "Concurrent commits (commits)",
    size: 800,
    sizes: { python: 300, etcd: 300, kv: 200 },
    prepare: (scene) => ({ input: { items: scene.documents() }, verify: scene.counts(scene.size) }),
    typescript: (db, { prefix, items }) =>
      Promise.all(items.map(([id, value]) => db.atomic().set(prefix + id, value).commit())),
    python: `
      await asyncio.gather(*(db.atomic().set(prefix + id, value).commit() for id, value in items))`,
    etcd: (etcd, { prefix, items }) =>
      Promise.all(items.map(async ([id, { note }]) => {
        await etcd.call("KV/Txn", { success: [{ requestPut: { key: prefix + id, value: note } }] });
      })),
    kv: (kv, { prefix, items }) =>
      Promise.all(items.map(([id, value]) => kv.atomic().set([prefix, id], value).commit())),
  }),
  feature({
    name: "Large commit on 4 shards (mutations)",
    size: 1_000,
    sizes: { etcd: 100, kv: 100 },
    flags: () => ["--shards", "4"],
    prepare(scene) {
      const items = scene.documents();
      const mutations = items.map(([id, value]) => ({ op: "set", key: scene.prefix + id, value }));
      return { input: { items, mutations }, verify: scene.counts(scene.size) };
    },
    http: (http, { mutations }) => http.call("POST /v1/txn", { mutations }),
    typescript(db, { prefix, items }) {
      const atomic = db.atomic();
      for (const [id, value] of items) atomic.set(prefix + id, value);
      return atomic.commit();
    },
    python: `db.set_many({prefix + id: value for id, value in items})`,
    cli: (ankylo, { mutations }) => ankylo(`txn -`, JSON.stringify({ mutations })),
    async etcd(etcd, { prefix, items }) {
      const success = items.map(([id, { note }]) => ({
        requestPut: { key: prefix + id, value: note },
      }));
      await etcd.call("KV/Txn", { success });
    },
    kv: (kv, { prefix, items }) =>
      items.reduce((atomic, [id, value]) => atomic.set([prefix, id], value), kv.atomic()).commit(),
  }),
  feature({
    name: "Commit that edits one key (mutations)",
    size: 1_000,
    prepare({ random, size }) {
      const amounts = times(size, () => random.below(100));
      return { input: { amounts }, expected: sum(amounts) };
    },
    async http(http, { prefix, amounts }) {
      const mutations = amounts.map((value) => ({
        op: "add",
        key: `${prefix}hot`,
        field: "n",
        value,
      }));
      return (await http.call("POST /v1/txn", { mutations })).results.at(-1);
    },
    async typescript(db, { prefix, amounts }) {
      const atomic = db.atomic();
      for (const amount of amounts) atomic.add(`${prefix}hot`, amount, { field: "n" });
      return (await atomic.execute()).results.at(-1);
    },
    memory: true,
    python: `
      with db.atomic() as atomic:
          for amount in amounts:
              atomic.add(prefix + "hot", amount, field="n")
      return db.get(prefix + "hot")["n"]`,
  }),
  feature({
    name: "Transaction that reads and writes (keys)",
    size: 100,
    async prepare(scene) {
      const items = await scene.store(scene.documents());
      const input = { ids: items.map(([id]) => id) };
      return {
        input,
        expected: sum(items.map(([, { n }]) => n)),
        verify: scene.counts(0, "&where=n"),
      };
    },
    typescript: (db, { prefix, ids }) =>
      db.transaction(async (tx) =>
        sum(
          await inTurn(ids, async (id) => {
            const value = await tx.get<Document>(prefix + id);
            tx.set(prefix + id, {});
            return value?.n ?? NaN;
          }),
        )
      ),
    memory: true,
    python: `
      def clear(tx):
          total = 0
          for id in ids:
              total += tx.get(prefix + id)["n"]
              tx.set(prefix + id, {})
          return total
      return db.transaction(clear)`,
  }),
  feature({
    name: "Transaction that lists its own writes (keys)",
    size: 1_000,
    async prepare(scene) {
      await scene.store(scene.documents());
      return { expected: [scene.size, scene.size] };
    },
    typescript: (db, { prefix }) =>
      db.transaction(async (tx) => {
        for await (const { key } of tx.list({ prefix })) tx.set(key, 0);
        const entries = await tx.list({ prefix }).toArray();
        return [entries.filter(({ value }) => value === 0).length, await tx.count({ prefix })];
      }),
    memory: true,
  }),
  feature({
    name: "Contended transactions, 16 at a time (commits)",
    size: 30,
    sizes: { kv: 16, etcd: 16 },
    prepare: ({ size }) => ({ input: { turns: times(size, (at) => at) }, expected: size }),
    async typescript(db, { prefix, turns }) {
      const key = `${prefix}hot`;
      await inWaves(
        turns,
        () => db.transaction(async (tx) => void tx.set(key, (await tx.get<number>(key) ?? 0) + 1)),
      );
      return await db.get(key);
    },
    async etcd(etcd, { prefix, turns }) {
      const key = `${prefix}hot`;
      const read = async () => (await etcd.call("KV/Range", { key })).kvs[0];
      await inWaves(turns, async () => {
        for (let succeeded = false; !succeeded;) {
          const compare = [{ key, target: 2, modRevision: (await read())?.modRevision ?? 0n }];
          const success = [{ requestPut: { key, value: "x" } }];
          ({ succeeded } = await etcd.call("KV/Txn", { compare, success }));
        }
      });
      return Number((await read()).version);
    },
    async kv(kv, { prefix, turns }) {
      const key = [prefix, "hot"];
      await inWaves(turns, async () => {
        for (let ok = false; !ok;) {
          const entry = await kv.get<number>(key);
          ({ ok } = await kv.atomic().check(entry).set(key, (entry.value ?? 0) + 1).commit());
        }
      });
      return (await kv.get(key)).value;
    },
  }),
];

/**
 * Runs 16 at a time, and waits for all of them before the next. Contention falls towards the end of a
 * wave, so one long wave would need 18 times the attempts of a short one, instead of 10 times.
 */
async function inWaves(turns: readonly number[], work: () => Promise<unknown>): Promise<void> {
  await inTurn(chunks(turns, 16), (wave) => each(wave, work));
}
