/**
 * Imports, links, shards and the maintenance of a node.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { until } from "../../ankylo_node.ts";
import { columnOf, each, inTurn, type Item, textOf, times } from "../data.ts";
import { type Feature, feature } from "../feature.ts";
import { Http } from "../http_calls.ts";
import { rootToken } from "../nodes.ts";
import type { Scene } from "../scene.ts";

function fileImport(format: string, linesOf: (items: Item[]) => string[]): Feature {
  return feature({
    name: `Import of ${format.toUpperCase()} (records)`,
    size: 5_000,
    prepare: (scene) => ({
      input: { file: scene.file(`records.${format}`, linesOf(scene.documents()).join("\n")) },
      verify: scene.counts(scene.size, "&where=n>=0"),
    }),
    cli: (ankylo, { prefix, file }) => ankylo(`import ${file} --key ${prefix}{id}`),
  });
}

async function untilLinked(http: Http): Promise<void> {
  await until("the link", async () => {
    const { state, waitingKeys } = await http.call("GET /v1/admin/links/west");
    return state === "running" && waitingKeys === 0;
  });
}

async function countOf(http: Http, prefix: string): Promise<number> {
  return (await http.call(`GET /v1/kv?prefix=${prefix}&count_only`)).count;
}

/** Makes both of two linked clusters write every key. */
async function storeConflicts(scene: Scene): Promise<void> {
  const { http, prefix, size } = scene;
  const { links } = await http.call("GET /v1/admin/links");
  const west = links.length > 0 ? new Http(links[0].url) : await scene.nodes.start("west");
  if (links.length === 0) {
    await http.call("PUT /v1/admin/links/west", { url: west.url, as: "east" });
  }
  await untilLinked(http);
  await http.call("POST /v1/admin/links/west/pause");
  const items = await scene.store(scene.documents());
  await west.batch(items.map(([id]) => ({ op: "set", key: prefix + id, value: "west" })));
  await http.call("POST /v1/admin/links/west/resume");
  const list = () =>
    Array.fromAsync(http.pages(`GET /v1/conflicts?prefix=${prefix}&limit=1000`, "conflicts"));
  await until("the conflicts", async () => (await list()).length === size);
}

