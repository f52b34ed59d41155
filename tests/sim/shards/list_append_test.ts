import { equal, match } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { type AppendEvent, type Lists, whyNotSerializable } from "./list_append.ts";

type Row = [
  startMs: number,
  endMs: number,
  reads: Lists,
  appends?: Lists,
  more?: Partial<AppendEvent>,
];

/** Each by a client of its own. */
function history(...rows: Row[]): AppendEvent[] {
  return rows.map(([startMs, endMs, reads, appends = {}, more], client) => {
    return { client, reads, appends, outcome: "done", startMs, endMs, ...more };
  });
}

const unknown = { outcome: "unknown", endMs: Infinity } as const;
const refused = { outcome: "refused" } as const;

const explained: Record<string, AppendEvent[]> = {
  "nothing at all": [],
  "appends that nobody has seen": history([0, 1, {}, { x: "a " }], [2, 3, {}, { x: "b " }]),
  "a read that touches the append": history([0, 1, {}, { x: "a " }], [1, 2, { x: "" }]),
  "a read in the middle of two": history(
    [0, 9, {}, { x: "a ", y: "a " }],
    [0, 9, { x: "a ", y: "a " }, { x: "b " }],
    [0, 9, { x: "a b ", y: "a " }],
    [0, 9, { x: "", y: "" }],
  ),
  "one of unknown outcome that was seen late": history(
    [0, 1, {}, { x: "a " }, unknown],
    [2, 3, { x: "" }],
    [4, 5, { x: "a " }],
  ),
  "one of unknown outcome that never happened": history(
    [0, 1, {}, { x: "a ", y: "a " }, unknown],
    [2, 3, { x: "", y: "" }],
  ),
  "a stale read": history(
    [0, 1, {}, { x: "a " }, { version: 5 }],
    [-Infinity, 3, { x: "" }, {}, { version: 4 }],
  ),
  "a read at the version of a commit": history(
    [0, 9, {}, { x: "a " }, { version: 5 }],
    [0, 9, { x: "a " }, {}, { version: 5 }],
  ),
};

const wrong: Record<string, readonly [found: RegExp, events: AppendEvent[]]> = {
  "an element out of nowhere": [/which nobody appended/, history([0, 1, { x: "a " }])],
  "an element in the list of another": [
    /y has a, which nobody appended/,
    history([0, 1, {}, { x: "a " }], [2, 3, { y: "a " }]),
  ],
  "an append that was done twice": [
    /has a twice/,
    history([0, 1, {}, { x: "a " }], [2, 3, { x: "a a " }]),
  ],
  "a list that changes its past": [
    /x was "a", and is "b a"/,
    history(
      [0, 9, {}, { x: "a " }],
      [0, 9, {}, { x: "b " }],
      [0, 9, { x: "a " }],
      [0, 9, { x: "b a " }],
    ),
  ],
  "a transaction that finds its own append": [
    /appends itself/,
    history([0, 1, { x: "a " }, { x: "a " }]),
  ],
  "G0: two writers overtake each other": [
    /G0/,
    history(
      [0, 9, {}, { x: "a ", y: "a " }],
      [0, 9, {}, { x: "b ", y: "b " }],
      [0, 9, { x: "a b " }],
      [0, 9, { y: "b a " }],
    ),
  ],
  "G1a: what was refused is there": [
    /G1a/,
    history([0, 1, {}, { x: "a " }, refused], [2, 3, { x: "a " }]),
  ],
  "G1b: half of the appends to a list": [
    /G1b/,
    history([0, 9, {}, { x: "a1 a2 " }], [0, 9, { x: "a1 " }], [0, 9, { x: "a1 a2 " }]),
  ],
  "G1c: each finds what the other appended": [
    /G1c/,
    history([0, 9, { y: "b " }, { x: "a " }], [0, 9, { x: "a " }, { y: "b " }]),
  ],
  "G-single: half of a transaction": [
    /G-single/,
    history([0, 9, {}, { x: "a ", y: "a " }], [0, 9, { x: "a ", y: "" }]),
  ],
  "half of a transaction of unknown outcome": [
    /G-single/,
    history([0, 1, {}, { x: "a ", y: "a " }, unknown], [2, 3, { x: "a ", y: "" }]),
  ],
  "a lost update": [
    /G-single/,
    history(
      [0, 9, { x: "" }, { x: "a " }],
      [0, 9, { x: "" }, { x: "b " }],
      [0, 9, { x: "a b " }],
    ),
  ],
  "write skew": [
    /G2/,
    history([0, 9, { x: "", y: "" }, { x: "a " }], [0, 9, { x: "", y: "" }, { y: "b " }]),
  ],
  "a long fork": [
    /G2/,
    history(
      [0, 9, {}, { x: "a " }],
      [0, 9, {}, { y: "b " }],
      [0, 9, { x: "a ", y: "" }],
      [0, 9, { x: "", y: "b " }],
    ),
  ],
  "a reversed cause: the later write is there without the earlier one": [
    /real time/,
    history([0, 1, {}, { x: "a " }], [2, 3, {}, { y: "b " }], [0, 9, { x: "", y: "b " }]),
  ],
  "a lost append": [/real time/, history([0, 1, {}, { x: "a " }], [2, 3, { x: "" }])],
  "a read that goes back": [
    /real time/,
    history([0, 9, {}, { x: "a " }], [1, 2, { x: "a " }], [3, 4, { x: "" }]),
  ],
  "a later write with a lower version": [
    /versions/,
    history([0, 1, {}, { x: "a " }, { version: 5 }], [2, 3, {}, { y: "b " }, { version: 4 }]),
  ],
  "a stale read that misses a commit below its version": [
    /versions/,
    history(
      [0, 9, {}, { x: "a " }, { version: 5 }],
      [-Infinity, 9, { x: "" }, {}, { version: 6 }],
    ),
  ],
};

