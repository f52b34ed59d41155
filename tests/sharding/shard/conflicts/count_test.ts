import { deepStrictEqual as same, equal, ok } from "node:assert/strict";
import { contentTypeU64 } from "../../../../sharding/shard/model/kv_number.ts";
import type { Transaction } from "../../../../sharding/shard/commands/transaction.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { type Count, countOf } from "../../../../sharding/shard/conflicts/count.ts";
import { readRecord } from "../../../../sharding/shard/conflicts/record.ts";
import { viewOf } from "../../../../sharding/shard/conflicts/view.ts";
import { covers } from "../../../../sharding/shard/conflicts/write.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { transaction } from "../../../support/sharding/entry_building.ts";
import { envelopeOf, sent, setLinks, settingsOf } from "./fixture.ts";

type Step = Transaction["mutations"][number];

const minusOne = 2n ** 64n - 1n;

function kv(op: "set" | "kv_sum" | "kv_min" | "kv_max", count: bigint): Step {
  const bytes = new Uint8Array(BigUint64Array.of(count).buffer);
  return { op, key: "k", value: { bytes, contentType: contentTypeU64 } };
}

const add = (operand: number): Step => ({ op: "add", key: "k", operand });
const remove: Step = { op: "delete", key: "k" };

/** Returns three clusters that apply real commands, on one clock. */
function clusters(isExact?: boolean) {
  let now = 1;
  return [1, 2, 3].map((identity) => {
    const applied = new AppliedStore();
    const links = { ...settingsOf(identity), isExact };
    const run = (command: Command) => applied.run(now += 10, command)[0].outcome === "committed";
    run(setLinks(links));
    const settingsVersion = now;
    const seen = new Map<number, number>();
    const record = () => readRecord("k", { store: applied.store, links, version: now });
    const offer = () => ({ writes: record().writes, seen: new Map([...seen, [identity, now]]) });
    return {
      offer,
      run: (...mutations: Step[]) => run(transaction({ mutations })),
      hear(other: { offer: typeof offer }) {
        const [mine, theirs] = [offer().seen, other.offer()];
        const known = theirs.writes.filter((one) => covers(mine, one));
        const fresh = theirs.writes.filter((one) => !covers(mine, one)).map(sent);
        for (const [one, upTo] of theirs.seen) seen.set(one, Math.max(upTo, mine.get(one) ?? 0));
        const changes = [["k", { known, fresh, seen: theirs.seen, isTold: false }]] as const;
        ok(run({ kind: "link", settingsVersion, states: [], changes }));
      },
      /** Returns the count, and the number of conflicts. */
      sight(): [Count | undefined, number] {
        const { shown, writes } = record();
        return [shown && countOf(shown.bytes), viewOf(writes, now, {}).lost.length];
      },
    };
  });
}

function meet(all: ReturnType<typeof clusters>) {
  for (const one of [...all, ...all]) for (const other of all) if (one !== other) one.hear(other);
  for (const one of all) same(one.sight(), all[0].sight());
  return all[0].sight();
}

Deno.test("countOf() reads a KvU64 only from eight bytes", () => {
  const head = { contentType: contentTypeU64 };
  equal(countOf(envelopeOf("\x01\x01\0\0\0\0\0\0", head)), 257n);
  equal(countOf(envelopeOf("1", head)), undefined);
});

const ten = [kv("set", 10n)];
const cases: Record<string, [both: Step[], east: Step[], west: Step[], Count, lost: number]> = {
  "adds sums": [ten, [kv("kv_sum", 2n), kv("kv_sum", 4n)], [kv("kv_sum", 3n)], 19n, 0],
  "wraps": [[], [kv("kv_sum", minusOne)], [kv("kv_sum", 3n)], 2n, 0],
  "keeps a sum beside a set": [ten, [kv("kv_sum", 2n)], [kv("set", 0n)], 2n, 0],
  "keeps a sum beside a delete": [[kv("kv_sum", 5n)], [kv("kv_sum", 2n)], [remove], 2n, 0],
  "takes the largest": [ten, [kv("kv_max", minusOne)], [kv("kv_max", minusOne - 1n)], minusOne, 0],
  "takes the smallest": [ten, [kv("kv_min", 7n)], [kv("kv_min", 9n)], 7n, 0],
  "loses to a later JSON number": [[], [kv("kv_sum", 2n)], [add(0.5)], 0.5, 1],
  "beats an earlier JSON number": [[], [add(0.5)], [kv("kv_sum", 2n)], 2n, 1],
  "is no rival in a JSON maximum": [
    [],
    [kv("kv_max", 9n)],
    [{ op: "max", key: "k", operand: 1 }],
    1,
    1,
  ],
};
for (const [name, [both, east, west, ...sight]] of Object.entries(cases)) {
  Deno.test(`A linked KvU64 ${name}`, () => {
    const all = clusters();
    ok(all[0].run(...both));
    meet(all);
    ok(all[0].run(...east) && all[1].run(...west));
    same(meet(all), sight);
  });
}

