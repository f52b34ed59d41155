import { equal, match } from "node:assert/strict";
import type { Random } from "../../../storage/env/mod.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import type { RegisterEvent } from "../../cluster/chaos_clients.ts";
import { whyNotLinearizable } from "../../cluster/register_check.ts";
import { whyNotInOneOrder } from "./linearizable.ts";

type Asked = RegisterEvent["operation"];
type Outcome = RegisterEvent["outcome"];

const read = (value?: string): Asked => ({ kind: "read", value });
const write = (value: string): Asked => ({ kind: "write", value });
const cas = (from: string, to: string): Asked => ({ kind: "cas", from, to });
const remove: Asked = { kind: "delete" };

/** Each by a client of its own. */
function history(...rows: [startMs: number, endMs: number, Asked, Outcome?][]): RegisterEvent[] {
  return rows.map(([startMs, endMs, operation, outcome = "done"], client) => {
    return { client, key: "k", operation, outcome, startMs, endMs };
  });
}

const never = Infinity;
const explained: Record<string, RegisterEvent[]> = {
  "nothing at all": [],
  "a read of the empty register": history([0, 1, read()]),
  "a write seen while it is under way": history([0, 9, write("a")], [1, 2, read("a")]),
  "a write not yet seen while it is under way": history([0, 9, write("a")], [1, 2, read()]),
  "a read that touches the write": history([0, 1, write("a")], [1, 2, read()]),
  "an unknown write seen later": history(
    [0, never, write("a"), "unknown"],
    [1, 2, write("b")],
    [3, 4, read("b")],
    [5, 6, read("a")],
  ),
  "an unknown write never seen": history([0, never, write("a"), "unknown"], [5, 6, read()]),
  "an unknown compare-and-set that another one found": history(
    [0, 1, write("a")],
    [2, never, cas("a", "b"), "unknown"],
    [3, 4, read("a")],
    [5, 6, cas("b", "c")],
  ),
  "a refused compare-and-set of what is there": history(
    [0, 1, write("a")],
    [2, 3, cas("a", "b"), "refused"],
    [4, 5, read("a")],
  ),
  "two unknown deletes, each seen": history(
    [0, never, remove, "unknown"],
    [0, never, remove, "unknown"],
    [1, 2, write("a")],
    [3, 4, read()],
    [5, 6, write("b")],
    [7, 8, read("b")],
    [9, 10, read()],
  ),
  "an unseen write between two reads of another": history(
    [0, 1, write("a")],
    [2, 9, write("b")],
    [3, 4, read("a")],
    [5, 6, read("a")],
  ),
};

const unexplained: Record<string, RegisterEvent[]> = {
  "a stale read": history([0, 1, write("a")], [2, 3, write("b")], [4, 5, read("a")]),
  "a lost write": history([0, 1, write("a")], [2, 3, read()]),
  "a value from nowhere": history([0, 1, read("a")]),
  "a value from the future": history([0, 1, read("a")], [2, 3, write("a")]),
  "a refused write that is seen": history([0, 1, write("a"), "refused"], [2, 3, read("a")]),
  "an unknown write seen, then unseen": history(
    [0, 1, write("a")],
    [2, never, write("b"), "unknown"],
    [3, 4, read("b")],
    [5, 6, read("a")],
  ),
  "an unknown write seen before it started": history(
    [0, 1, read("a")],
    [2, never, write("a"), "unknown"],
  ),
  "a compare-and-set of an old value": history(
    [0, 1, write("a")],
    [2, 3, write("b")],
    [4, 5, cas("a", "c")],
  ),
  "two compare-and-sets of one value": history(
    [0, 1, write("a")],
    [2, 5, cas("a", "b")],
    [2, 5, cas("a", "c")],
  ),
  "a delete, then a read of the old": history(
    [0, 1, write("a")],
    [2, 3, remove],
    [4, 5, read("a")],
  ),
  "two reads in the wrong order": history(
    [0, 9, write("a")],
    [0, 9, write("b")],
    [1, 2, read("a")],
    [3, 4, read("b")],
    [5, 6, read("a")],
  ),
  "one unknown delete seen twice": history(
    [0, never, remove, "unknown"],
    [1, 2, write("a")],
    [3, 4, read()],
    [5, 6, write("b")],
    [7, 8, read()],
  ),
};

for (const [name, events] of Object.entries(explained)) {
  Deno.test(`whyNotInOneOrder() explains ${name}`, () => {
    equal(whyNotInOneOrder(events), undefined);
  });
}

for (const [name, events] of Object.entries(unexplained)) {
  Deno.test(`whyNotInOneOrder() finds ${name}`, () => {
    match(whyNotInOneOrder(events) ?? "", /^No order explains what was seen of k: /);
  });
}

Deno.test("whyNotInOneOrder() tells what does not fit, and who wrote and saw it", () => {
  const reads = Array.from({ length: 20 }, (_, at) => history([10 + at, 10 + at, read("b")])[0]);
  const events = history([0, 1, write("a")], [2, 3, write("b")], [40, 41, read("a")]);
  const lines = (whyNotInOneOrder([...events, ...reads]) ?? "").split("\n");
  match(lines[0], /: 40\.000 to 41\.000 ms, client 2: read "a", done$/);
  match(lines[1], /may hold "b"\. /);
  match(lines[2], /0\.000 to 1\.000 ms, client 0: write "a", done/);
  match(lines[3], /2\.000 to 3\.000 ms, client 1: write "b", done/);
  equal(lines.length, 2 + 2 + 12);
});

