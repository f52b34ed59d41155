/**
 * Histories that are too rare to be drawn. Each shows one mistake in the protocol.
 *
 * @module
 */
import { deepStrictEqual as same } from "node:assert/strict";
import { settingsOf } from "../../sharding/shard/conflicts/fixture.ts";
import { Clients, look } from "./clients.ts";
import { Cluster, type Mistake } from "./cluster.ts";

const whole = { commitCount: Infinity, keyCount: 9 };
const key = "k3";

/** Three clusters that have copied each other. Losers stay for a minute. */
function begin(mistake: Mistake | undefined) {
  const world = { time: 1.8e15, mistake };
  const all = [0, 1, 2].map((place) =>
    Object.assign(new Cluster(place, world), { links: settingsOf(place + 1, { keepMicros: 6e7 }) })
  );
  const clients = new Clients(() => 0);
  const hear = (taker: Cluster, giver: Cluster, size = whole) =>
    taker.take(giver.give(taker, size), giver);
  for (const one of all) for (const other of all) if (one !== other) hear(one, other);
  return {
    all,
    hear,
    write(cluster: Cluster, wish: "word" | "delete") {
      world.time += 1_000;
      clients.write(cluster, key, { wish });
    },
    tidyLater(cluster: Cluster, awayMicros: number) {
      world.time += 1e8;
      clients.tidy(cluster, key, { met: cluster.metBy([0, 1], key), awayMicros });
    },
    talk(one: Cluster, other: Cluster) {
      for (const _ of all) [hear(one, other), hear(other, one)];
    },
  };
}

/** East loses a write that only west has, and keeps its knowledge. */
function recovery(mistake?: Mistake): void {
  const { all, hear, write, talk } = begin(mistake);
  const [east, middle, west] = all;
  const { store } = east.backup();
  write(east, "word");
  hear(west, east);
  const { text } = look(west, key);
  Object.assign(east, { store, lenders: [middle.place, west.place] });
  east.beginPast(9, east.lastVersion);
  for (const other of [middle, west]) [other.move(east.place, {}), east.move(other.place, {})];
  talk(east, middle);
  talk(middle, west);
  for (const other of [west, middle]) talk(east, other);
  for (const one of all) same(look(one, key).text, text);
}

/** Each throws with its mistake, and not without. */
export const stories: Partial<Record<Mistake, (mistake?: Mistake) => void>> = {
  "a recovery trusts its knowledge": recovery,
  "a recovered cluster gives at once": recovery,

  // Only west knows of the lost write, and it speaks last.
  "a start that a peer has not confirmed keeps its past"(mistake) {
    const { all, hear, write, talk } = begin(mistake);
    const [former, middle, west] = all;
    const east = former.backup();
    const after = east.lastVersion;
    write(former, "word");
    hear(west, former);
    const { text } = look(west, key);
    east.commit([], former.next().version);
    const beginPast = () => {
      east.beginPast(9, after);
      for (const other of [middle, west]) [other.move(east.place, {}), east.move(other.place, {})];
    };
    if (mistake === undefined) beginPast();
    talk(east, middle);
    if (mistake !== undefined) beginPast();
    for (const [one, other] of [[middle, west], [east, west], [east, middle]]) talk(one, other);
    for (const one of [east, middle, west]) same(look(one, key).text, text);
  },

  "a page of a recovered giver removes"(mistake) {
    const { all: [east, west], hear, write, talk } = begin(mistake);
    const { store } = east.backup();
    write(east, "word");
    hear(west, east);
    const { text } = look(west, key);
    east.store = store;
    for (const [one, other] of [[east, west], [west, east]]) {
      one.lenders = [other.place];
      one.beginPast(9 + one.place, one.lastVersion);
      one.move(other.place, {});
    }
    talk(west, east);
    for (const one of [east, west]) same(look(one, key).text, text);
  },

  "a key without writes is left out"(mistake) {
    const { all: [east, west], hear, write, tidyLater } = begin(mistake);
    write(east, "word");
    hear(west, east);
    write(east, "delete");
    tidyLater(east, 1);
    hear(west, east);
    same(look(west, key).text, undefined);
  },

  // The link that has brought the value is removed. The cluster between the two never held it.
  "nothing is doubted"(mistake) {
    const { all: [east, middle, west], hear, write, tidyLater, talk } = begin(mistake);
    write(east, "word");
    hear(west, east);
    write(east, "delete");
    tidyLater(east, 1);
    talk(middle, east);
    talk(middle, west);
    same(look(west, key).text, undefined);
  },

  "sums outlive a join"(mistake) {
    const { all: [east, middle, west], hear, write, tidyLater, talk } = begin(mistake);
    write(west, "word");
    write(east, "word");
    hear(middle, east);
    hear(east, west);
    tidyLater(east, 1);
    middle.move(east.place, {});
    const page = east.give(middle, whole);
    hear(middle, west);
    middle.take(page, east);
    talk(middle, east);
    same(look(middle, key).held, look(east, key).held);
  },

  "rows come with the first piece"(mistake) {
    const { all: [east, west], hear, write, tidyLater, talk } = begin(mistake);
    write(west, "word");
    write(east, "word");
    write(east, "delete");
    hear(west, east);
    hear(east, west, { ...whole, keyCount: 1 });
    tidyLater(east, 1e14);
    talk(east, west);
    same(look(east, key).text, undefined);
  },
};
