/**
 * Random queries over HTTP on real nodes in virtual time, beside a naive filter. All cases are 20,100 queries. Each is
 * asked under every plan: the planner's, a scan, and through each index that can serve its range. Some indexes are on
 * patterns, and some queries are those of a tenant's token.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { versionstampText } from "../../../../../server/formats/times.ts";
import { bytesOfText, type Database, type Mutation } from "../../../../../server/node/mod.ts";
import { SeededRandom } from "../../../../../storage/env/mod.ts";
import { ArchivedCluster } from "../../../backup/archive_fixture.ts";
import { createIndex, transaction } from "../../../../support/sharding/entry_building.ts";
import { commitVerbatim, placedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { built } from "../../../../support/sharding/indexed_cluster.ts";
import { isLongRun, numbersTo, withShare } from "../../../../support/share.ts";
import { ServedCluster } from "../../../requests/access/served_cluster.ts";
import {
  type Asked,
  comparedOf,
  Drawer,
  groupsOf,
  inexactFields,
  matchesOf,
  type Path,
  type Seen,
  selected,
} from "./naive_query.ts";

const queryCount = 50;
const shortQueryCount = 20;
const tenant = "k/a/";

interface Write extends Seen {
  readonly version: number;
  /** The version from which on it is gone; its own for a delete. */
  readonly end: number;
}

async function lone(shardCount: number): Promise<ArchivedCluster> {
  const cluster = ArchivedCluster.closed(["a"], { shardCount, memtableSizeBytesMax: 16_384 });
  await cluster.start([["a", undefined]], { isArchiving: false });
  return cluster;
}

const layouts = {
  "one shard": () => lone(1),
  "4 shards": () => lone(4),
  "placed shards": placedCluster,
};
for (const [place, [layout, open]] of Object.entries(layouts).entries()) {
  // Guarantee: QRY-1
  Deno.test(
    `queries equal a naive filter on ${layout}`,
    withShare({ few: 1, sweep: 1 }, async (share) => {
      for (const seed of share.of(numbersTo(134))) {
        await using served = new ServedCluster(await open());
        await served.grant("tenant", { [tenant]: "read" });
        const run = new Run(served, new Drawer(new SeededRandom(1_000 * place + seed)));
        await run.declare("k/*/");
        for (let count = 0; count < 6; count++) {
          await run.write(20);
          if (count % 2 === 1) await run.declare();
        }
        for (let count = 0; count < (isLongRun ? queryCount : shortQueryCount); count++) {
          await run.ask();
        }
      }
    }),
  );
}