Deno.test("A linked KvU64 lists nothing of a JSON counter that its key was before", () => {
  const all = clusters();
  ok(all[0].run(add(1)) && all[0].run(remove));
  meet(all);
  ok(all[0].run(kv("kv_max", 1n)) && all[1].run(kv("kv_max", 2n)));
  same(meet(all), [2n, 0]);
});

Deno.test("A linked KvU64 leaves nothing to a JSON counter that its key is afterwards", () => {
  const all = clusters();
  for (const one of all) ok(one.run(kv("kv_sum", 5n)));
  meet(all);
  ok(all[0].run(remove));
  meet(all);
  ok(all[0].run(add(0.5)) && all[1].run(add(2)));
  same(meet(all), [2.5, 0]);
});

// Guarantee: REP-1
Deno.test(
  "Linked clusters count each sum of a KvU64 once, whatever its key has held before",
  withShare({ few: 10, sweep: 100 }, (share) => {
    for (const seed of share.of(numbersTo(400))) {
      const random = new SeededRandom(seed);
      const pick = <Item>(items: readonly Item[]) => items[random.below(items.length)];
      const operand = () => pick([0n, 1n, 7n, 2n ** 53n + 1n, 2n ** 63n, minusOne]);
      const all = clusters();
      const wander = (write: (one: typeof all[number]) => void) => {
        for (let count = 0; count < 20; count++) {
          const [one, other] = [pick(all), pick(all)];
          if (one === other || random.below(2) === 0) write(one);
          else one.hear(other);
        }
      };
      wander((one) => {
        const op = pick(["set", "kv_sum", "kv_sum", "kv_min", "kv_max"] as const);
        one.run(pick([remove, add(0.5), kv(op, operand())]));
      });
      meet(all);
      let total = pick([0n, 5n]);
      all[0].run(total === 0n ? remove : kv("set", total));
      meet(all);
      wander((one) => {
        const [delta, [before = 0n]] = [operand(), one.sight()];
        ok(one.run(kv("kv_sum", delta)));
        equal(one.sight()[0], (BigInt(before) + delta) & minusOne);
        total = (total + delta) & minusOne;
      });
      equal(meet(all)[0], total, `seed ${seed}`);
    }
  }),
);

function json(op: "set" | "add" | "min" | "max", digits: string): Step {
  if (op !== "set") return { op, key: "k", operand: Number(digits), digits };
  const bytes = new TextEncoder().encode(digits);
  return { op, key: "k", value: { bytes, contentType: "application/json" } };
}

const [id, nextId] = ["1234567890123456789", "1234567890123456790"];
const tiny = "1e-1024";
const exactCases: typeof cases = {
  "crosses 2^53": [[], [add(2 ** 52)], [add(2 ** 52 + 1)], "9007199254740993", 0],
  "adds decimals": [[], [add(0.1), add(0.2)], [add(0.6)], 0.9, 0],
  "adds to a concurrent ID": [[], [add(1)], [json("set", id)], nextId, 0],
  "subtracts what a reset has seen": [[json("add", id)], [add(1)], [json("set", "0")], 1, 0],
  "subtracts what a delete has seen": [[json("add", id)], [add(0.1)], [remove], 0.1, 0],
  "takes the larger ID": [[], [json("max", nextId)], [json("max", id)], nextId, 0],
  "takes the smaller ID": [[], [json("min", id)], [json("min", nextId)], id, 0],
  "lists an increment that does not fit": [[], [add(10)], [json("set", tiny)], tiny, 1],
};
for (const [name, [both, east, west, ...sight]] of Object.entries(exactCases)) {
  Deno.test(`An exact linked counter ${name}`, () => {
    const all = clusters(true);
    ok(all[0].run(...both));
    meet(all);
    ok(all[0].run(...east) && all[1].run(...west));
    same(meet(all), sight);
  });
}

Deno.test("An exact linked counter rejects increments whose total could overflow", () => {
  const [one] = clusters(true);
  for (const operand of ["1e308", "-1e200", "1e-900"]) ok(!one.run(json("add", operand)));
  same(one.sight(), [undefined, 0]);
});

Deno.test("A linked counter replays the log of an older release with doubles", () => {
  const all = clusters();
  ok(all[0].run(add(0.1)) && all[1].run(add(0.2)));
  same(meet(all), [0.1 + 0.2, 0]);
});

// Guarantee: REP-1
Deno.test(
  "Exact linked counters agree with integer arithmetic",
  withShare({ few: 5, sweep: 50 }, (share) => {
    for (const seed of share.of(numbersTo(200))) {
      const random = new SeededRandom(seed);
      const all = clusters(true);
      let cents = 0n;
      for (let count = 0; count < 30; count++) {
        const [one, other] = [all[random.below(3)], all[random.below(3)]];
        const delta = BigInt(random.below(199) - 99) ** BigInt(random.below(15));
        ok(one.run(json("add", `${delta}e-2`)));
        cents += delta;
        if (one !== other) one.hear(other);
      }
      ok(all[0].run(json("add", `${-cents}e-2`)));
      same(meet(all), [0, 0], `seed ${seed}`);
    }
  }),
);
