/**
 * Random histories of three or four clusters. In the end the links heal, and the oracle judges every key.
 *
 * Conflict resolution and `server/links/knowledge.ts` are the real code; `cluster.ts` models the
 * exchange and its mutants. Histories cover meshes, chains, rings and one-way trees; late, lost,
 * duplicate and partial pages; resynchronization, clock skew, expiry, outages, restores, rollbacks
 * and removed links. `stories.ts` has cases too rare to draw. The mutants named "rule: " in
 * `tests/mutation/` change the real rule.
 *
 * `oracle.ts` knows only what each writer had observed, and checks that:
 * - A client reads its acknowledged write, and that write resolves no conflict.
 * - Idle clusters have equal values and conflicts, and transfer nothing.
 * - Every write is visible or listed as a conflict exactly until someone who observed it replaces
 *   it.
 * - Each addition counts once, unless the winning write, or an equivalent set or delete, observed
 *   it.
 * - Each increment of a field counts, or its key lists a conflict.
 * - The later of two writes wins, and expiry uncovers no loser.
 * - Equal updates conflict, the expiry merges separately, and a `touch` revives nothing (`accounting.ts`).
 * - A cluster of release 0.6.0 shows the same values.
 * - A delete is forgotten only when all clusters have seen it or one is unreachable.
 *
 * Shards, locks, encoding, rollback detection and clock comparison are left to the simulator.
 * Convergence is always checked, but a sum's value is not if only a losing or replaced delete
 * observed one of its additions, nor under expiry, outages or restores unless the key has only
 * additions.
 *
 * @module
 */
import { deepStrictEqual as same, ok } from "node:assert/strict";
import { nameText } from "../../../sharding/shard/conflicts/write.ts";
import { hasMovedExpiry } from "../../../sharding/shard/conflicts/lifetime.ts";
import { viewOf } from "../../../sharding/shard/conflicts/view.ts";
import { decodeValue } from "../../../sharding/shard/model/value.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { settingsOf, textOf } from "../../sharding/shard/conflicts/fixture.ts";
import { type Account, judgeAccount } from "./accounting.ts";
import { Clients, countedDocuments, look, sessions, tastes } from "./clients.ts";
import { allKeys, Cluster, type Mistake, type Page } from "./cluster.ts";

type Way = readonly [taker: number, giver: number];

const second = 1_000_000;
const hour = 3_600 * second;
/** Links by the places of their ends. Those of the tree go one way. */
const shapes = {
  mesh: [[0, 1], [1, 2], [2, 0]],
  chain: [[0, 1], [1, 2]],
  ring: [[0, 1], [1, 2], [2, 3], [3, 0]],
  tree: [[1, 0], [2, 0], [3, 1]],
} as const;

/** Runs the history of a seed, and returns its number of steps. Throws at the first thing that is wrong. */
export function runHistory(seed: number, mistake?: Mistake): number {
  return run(new History(seed, { mistake }), [40, 120, 400][seed % 3]);
}

/** Runs a history of documents with a counter. It is short, because one listed conflict excuses its key. */
export function runCountedHistory(seed: number): number {
  return run(new History(seed, { hasFieldAdds: true }), [10, 20, 60][seed % 3]);
}

/** Runs a history of keys with a TTL. It is short, so that few writes are overwritten. */
export function runSessionHistory(seed: number): number {
  return run(new History(seed, { hasSessions: true }), [15, 30, 90][seed % 3]);
}

function run(history: History, stepCount: number): number {
  for (let step = 0; step < stepCount; step++) history.step();
  history.end();
  return stepCount;
}

class History {
  readonly #draw: (below: number) => number;
  readonly #world: { time: number; readonly mistake?: Mistake };
  readonly #plan;
  readonly #clusters: Cluster[];
  readonly #clients: Clients;
  readonly #underway: Page[] = [];
  readonly #down = new Set<Way>();
  readonly #backups = new Map<number, Cluster>();
  #ways: Way[];
  #removed: Way[] = [];
  #identityCount = 10;

