/**
 * Old versions of keys.
 *
 * @module
 */
import { versionOf } from "../../../datasets/api.ts";
import { chunks, columnOf, each, inTurn, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";

function oldReads(name: string, flags: readonly string[]): Feature {
  return feature({
    name,
    size: 5_000,
    shares: "data",
    flags: () => flags,
    async prepare(scene) {
      const all = await scene.storeVersions();
      const expected = times(scene.size / 25, () => scene.random.below(scene.size));
      return { input: { versions: expected.map((at) => all[at]) }, expected };
    },
    http: (http, { prefix, versions }) =>
      each(versions, (at) => http.call(`GET /v1/kv/${prefix}hot?at=${at}`)),
    typescript: (db, { prefix, versions }) =>
      each(versions, (at) => db.get(`${prefix}hot`, { at })),
    etcd: (etcd, { prefix, versions }) =>
      each(versions, async (at) => {
        const request = { key: `${prefix}hot`, revision: BigInt(versionOf(at)) };
        return Number(etcd.text((await etcd.call("KV/Range", request)).kvs[0].value));
      }),
  });
}

export const historyFeatures: readonly Feature[] = [
  feature({
    name: "History of a hot key (versions)",
    size: 4_000,
    sizes: { cli: 1_000, memory: 1_000 },
    shares: "data",
    async prepare(scene) {
      await scene.storeVersions();
      return { expected: times(scene.size, (value) => value).reverse() };
    },
    http: (http, { prefix }) =>
      Array.fromAsync(
        http.pages(`GET /v1/history/${prefix}hot?limit=100`, "versions"),
        ({ value }) => value,
      ),
    typescript: (db, { prefix }) =>
      Array.fromAsync(db.history(`${prefix}hot`), (one) => "value" in one && one.value),
    memory: true,
    python: `return [revision.value for revision in db.history(prefix + "hot")]`,
    cli: async (ankylo, { prefix, size }) =>
      columnOf(await ankylo(`history ${prefix}hot --values --limit ${size}`), "value").map(Number),
  }),
  oldReads("Old reads of a hot key (versions)", []),
  oldReads("Old reads of a hot key on disk (versions)", ["--memtable-size", "1MiB"]),
  feature({
    name: "Reverts of a hot key (versions)",
    size: 2_000,
    sizes: { cli: 1_000 },
    async prepare(scene) {
      const all = await scene.storeVersions();
      const chosen = times(scene.size / 50, () => scene.random.below(scene.size));
      const verify = scene.counts(1, `&where=.=${chosen.at(-1)}`);
      return { input: { versions: chosen.map((at) => all[at]) }, verify };
    },
    http: (http, { prefix, versions }) =>
      inTurn(versions, (revertTo) => http.call(`POST /v1/history/${prefix}hot`, { revertTo })),
    typescript: (db, { prefix, versions }) =>
      inTurn(versions, (to) => db.revert(`${prefix}hot`, to)),
    python: `return [db.revert(prefix + "hot", to) for to in versions]`,
    cli: (ankylo, { prefix, versions }) =>
      ankylo(`shell`, versions.map((to) => `undelete ${prefix}hot --to ${to}`).join("\n")),
  }),
  feature({
    name: "Undo (keys)",
    size: 1_500,
    async prepare(scene) {
      const items = await scene.store(scene.documents());
      const since = await scene.now();
      await scene.store(items.map(([id]) => [id, "wrong"]));
      return { input: { since }, verify: scene.counts(scene.size, "&where=n>=0") };
    },
    cli: (ankylo, { prefix, since }) => ankylo(`undo --prefix ${prefix} --since ${since} --yes`),
  }),
  feature({
    name: "Undo of shifted unique values (keys)",
    size: 200,
    async prepare(scene) {
      await scene.index("n", { unique: true });
      const items = await scene.store(scene.documents());
      const since = await scene.now();
      const descending = items.toSorted(([, a], [, b]) => b.n - a.n);
      const mutations = descending.map(([id, { n }]) => ({
        op: "set",
        key: scene.prefix + id,
        value: { n: n + 1 },
      }));
      await inTurn(mutations, (mutation) => scene.batch([mutation]));
      return { input: { since }, verify: scene.counts(scene.size, "&where=state") };
    },
    cli: (ankylo, { prefix, since }) => ankylo(`undo --prefix ${prefix} --since ${since} --yes`),
  }),
  feature({
    name: "Undo of a hot key (versions)",
    size: 5_000,
    async prepare(scene) {
      await scene.store([["hot", -1]]);
      const since = await scene.now();
      await scene.storeVersions();
      return { input: { since }, verify: scene.counts(1, "&where=.=-1") };
    },
    cli: (ankylo, { prefix, since }) => ankylo(`undo --prefix ${prefix} --since ${since} --yes`),
  }),
  feature({
    name: "Past writes and transactions (keys)",
    size: 3_000,
    shares: "nothing",
    async prepare(scene) {
      await scene.index("n", { unique: true });
      const after = await scene.now();
      const writes = scene.documents().map(([id, value]) => ({
        op: "set",
        key: scene.prefix + id,
        value,
      }));
      await each(chunks(writes, 20), (mutations) => scene.http.call("POST /v1/txn", { mutations }));
      return { input: { after }, expected: [scene.size, scene.size / 20, scene.size] };
    },
    async http(http, { prefix, after }) {
      const writes = await Array.fromAsync(
        http.pages(`GET /v1/undo/writes?prefix=${prefix}&after=${after}`, "writes"),
      );
      let transactionCount = 0;
      for (let cursor = after; cursor !== null;) {
        const page = await http.call(`GET /v1/undo/transactions?after=${cursor}`);
        [transactionCount, cursor] = [transactionCount + page.transactions.length, page.cursor];
      }
      const copies = writes.map(({ written: { valueBase64, contentType } }, at) => (
        { keyBase64: btoa(`${prefix}copy${at}`), valueBase64, contentType }
      ));
      const found = await inTurn(
        chunks(copies, 1_000),
        (writes) => http.call(`POST /v1/undo/conflicts?prefix=${prefix}`, { writes }),
      );
      return [writes.length, transactionCount, found.flatMap(({ conflicts }) => conflicts).length];
    },
  }),
];