export const operationFeatures: readonly Feature[] = [
  fileImport("ndjson", (items) => items.map(([id, value]) => JSON.stringify({ id, ...value }))),
  fileImport("csv", (items) => [
    "id,n,state,owner,amount,note",
    ...items.map(([id, value]) => [id, ...Object.values(value)].join()),
  ]),
  feature({
    name: "Import of a large record (kB)",
    size: 1_500,
    prepare(scene) {
      const record = {
        key: `${scene.prefix}large`,
        value: textOf(scene.random, scene.size * 1_000),
      };
      return { input: { text: `${JSON.stringify(record)}\n` }, verify: scene.counts(1) };
    },
    cli: (ankylo, { text }) => ankylo(`import - --max-record-size 16MiB`, text),
  }),
  feature({
    name: "Import from Redis (keys)",
    size: 3_000,
    async prepare(scene) {
      const port = await scene.nodes.startRedis(
        scene.documents().map(([id, { note }], at) =>
          at % 2 ? `SET ${scene.prefix}${id} x${note}` : `HSET ${scene.prefix}${id} note x${note}`
        ),
      );
      return { input: { port }, verify: scene.counts(scene.size) };
    },
    cli: (ankylo, { port }) => ankylo(`import redis://127.0.0.1:${port}/0`),
  }),
  feature({
    name: "Link's first copy and check (keys)",
    size: 4_000,
    shares: "nothing",
    async prepare(scene) {
      await scene.store(scene.documents());
      const west = await scene.nodes.start("west");
      const verify = async () => equal(await countOf(west, scene.prefix), scene.size);
      return { input: { westUrl: west.url }, expected: 0, verify };
    },
    async cli(ankylo, { westUrl }) {
      await ankylo(`link add west ${westUrl} --as east`);
      await ankylo(`link wait west`);
      return JSON.parse(await ankylo(`link check west -o json`)).differingCount;
    },
  }),
  feature({
    name: "List and resolve conflicts (conflicts)",
    size: 100,
    async prepare(scene) {
      await storeConflicts(scene);
      const verify = async () =>
        equal(
          (await scene.http.call(`GET /v1/conflicts?prefix=${scene.prefix}`)).conflicts.length,
          0,
        );
      return { expected: scene.size, verify };
    },
    async http(http, { prefix }) {
      const conflicts = await Array.fromAsync(
        http.pages(`GET /v1/conflicts?prefix=${prefix}`, "conflicts"),
      );
      return (await each(
        conflicts,
        ({ id }) => http.call(`POST /v1/conflicts/${id}`, { take: "lost" }),
      )).length;
    },
    typescript: async (db, { prefix }) =>
      (await each(
        await Array.fromAsync(db.conflicts({ prefix })),
        ({ id }) => db.decide(id, "lost"),
      )).length,
    async cli(ankylo, { prefix, size }) {
      const listed = await ankylo(`conflicts list ${prefix} --limit ${size}`);
      await ankylo(`conflicts dismiss --prefix ${prefix} --yes`);
      return listed.split(prefix).length - 1;
    },
  }),
  feature({
    name: "Split and merge (keys)",
    size: 6_000,
    shares: "nothing",
    async prepare(scene) {
      await scene.store(scene.documents());
      return { expected: 2, verify: scene.counts(scene.size) };
    },
    async cli(ankylo) {
      await ankylo(`split 1`);
      const shards = columnOf(await ankylo(`shards`), "shard");
      await ankylo(`merge ${shards.join(" ")}`);
      return shards.length;
    },
  }),
  feature({
    name: "Metrics and status (shards)",
    size: 12,
    shares: "nothing",
    flags: ({ size }) => ["--shards", `${size}`],
    async prepare(scene) {
      await scene.store(scene.documents(1_000));
      return { expected: times(20, () => scene.size) };
    },
    http: (http) =>
      inTurn(times(20, () => 0), async () => {
        await http.call("GET /metrics");
        await http.call("GET /v1/status");
        await http.call("GET /v1/overview");
        return (await http.call("GET /v1/shards")).count;
      }),
  }),
  feature({
    name: "Restart after a kill (keys)",
    size: 15_000,
    shares: "nothing",
    async prepare(scene) {
      await scene.store(scene.documents());
      return { expected: scene.size };
    },
    async node({ nodes }, { prefix }) {
      await nodes.kill("main");
      return await countOf(await nodes.start("main"), prefix);
    },
  }),
  feature({
    name: "Analyze, vacuum and check (keys)",
    size: 4_000,
    shares: "nothing",
    flags: () => ["--retention", "1s", "--autovacuum", "false"],
    async prepare(scene) {
      await scene.index("owner");
      const items = await scene.store(scene.documents());
      await scene.store(items.slice(scene.size / 2).map(([id]) => [id, { owner: "none" }]));
      return { expected: true, verify: scene.counts(scene.size) };
    },
    async http(http, { prefix }) {
      await http.job("POST /v1/admin/analyze", { prefix });
      await http.job("POST /v1/admin/vacuum", { ioBytesPerSecond: 0 });
      await http.job("POST /v1/admin/check");
      return (await http.job("POST /v1/admin/indexes/check")).isSound;
    },
  }),
  feature({
    name: "Writes under quotas and retention rules (rules)",
    size: 25,
    shares: "nothing",
    prepare: (scene) => ({
      input: { items: scene.documents(100 * scene.size) },
      verify: scene.counts(100 * scene.size),
    }),
    async http(http, { prefix, size, items }) {
      await inTurn(times(size, (at) => `${prefix}t${at}/`), async (tenant) => {
        await http.call(`PUT /v1/admin/quotas?prefix=${tenant}`, { bytes: "1GiB" });
        await http.call(`PUT /v1/admin/retention?prefix=${tenant}`, { retention: "1h" });
      });
      await http.batch(
        items.map(([id, value]) => ({
          op: "set",
          key: `${prefix}t${value.n % size}/${id}`,
          value,
        })),
      );
    },
  }),
  feature({
    name: "Issue, use and revoke tokens (tokens)",
    size: 10,
    shares: "nothing",
    flags: () => ["--access-token", rootToken],
    prepare: (scene) => ({
      input: { names: times(scene.size, (at) => `t${at}`) },
      verify: scene.counts(scene.size),
    }),
    async node({ http }, { prefix, names }) {
      const tokens = await inTurn(
        names,
        (name) =>
          http.call("POST /v1/admin/tokens", {
            name,
            rights: [{ prefix: `${prefix}${name}/`, can: "write" }],
          }),
      );
      await each(
        tokens,
        ({ token }, at) => new Http(http.url, token).call(`PUT /v1/kv/${prefix}${names[at]}/a`, 1),
      );
      await inTurn(tokens, ({ id }) => http.call(`DELETE /v1/admin/tokens/${id}`));
    },
  }),
];