for (const [name, events] of Object.entries(explained)) {
  Deno.test(`whyNotSerializable() accepts ${name}`, () => {
    equal(whyNotSerializable(events), undefined);
  });
}

for (const [name, [found, events]] of Object.entries(wrong)) {
  Deno.test(`whyNotSerializable() finds ${name}`, () => {
    match(whyNotSerializable(events) ?? "an order", found);
  });
}

Deno.test("whyNotSerializable() tells the shortest cycle in words", () => {
  const events = history(
    [0, 1, {}, { x: "a " }, { version: 7 }],
    [2, 3, { x: "a " }, { y: "b " }],
    [4, 5, { x: "", y: "b " }],
  );
  equal(
    whyNotSerializable(events),
    `No order explains these transactions (G-single, read skew):
  T1: client 2, 4.000 to 5.000 ms: finds nothing in x, finds "b" in y; done
  T2: client 0, 0.000 to 1.000 ms: appends a to x; done at version 7
  T3: client 1, 2.000 to 3.000 ms: finds "a" in x, appends b to y; done
  T1 has not found in x what T2 appended
  T3 has found in x what T2 appended
  T1 has found in y what T3 appended`,
  );
});

const keys = ["x", "y", "z"];

/** Makes what clients of a store without a fault would see. */
function goodHistory(random: Random, count: number): AppendEvent[] {
  const state: Record<string, string> = Object.fromEntries(keys.map((key) => [key, ""]));
  const events = numbersTo(count).map((version): AppendEvent => {
    const reads = Object.fromEntries(
      keys.filter(() => random.below(2) === 0).map((key) => [key, state[key]]),
    );
    const appends = Object.fromEntries(
      keys.filter(() => random.below(3) === 0).map((key) => [key, `${version} `]),
    );
    for (const [key, text] of Object.entries(appends)) state[key] += text;
    const outcome = random.below(8) === 0 ? "unknown" : "done";
    return {
      client: 0,
      reads: outcome === "done" ? reads : {},
      appends,
      outcome,
      startMs: version - random.below(5),
      endMs: outcome === "done" ? version + random.below(5) : Infinity,
      version: outcome === "done" && random.below(2) === 0 ? version : undefined,
    };
  });
  const [startMs, endMs] = [count + 10, count + 11];
  return [...events, { client: 1, reads: state, appends: {}, outcome: "done", startMs, endMs }];
}

/** Tries all orders. */
function hasOrder(events: readonly AppendEvent[], state: Lists = {}, lastVersion = 0): boolean {
  if (events.every(({ outcome }) => outcome === "unknown")) return true;
  return events.some((event, index) => {
    const { reads, appends, startMs, version = lastVersion } = event;
    if (version < lastVersion) return false;
    if (events.some(({ outcome, endMs }) => outcome === "done" && endMs < startMs)) return false;
    if (Object.entries(reads).some(([key, text]) => (state[key] ?? "") !== text)) return false;
    const next = { ...state };
    for (const [key, text] of Object.entries(appends)) next[key] = (next[key] ?? "") + text;
    return hasOrder(events.toSpliced(index, 1), next, version);
  });
}

/** Changes what somebody was told. */
function damage(random: Random, events: AppendEvent[]): void {
  const index = random.below(events.length - 1);
  const event = events[index];
  const final = events[events.length - 1].reads;
  const read = Object.keys(event.reads).at(0);
  const isRead = read !== undefined && random.below(2) === 0;
  if (isRead) {
    const elements = final[read].split(" ").slice(0, -1);
    const text = elements.slice(0, random.below(elements.length + 1)).map((e) => `${e} `).join("");
    events[index] = { ...event, reads: { ...event.reads, [read]: text } };
  } else if (event.outcome === "done") {
    const startMs = random.below(events.length);
    events[index] = { ...event, startMs, endMs: startMs + random.below(3) };
  }
}

Deno.test(
  "whyNotSerializable() says the same as trying all orders",
  withShare(500, (share) => {
    const counts = { right: 0, wrong: 0 };
    for (const seed of share.of(numbersTo(20_000))) {
      const random = new SeededRandom(seed);
      const events = goodHistory(random, 2 + random.below(5));
      equal(whyNotSerializable(events), undefined, `seed ${seed} is right`);
      for (let left = 1 + random.below(2); left > 0; left--) damage(random, events);
      const why = whyNotSerializable(events);
      equal(why === undefined, hasOrder(events), `seed ${seed}: ${why}\n${JSON.stringify(events)}`);
      counts[why === undefined ? "right" : "wrong"]++;
    }
    equal(counts.right > 50 && counts.wrong > 50, true, JSON.stringify(counts));
  }),
);

Deno.test("whyNotSerializable() finds one lost element among thousands of transactions", () => {
  const events = goodHistory(new SeededRandom(1), 5_000);
  equal(whyNotSerializable(events), undefined);
  const index = events.findIndex(({ reads }, place) => place > 2_500 && (reads.x ?? "") !== "");
  const event = events[index];
  const x = event.reads.x.replace(/\S+ $/, "");
  events[index] = { ...event, reads: { ...event.reads, x } };
  match(whyNotSerializable(events) ?? "an order", /No order explains/);
});