/** The definition: tries every order that time allows. */
function hasOrder(left: readonly RegisterEvent[], held?: string): boolean {
  if (left.every(({ outcome }) => outcome !== "done")) return true;
  return left.some((event) => {
    const { operation: asked, outcome, startMs } = event;
    if (outcome === "refused") return false;
    if (left.some((other) => other.outcome === "done" && other.endMs < startMs)) return false;
    if (asked.kind === "read" && asked.value !== held) return false;
    if (asked.kind === "cas" && asked.from !== held) return false;
    const others = left.filter((other) => other !== event);
    return hasOrder(others, after(asked, held));
  });
}

function after(asked: Asked, held?: string): string | undefined {
  if (asked.kind === "read") return held;
  if (asked.kind === "delete") return undefined;
  return asked.kind === "write" ? asked.value : asked.to;
}

/** Up to seven operations that may or may not make sense. */
function anyHistory(random: Random): RegisterEvent[] {
  const count = 1 + random.below(7);
  const any = () => `v${random.below(count)}`;
  return Array.from({ length: count }, (_, client) => {
    const choice = random.below(10);
    const operation = choice < 4
      ? read(random.below(4) === 0 ? undefined : any())
      : choice < 7
      ? write(`v${client}`)
      : choice < 9
      ? cas(any(), `v${client}`)
      : remove;
    const chance = operation.kind === "read" ? 0 : random.below(10);
    const outcome = chance === 9 ? "refused" : chance > 5 ? "unknown" : "done";
    const startMs = random.below(12);
    const endMs = outcome === "unknown" ? Infinity : startMs + random.below(8);
    return { client, key: "k", operation, outcome, startMs, endMs };
  });
}

interface Load {
  readonly clientCount: number;
  readonly eventCount: number;
  /** One of so many answers is lost. */
  readonly unknownEvery: number;
}

/** Returns the notes of clients of a register that does each operation at one moment. */
function trueHistory(random: Random, load: Load): RegisterEvent[] {
  const { clientCount, eventCount, unknownEvery } = load;
  const freeMs = new Array<number>(clientCount).fill(0);
  const plans = Array.from({ length: eventCount }, (_, index) => {
    const client = index % clientCount;
    const startMs = freeMs[client] + random.below(4);
    const isUnknown = random.below(unknownEvery) === 0;
    const atMs = startMs + random.below(isUnknown ? 200 : 10);
    const endMs = atMs + random.below(10);
    freeMs[client] = endMs;
    return { client, index, startMs, atMs, endMs, isUnknown };
  });
  let held: string | undefined;
  let old = "none";
  return plans.sort((a, b) => a.atMs - b.atMs).map((plan) => {
    const { client, index, startMs, isUnknown } = plan;
    const choice = random.below(10);
    const from = held === undefined || random.below(4) === 0 ? old : held;
    const operation = choice < 4 && !isUnknown
      ? read(held)
      : choice < 7
      ? write(`v${index}`)
      : choice < 9
      ? cas(from, `v${index}`)
      : remove;
    const isRefused = operation.kind === "cas" && from !== held;
    const isLost = isUnknown && random.below(3) === 0;
    if (!isRefused && !isLost) {
      old = held ?? old;
      held = after(operation, held);
    }
    const outcome = isUnknown ? "unknown" : isRefused ? "refused" : "done";
    return { client, key: "k", operation, outcome, startMs, endMs: isUnknown ? never : plan.endMs };
  });
}

/** The same, but one read tells what another one saw. */
function withWrongRead(random: Random, events: readonly RegisterEvent[]): RegisterEvent[] {
  const reads = events.filter(({ operation }) => operation.kind === "read");
  if (reads.length === 0) return [...events];
  const wrong = reads[random.below(reads.length)];
  const { operation } = reads[random.below(reads.length)];
  return events.map((event) => event === wrong ? { ...event, operation } : event);
}

/** Compares two judges on many histories, of which enough must be of either kind. */
function compare(
  other: (events: RegisterEvent[]) => boolean,
  { seedCount, make }: { seedCount: number; make: (random: Random) => RegisterEvent[] },
): void {
  let explainedCount = 0;
  for (let seed = 0; seed < seedCount; seed++) {
    const events = make(new SeededRandom(seed));
    const reason = whyNotInOneOrder(events);
    const told = () =>
      `seed ${seed}: ${reason}\n${events.map((e) => JSON.stringify(e)).join("\n")}`;
    if ((reason === undefined) !== other(events)) throw new Error(told());
    if (reason === undefined) explainedCount++;
  }
  const share = explainedCount / seedCount;
  equal(share > 0.1 && share < 0.9, true, `${share} of the histories have an order`);
}

Deno.test("whyNotInOneOrder() agrees with trying every order", () => {
  compare((events) => hasOrder(events), { seedCount: 20_000, make: anyHistory });
});

Deno.test("whyNotInOneOrder() agrees with whyNotLinearizable()", () => {
  const isLinearizable = (events: RegisterEvent[]) => whyNotLinearizable(events) === undefined;
  compare(isLinearizable, { seedCount: 5_000, make: anyHistory });
  const load = { clientCount: 4, eventCount: 40, unknownEvery: 10 };
  const make = (random: Random) => withWrongRead(random, trueHistory(random, load));
  compare(isLinearizable, { seedCount: 500, make });
});

Deno.test("whyNotInOneOrder() explains whatever a true register does", () => {
  for (let seed = 0; seed < 300; seed++) {
    const random = new SeededRandom(seed);
    const eventCount = seed === 0 ? 2_000 : 100;
    const load = {
      clientCount: 1 + random.below(8),
      eventCount,
      unknownEvery: 2 + random.below(30),
    };
    equal(whyNotInOneOrder(trueHistory(random, load)), undefined, `seed ${seed}`);
  }
});