  constructor(
    seed: number,
    { mistake, hasFieldAdds = false, hasSessions = false }: {
      mistake?: Mistake;
      hasFieldAdds?: boolean;
      hasSessions?: boolean;
    },
  ) {
    const random = new SeededRandom(seed);
    const draw = this.#draw = (below) => random.below(below);
    const nameIn = <Table extends object>(table: Table) =>
      this.#one(Object.keys(table)) as keyof Table;
    const [shape, taste] = [
      nameIn(shapes),
      hasFieldAdds ? "documents" : hasSessions ? "records" : nameIn(tastes),
    ];
    const isPure = taste === "additions" || taste === "documents";
    const isAccounted = hasSessions && draw(3) > 0;
    this.#plan = {
      shape,
      taste,
      hasSessions,
      /** Set if nothing expires before the end, and no fault loses a write. */
      isAccounted,
      releases:
        (["current", "previous", "current", "mixed", "current"] as const)[Math.floor(seed / 4) % 5],
      wishes: hasSessions ? this.#one(sessions) : hasFieldAdds ? countedDocuments : tastes[taste],
      arithmetic: (["exact", "doubles", "exact", "changing"] as const)[seed % 4],
      keys: allKeys.slice(draw(3)),
      hasExpiry: (draw(2) === 0 && taste !== "documents") || hasSessions,
      hasRestores: draw(3) === 0 && shape !== "tree" && !isAccounted,
      hasSetbacks: draw(2) === 0 && taste !== "additions",
      hasRemovals: draw(4) === 0 && !isAccounted,
      hasJumps: draw(4) === 0,
      awayMicros: draw(3) === 0 && !isAccounted ? 30 * second : 1e14,
    };
    this.#world = { time: 1.8e15, mistake };
    this.#clients = new Clients(draw);
    const count = Math.max(...shapes[shape].flat()) + 1;
    const keepMicros = draw(3) === 0 && !isPure && !isAccounted ? 50 * second : 1e14;
    this.#clusters = Array.from({ length: count }, (_, place) => {
      const cluster = new Cluster(place, this.#world);
      const isMerging = hasFieldAdds
        ? [true, true, true, false, place % 2 === 0][seed % 5]
        : taste === "documents" || draw(8) < (taste === "records" ? 7 : 4);
      cluster.clockError = draw(4) === 0 ? this.#one([hour, -hour, 10 * second]) : 0;
      cluster.links = {
        ...settingsOf(place + 1, { kind: isMerging ? "merge" : "last", keepMicros }),
        correctionMicros: mistake === "clocks are trusted" ? 0 : -cluster.clockError,
        isExact: this.#plan.arithmetic === "exact",
        mergeRules: ({
          current: "shared",
          previous: undefined,
          mixed: place === seed % 3 ? undefined : "local",
        } as const)[this.#plan.releases],
      };
      return cluster;
    });
    this.#ways = shapes[shape].flatMap(([one, other]): Way[] =>
      shape === "tree" ? [[one, other]] : [[one, other], [other, one]]
    );
    // Some keys are older than the links.
    if (this.#plan.hasRemovals && !isPure) {
      for (const cluster of this.#clusters) {
        const { links } = cluster;
        cluster.links = { ...links, prefixes: [] };
        this.#write(cluster);
        cluster.links = links;
      }
    }
  }

  step(): void {
    const draw = this.#draw;
    const plan = this.#plan;
    // Now and then two writes have the same rank.
    this.#world.time += draw(5) === 0 ? 0 : draw(4 * second);
    const cluster = this.#one(this.#clusters);
    const way = this.#one(this.#ways);
    const choice = draw(100);
    if (plan.arithmetic === "changing" && choice % 10 === 0) {
      cluster.links = { ...cluster.links, isExact: !cluster.links.isExact };
    }
    if (choice < 28) this.#write(cluster);
    else if (choice < 58) {
      if (way === undefined || this.#down.has(way)) return;
      const size = { commitCount: 1 + draw(30), keyCount: draw(3) === 0 ? 1 + draw(3) : 9 };
      this.#underway.push(this.#clusters[way[1]].give(this.#clusters[way[0]], size));
      if (draw(2) === 0) this.#deliver(this.#underway.length - 1);
    } else if (choice < 76) this.#deliver(draw(this.#underway.length + 1));
    else if (choice < 90) { for (const key of plan.keys) this.#tidy(cluster, key); }
    else if (choice < 93) { if (!this.#down.delete(way)) this.#down.add(way); }
    else if (choice < 94) cluster.logStart = cluster.lastVersion;
    else if (choice < 95) this.#world.time += 70 * second;
    else if (choice < 96 && plan.hasJumps) cluster.clockError = this.#one([0, hour, -hour, second]);
    else if (choice < 98 && plan.hasRemovals) this.#relink(way);
    else if (plan.hasRestores) this.#restore(cluster);
  }

  /** Heals the links, lets all expire, and judges. */
  end(): void {
    const { shape, taste, hasExpiry, hasJumps, hasRemovals, hasRestores, awayMicros } = this.#plan;
    // A mesh or a ring can do without one link.
    const canStay = (shape === "mesh" || shape === "ring") && this.#draw(2) === 0;
    if (this.#removed.length > 0 && !canStay) this.#relink(this.#removed[0]);
    this.#drain();
    for (const key of allKeys) this.#account(key);
    this.#world.time += 3 * hour;
    if (this.#plan.isAccounted) this.#world.time += 200 * hour;
    for (const cluster of this.#clusters) for (const key of allKeys) this.#tidy(cluster, key);
    this.#drain();
    const isWhole = !hasExpiry && !hasRemovals && !hasRestores && awayMicros > hour;
    const only = taste === "additions" || taste === "documents" ? taste : undefined;
    const isMerging = this.#clusters.every(({ links }) => links.policies[0].kind === "merge");
    const calm = {
      isWhole,
      isExact: this.#plan.arithmetic === "exact",
      isFair: !hasJumps && !hasRestores && !hasRemovals,
      // Under `last`, a winner brings back the words that a loser has removed.
      only: hasRemovals || (only === "documents" && !isMerging) ? undefined : only,
      hasFieldAdds: this.#plan.wishes === countedDocuments && !hasRemovals,
    };
    for (const [key, oracle] of this.#clients.oracles) {
      const sights = this.#clusters.map((cluster) => {
        const { held, text, expiry, lost } = look(cluster, key);
        const listed = lost.map(({ envelope }) => textOf(envelope) ?? "");
        oracle.judge({ met: cluster.met.get(key) ?? 0n, held, text, listed }, calm);
        return { text, expiry, lost: lost.map(nameText) };
      });
      this.#compare(sights);
    }
    for (const [taker, giver] of this.#ways) {
      for (const [key, deeds] of this.#clusters[giver].met) {
        ok((deeds & ~(this.#clusters[taker].met.get(key) ?? 0n)) === 0n, "A deed has not arrived");
      }
    }
  }

  /** Judges a key before its values expire, at a time that is the same in all clusters. */
  #account(key: string): void {
    const now = Math.max(...this.#clusters.map((cluster) => cluster.next().version));
    const accounts = this.#clusters.map((cluster) => {
      const { record: { writes }, held } = look(cluster, key);
      const { envelope, lost } = viewOf(writes, now, cluster.links);
      const expiry = envelope && decodeValue(envelope, 0).expiresAt;
      ok(this.#plan.releases === "current" || !hasMovedExpiry(writes), "A link would halt");
      return { text: textOf(envelope), expiry, held, lost: lost.map(nameText) };
    });
    // A cluster whose clock has jumped back holds writes without the values that have expired.
    if (!this.#plan.hasJumps) this.#compare(accounts);
    for (const [place, { met, links }] of this.#clusters.entries()) {
      const oracle = this.#clients.oracles.get(key);
      if (!oracle || !this.#plan.isAccounted || links.mergeRules === undefined) continue;
      judgeAccount(oracle.among(met.get(key) ?? 0n), accounts[place], oracle.knows.bind(oracle));
    }
  }

  /** All clusters show the same value, and those of one release list the same conflicts. */
  #compare(sights: readonly Omit<Account, "held">[]): void {
    if (this.#plan.shape === "tree") return;
    for (const [place, { text, expiry, lost }] of sights.entries()) {
      same([text, expiry], [sights[0].text, sights[0].expiry], "Clusters differ");
      const { mergeRules } = this.#clusters[place].links;
      const peer = sights[this.#clusters.findIndex(({ links }) => links.mergeRules === mergeRules)];
      same(lost.toSorted(), peer.lost.toSorted(), "Clusters list other conflicts");
    }
  }

  #write(cluster: Cluster): void {
    const { taste, wishes, keys, hasExpiry, hasSessions, isAccounted } = this.#plan;
    const wish = this.#one(wishes);
    const isTimed = hasExpiry && (this.#draw(4) === 0 || (hasSessions && wish === "touch"));
    const isLong = taste === "additions" || isAccounted;
    const ttlMicros = (isLong ? 100 * hour : 1) + this.#draw(120 * second);
    this.#clients.write(cluster, this.#one(keys), {
      wish,
      ttlMicros: isTimed ? ttlMicros : undefined,
    });
  }

  #tidy(cluster: Cluster, key: string): void {
    const { awayMicros, hasRestores, hasRemovals } = this.#plan;
    const met = cluster.metBy(this.#clusters.map(({ place }) => place), key);
    const forgotten = this.#clients.tidy(cluster, key, { met, awayMicros });
    if (awayMicros < hour || hasRestores || hasRemovals || forgotten.length === 0) return;
    for (const other of this.#clusters) {
      const known = this.#clients.oracles.get(key)?.writesIn(other.met.get(key) ?? 0n);
      ok(forgotten.every((name) => known?.includes(name)), "A delete has gone before all met it");
    }
  }

  #deliver(place: number): void {
    const page = this.#underway.at(place);
    if (page === undefined) return;
    const fate = this.#draw(20);
    if (fate !== 0) this.#underway.splice(place, 1);
    const isLinked = this.#ways.some(([taker, giver]) =>
      taker === page.taker && giver === page.giver
    );
    if (fate !== 1 && isLinked) this.#clusters[page.taker].take(page, this.#clusters[page.giver]);
  }

  /** Makes the link again that was removed, or removes one. */
  #relink(way: Way): void {
    const back = this.#removed;
    this.#removed = back.length > 0
      ? []
      : this.#ways.filter((one) => one.every((end) => way.includes(end)));
    this.#ways = [...this.#ways.filter((one) => !this.#removed.includes(one)), ...back];
    for (const [taker, giver] of back) this.#clusters[taker].move(giver, {});
    for (const cluster of this.#clusters) this.#setPrefixes(cluster);
  }

  #setPrefixes(cluster: Cluster): void {
    const isLinked = this.#ways.flat().includes(cluster.place);
    const [prefixes, formerPrefixes] = isLinked ? [["k"], []] : [[], ["k"]];
    cluster.links = { ...cluster.links, prefixes, formerPrefixes };
  }

  /** Takes a backup, or comes back from the last one. */
  #restore(former: Cluster): void {
    const { mistake } = this.#world;
    const cluster = this.#backups.get(former.place);
    if (cluster === undefined) return void this.#backups.set(former.place, former.backup());
    this.#backups.delete(former.place);
    this.#clusters[former.place] = cluster;
    const after = cluster.lastVersion;
    const isSetback = this.#plan.hasSetbacks && this.#draw(2) === 0;
    this.#setPrefixes(cluster);
    cluster.clockError = former.clockError;
    cluster.commit([], former.next().version);
    // It takes writes under its old identity until a peer tells it.
    for (let count = isSetback ? this.#draw(5) : 0; count > 0; count--) this.#write(cluster);
    if (mistake === (isSetback ? "a setback goes unnoticed" : "a restore keeps the identity")) {
      return;
    }
    const { identity } = cluster;
    cluster.beginPast(++this.#identityCount, after);
    for (const [key, oracle] of this.#clients.oracles) {
      oracle.rename(cluster.met.get(key) ?? 0n, { identity, after, to: cluster.identity });
    }
    if (mistake === "a restore brings keys alone") {
      cluster.state = { ...cluster.state, knowledge: [] };
    }
    for (const other of this.#clusters) {
      other.move(cluster.place, {});
      cluster.move(other.place, {});
    }
    cluster.commit([]);
  }

  #drain(): void {
    for (let [round, quiet] = [0, 0]; quiet < this.#clusters.length; round++) {
      ok(round < 40, "The links never come to rest");
      quiet++;
      for (const [taker, giver] of this.#ways.map((way) => way.map((end) => this.#clusters[end]))) {
        this.#world.time += 1_000;
        const page = giver.give(taker, { commitCount: Infinity, keyCount: 9 });
        if (page.offers.size > 0 || page.isCopy || page.asked?.upTo !== undefined) quiet = 0;
        taker.take(page, giver);
      }
    }
  }

  #one<Item>(items: readonly Item[]): Item {
    return items[this.#draw(items.length)];
  }
}