/** A cluster, and all that was written to it. */
class Run {
  readonly #cluster: ArchivedCluster;
  readonly #draw: Drawer;
  readonly #served: ServedCluster;
  #token = "root";
  readonly #writes: Write[] = [];
  readonly #indexes: {
    readonly prefix: string;
    readonly paths: readonly Path[];
    readonly fields: string;
    readonly folded: readonly Path[];
  }[] = [];
  /** If set, steps and pages end after so many bytes. */
  #sizeBytesMax: number | undefined;

  constructor(served: ServedCluster, draw: Drawer) {
    const { cluster } = served;
    this.#served = served;
    this.#cluster = cluster;
    this.#draw = draw;
    const { database } = cluster.member().node;
    const query = database.query.bind(database);
    database.query = ((range, options) => {
      const sizeBytesMax = this.#sizeBytesMax ?? options.sizeBytesMax;
      return query(range, { ...options, sizeBytesMax });
    }) satisfies Database["query"];
  }

  /** Declares an index, and waits for its build. */
  async declare(prefix = this.#draw.pick(["", "", "k/", "*/", "k/*/", "*/a/"])): Promise<void> {
    const draw = this.#draw;
    const paths = draw.indexPaths();
    const folded = paths.filter(() => draw.random.below(3) === 0);
    const fields = paths.map((path) => comparedOf(path, folded.includes(path))).join(",");
    await commitVerbatim(this.#cluster, createIndex(prefix, bytesOfText(fields)));
    await built(this.#cluster);
    this.#indexes.push({ prefix, paths, folded, fields });
  }

  async write(count: number): Promise<void> {
    const draw = this.#draw;
    const changes = draw.some(count, count, () => ({
      key: draw.random.below(3) === 0 ? tenant + draw.key().slice(2) : draw.key(),
      value: draw.random.below(8) === 0 ? undefined : draw.written(),
      ttlMicros: draw.random.below(5) === 0 ? 1_000 * (1 + draw.random.below(300)) : undefined,
    }));
    const mutations = changes.map(({ key: text, value, ttlMicros }): Mutation => {
      const key = Buffer.from(text).toString("latin1");
      return value ? { op: "set", key, value: { ...value, ttlMicros } } : { op: "delete", key };
    });
    const version = await commitVerbatim(this.#cluster, transaction({ mutations }));
    for (const { key, value, ttlMicros = Infinity } of changes) {
      const end = version + (value ? ttlMicros : 0);
      this.#writes.push({ key, object: value?.object, version, end });
    }
    await this.#cluster.run(draw.random.below(30));
  }

  /** Asks one query, in one of the ways that there are. */
  async ask(): Promise<void> {
    const draw = this.#draw;
    const way = draw.pick(["pages", "pages", "pages", "stream", "count", "groups"]);
    const isFitted = draw.pick([true, true, false]);
    const { paths, folded } = draw.pick(this.#indexes);
    const { where, ...shape } = isFitted ? draw.askedOf(paths, folded) : draw.asked();
    const asked: Asked = way === "groups"
      ? { where, order: [], group: draw.pick([draw.path(), ...paths]) }
      : { where, ...shape };
    const prefix = draw.pick(["", "", "k/", "k/", "k/a", tenant, tenant, `${tenant}a`]);
    this.#token = draw.pick(["root", "root", "tenant"]);
    const at = draw.pick([undefined, undefined, draw.pick(this.#writes).version]);
    const isReverse = way !== "groups" && asked.order.length === 0 && draw.pick([true, false]);
    const { select } = asked;
    const isKeysOnly = select === undefined && draw.random.below(4) === 0;
    const limit = way === "groups" || way === "count"
      ? undefined
      : draw.pick([undefined, 3, 7, 20, 20]);
    const consistency = at ? undefined : draw.pick([undefined, "bounded", "eventual"]);
    this.#sizeBytesMax = draw.pick([undefined, 1_000 + draw.random.below(1_000)]);
    const query = [
      ...draw.parameters(asked),
      ...Object.entries({
        ...{ prefix, limit, consistency, reverse: isReverse, keys_only: isKeysOnly },
        ...{ at: at && versionstampText(at), count_only: way === "count" },
      }).filter(([, value]) => value !== undefined),
    ].map(([name, value]) => `${name}=${encodeURIComponent(`${value}`)}`).join("&");
    const names = this.#indexes.filter((index) =>
      new RegExp(`^${index.prefix.replace("*", "[^/]+")}`).test(prefix)
    )
      .map(({ fields }) => encodeURIComponent(fields));
    for (const plan of ["", ...["none", ...names].map((name) => `&index=${name}`)]) {
      await this.#check(query + plan, { asked, way, prefix, at, isReverse, isKeysOnly, limit });
    }
  }

  async #check(query: string, { asked, way, prefix, at, isReverse, isKeysOnly, limit }: {
    readonly asked: Asked;
    readonly way: string;
    readonly prefix: string;
    readonly at: number | undefined;
    readonly isReverse: boolean;
    readonly isKeysOnly: boolean;
    readonly limit: number | undefined;
  }): Promise<void> {
    const draw = this.#draw;
    const { select } = asked;
    const matchesAt = (version: number) => {
      const last = new Map(
        this.#writes.filter((write) => write.version <= version).map((write) => [write.key, write]),
      );
      const live = [...last.values()].filter(({ key, end }) =>
        end > version && key.startsWith(prefix) &&
        (this.#token === "root" || key.startsWith(tenant))
      );
      const matches = matchesOf(live, asked);
      return isReverse ? matches.reverse() : matches;
    };
    const check = (entries: Record<string, unknown>[], matches: readonly Write[]) => {
      const stamps = matches.map(({ key, version }) => [key, versionstampText(version)]);
      deepEqual(entries.map(({ key, versionstamp }) => [key, versionstamp]), stamps, query);
      for (const [place, { object }] of matches.entries()) {
        const value = isKeysOnly ? undefined : select ? selected(object, select) ?? {} : object;
        if (value === inexactFields) ok("valueBase64" in entries[place], query);
        else if (value || isKeysOnly) deepEqual(entries[place].value, value, query);
      }
    };
    if (way === "stream") {
      const { text, version } = await this.#get(query, "application/x-ndjson");
      const lines = text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
      return check(lines, matchesAt(at ?? version).slice(0, limit));
    }
    let page = JSON.parse((await this.#get(query)).text);
    const { versionstamp } = page;
    if (at !== undefined) equal(versionstamp, versionstampText(at));
    const matches = matchesAt(versionOf(versionstamp));
    if (way === "count") return equal(page.count, matches.length, query);
    if (asked.group !== undefined) {
      return deepEqual(page.groups, groupsOf(matches, asked.group), query);
    }
    const entries = [...page.entries];
    while (page.cursor !== null) {
      if (this.#sizeBytesMax === undefined) equal(page.entries.length, limit ?? 100, query);
      ok(entries.length < matches.length, query);
      if (draw.random.below(32) === 0) await this.write(4);
      const again = draw.pick(["", `&${query}`]);
      page = JSON.parse((await this.#get(`cursor=${page.cursor}${again}`)).text);
      equal(page.versionstamp, versionstamp, query);
      entries.push(...page.entries);
    }
    check(entries, matches);
    if (asked.order.length === 0) return;
    // A position outlives the version of its page, and the entry that was there.
    const first = JSON.parse((await this.#get(query)).text);
    const last = matchesAt(versionOf(first.versionstamp))[first.entries.length - 1];
    if (last === undefined) return equal(first.after, undefined, query);
    const isCut = first.after.includes("startBase64");
    if (!isCut && draw.random.below(8) === 0) await this.write(4);
    const rest = await this.#get(
      `${query}&after=${encodeURIComponent(first.after)}`,
      "application/x-ndjson",
    );
    const now = matchesAt(at ?? rest.version);
    // Its key may have expired, and with it the rest of a long string.
    if (isCut && !now.includes(last)) return;
    const marker = { ...last };
    const sorted = matchesOf([...now, marker], { where: [], order: asked.order });
    const lines = rest.text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
    check(lines, sorted.slice(sorted.indexOf(marker) + 1).slice(0, limit));
  }

  async #get(
    query: string,
    accept = "application/json",
  ): Promise<{ text: string; version: number }> {
    const headers = { accept, "ankylo-session": "0".repeat(20) };
    const answer = await this.#served.send(this.#token, { path: `/v1/kv?${query}`, headers });
    const text = Buffer.from(answer.text, "latin1").toString();
    equal(answer.status, 200, `${query}: ${text}`);
    return { text, version: versionOf(answer.headers.get("ankylo-session") ?? "") };
  }
}

function versionOf(versionstamp: string): number {
  return parseInt(versionstamp.slice(0, 16), 16);
}
