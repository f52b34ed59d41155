import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { FrontWatches, type QueueOptions } from "../../../server/threads/front_watches.ts";
import { Port, portEnds } from "../../../server/transport/thread_channels/port.ts";
import { Ring } from "../../../server/transport/thread_channels/ring.ts";
import { serveWatches } from "../../../server/threads/served_watches.ts";
import {
  prefixRange,
  type Watch,
  type WatchBatch,
  type WatchEvent,
  type WatchOptions,
  watchOptionsDefault,
  type WatchRequest,
} from "../../../server/node/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { isInRange } from "../../sharding/shard/watch/in_range.ts";
import { eventText, settle, WatchFixture } from "../../support/sharding/watch_fixture.ts";
import * as fc from "../../support/fast_check.ts";

/** A front's watches over a hub. A message travels only when the test lets it. */
function connect(queues: Partial<QueueOptions> = {}, options: Partial<WatchOptions> = {}) {
  const fixture = new WatchFixture(options);
  const deferred: (() => void)[] = [];
  const [near, far] = portEnds().map((end) =>
    new Port(end, (error) => {
      throw error;
    }, (run) => void deferred.push(run))
  );
  serveWatches(far, fixture.hub);
  const watches = new FrontWatches(near, { ...watchOptionsDefault, ...queues });
  const turn = async () => {
    deferred.shift()?.();
    for (let count = 0; count < 20; count++) await Promise.resolve();
  };
  const flush = async () => {
    do {
      while (deferred.length > 0) await turn();
      await settle();
    } while (deferred.length > 0);
  };
  const opening = async (request: Partial<WatchRequest> = {}) =>
    new Client(await watches.watch({ range: {}, withPrevious: false, owner: "test", ...request }));
  return {
    fixture,
    near,
    watches,
    turn,
    flush,
    opening,
    async open(...requests: Partial<WatchRequest>[]) {
      const clients = Promise.all(requests.map(opening));
      clients.catch(() => {});
      await flush();
      return await clients;
    },
    /** Has clients ask, and waits until a commit has reached them. */
    async put(clients: readonly Client[], key: string, value = "x") {
      for (const client of clients) client.ask();
      await flush();
      fixture.apply([[key, value]]);
      await flush();
    },
    /** Has clients ask until all of them wait. */
    async drain(clients: readonly Client[]) {
      do {
        for (const client of clients) client.ask();
        await flush();
      } while (clients.some(({ isAsking }) => !isAsking));
    },
    feedCount: () => fixture.hub.statistics().watchCount,
    [Symbol.dispose]: () => [near, far].forEach((port) => port.close()),
  };
}

class Client {
  readonly watch: Watch;
  readonly after: number;
  readonly batches: (WatchBatch | undefined)[] = [];
  failure: unknown;
  isAsking = false;

  constructor(watch: Watch) {
    this.watch = watch;
    this.after = watch.version;
  }

  get events(): WatchEvent[] {
    return this.batches.flatMap((batch) => batch?.kind === "events" ? batch.events : []);
  }

  get keys(): string {
    return this.events.map(({ key }) => key).join("");
  }

  ask(): void {
    if (this.isAsking) return;
    this.isAsking = true;
    void this.watch.next()
      .then((batch) => this.batches.push(batch), (error) => this.failure = error)
      .then(() => this.isAsking = false);
  }
}

/** Returns the bytes that cross the port, in both directions. */
async function crossing(work: () => Promise<void>): Promise<number> {
  const { send } = Ring.prototype;
  let sizeBytes = 0;
  Ring.prototype.send = function (pieces) {
    for (const { length } of pieces) sizeBytes += length;
    send.call(this, pieces);
  };
  await work().finally(() => Ring.prototype.send = send);
  return sizeBytes;
}

Deno.test("an event costs the port and the data thread the same for one watcher and for many", async () => {
  const costs = [];
  for (const length of [1, 50]) {
    using front = connect();
    const clients = await front.open(...Array.from({ length }, () => ({})));
    await front.put(clients, "a");
    const before = front.fixture.hub.statistics().deliveredEventCount;
    const sizeBytes = await crossing(() => front.put(clients, "b"));
    const deliveredCount = front.fixture.hub.statistics().deliveredEventCount - before;
    costs.push({ sizeBytes, deliveredCount, feedCount: front.feedCount() });
    for (const { keys } of clients) equal(keys, "ab");
    equal(new Set(clients.flatMap(({ events }) => events)).size, 2);
  }
  deepEqual(costs[1], costs[0]);
});

Deno.test("an event crosses once for watches of different ranges, also for one that asks later", async () => {
  using front = connect();
  const clients = await front.open(
    ...["", "a", "ab"].map((one) => ({ range: prefixRange(one) })),
  );
  // Both ends forget older events meanwhile.
  for (let count = 0; count < 8; count++) {
    const sizeBytes = await crossing(async () => {
      await front.put(clients.slice(1), "abc", String(count).repeat(400_000));
      clients[0].ask();
      await front.flush();
    });
    ok(sizeBytes > 400_000 && sizeBytes < 401_000, String(sizeBytes));
    const [event, other] = new Set(clients.map(({ events }) => events[count]));
    deepEqual([event.value?.bytes[0], other], [48 + count, undefined]);
  }
});

Deno.test("watches with other rights or wishes share no feed", async () => {
  using front = connect();
  const wishes = [{ withPrevious: true }, { withConflicts: true }, { isImpatient: true }];
  const clients = await front.open(
    { within: [prefixRange("a")] },
    {},
    { progressMs: 9 },
    ...wishes,
  );
  for (const key of "ab") await front.put(clients, key);
  deepEqual([front.feedCount(), clients[0].keys, clients[1].keys], [6, "a", "ab"]);
});

Deno.test("a watch joins a feed only without a gap, and hears nothing twice", async () => {
  using front = connect();
  const [early] = await front.open({});
  front.fixture.apply([["a", "x"]]);
  const [late] = await front.open({});
  front.fixture.apply([["b", "x"]]);
  const [later] = await front.open({ from: early.after });
  for (const client of [late, early]) client.ask();
  await front.flush();
  later.ask();
  await front.flush();
  deepEqual([early.keys, late.keys], ["ab", "b"]);
  const [first] = await front.open({});
  front.fixture.apply([["c", "x"]]);
  const [second] = await front.open({});
  front.fixture.apply([["d", "x"]]);
  for (const client of [first, second]) client.ask();
  await front.flush();
  deepEqual([first.keys, second.keys], ["cd", "d"]);
  const all = [early, late, later, first, second];
  for (const key of "ef") await front.put(all, key);
  await front.drain(all);
  deepEqual([later.keys, second.keys, front.feedCount()], ["abcdef", "def", 1]);
});

for (const bound of ["queueSizeBytesMax", "queuesSizeBytesMax"]) {
  Deno.test(`a slow watch is left behind at ${bound}, is held, and joins again`, async () => {
    using front = connect({ [bound]: 200 }, { queueEventCountMax: 2 });
    const { fixture } = front;
    const [fast, slow] = await front.open({}, { owner: "slow" });
    await front.put([fast, slow], "a");
    for (const key of "bcdefgh") await front.put([fast], key);
    equal(front.watches.queuedBytes, 2 * 130);
    ok([...fixture.holds].some(({ holder }) => holder.owner === "slow"));
    fixture.vacuum(fixture.lastVersion);
    for (const key of "ijkl") await front.put([fast, slow], key);
    await front.drain([fast, slow]);
    deepEqual([fast.keys, slow.keys], ["abcdefghijkl", "abcdefghijkl"]);
    deepEqual([front.feedCount(), front.watches.queuedBytes], [1, 0]);
  });
}

Deno.test("a watch that stays too slow gets its queue and then a reset, and no other does", async () => {
  using front = connect({ queueSizeBytesMax: 1 }, { watchLagMsMax: 1 });
  const [fast, slow] = await front.open({}, {});
  await front.put([fast, slow], "a");
  for (const key of "bc") await front.put([fast], key);
  front.fixture.pass(5_000);
  front.fixture.clock.advance(1_000);
  for (const key of "def") await front.put([fast, slow], key);
  const resumeVersion = slow.events[1].version;
  deepEqual(
    [fast.keys, slow.keys, ...slow.batches.slice(2)],
    ["abcdef", "ab", {
      kind: "reset",
      reason: "too_slow",
      oldestVersion: 0,
      resumeVersion,
    }, undefined],
  );
});

Deno.test("quiet watches hear of progress, and join by it", async () => {
  using front = connect();
  const clients = await front.open({}, {});
  for (const client of clients) client.ask();
  await front.flush();
  front.fixture.pass(7);
  front.fixture.clock.advance(5_000);
  await front.flush();
  const version = front.fixture.lastVersion;
  for (const { batches, watch } of clients) {
    deepEqual([batches, watch.version], [[{ kind: "progress", version }], version]);
  }
  equal(front.feedCount(), 1);
});

Deno.test("a watch of a front is refused like every other, and ends with its client or its port", async () => {
  using front = connect({}, { watchCountMax: 2 });
  await rejects(front.open({ from: 2_000_000 }), { code: "version_to_come" });
  const [gone, open] = await front.open({}, { from: 999_999 });
  await rejects(front.open({}), { code: "overloaded" });
  gone.ask();
  gone.watch.close();
  open.ask();
  await front.flush();
  deepEqual([gone.batches, front.feedCount()], [[undefined], 1]);
  open.ask();
  front.near.close();
  await front.flush();
  equal((open.failure as { code: string }).code, "stopped");
  deepEqual([front.feedCount(), front.fixture.holds.size], [0, 0]);
});

const requests: readonly Partial<WatchRequest>[] = [
  {},
  {},
  {},
  { range: prefixRange("a") },
  { withPrevious: true },
  { within: [prefixRange("b")] },
];
const commit = fc.uniqueArray(
  fc.tuple(
    fc.constantFrom("a", "aa", "b"),
    fc.constantFrom("x", null, { text: "z", ttl: 15 }),
  ),
  { selector: ([key]) => key, minLength: 1 },
);
const step = fc.oneof(
  { weight: 4, arbitrary: fc.array(commit, { minLength: 1, maxLength: 3 }) },
  { weight: 2, arbitrary: fc.record({ open: fc.nat(5), back: fc.option(fc.nat(6), { freq: 2 }) }) },
  { weight: 5, arbitrary: fc.record({ ask: fc.nat(255) }) },
  { weight: 6, arbitrary: fc.record({ turns: fc.nat(8) }) },
  fc.record({ close: fc.nat(20) }),
  fc.record({ pass: fc.integer({ min: 1, max: 30 }) }),
);

// Guarantee: REQ-4
Deno.test(
  "every watch hears its whole history over a port that lags, in whole commits",
  withShare({ few: 4, sweep: 100 }, async (share) => {
    const steps = fc.array(step, { minLength: 40, maxLength: 120, size: "max" });
    for (const seed of share.of(numbersTo(1_000))) {
      await fc.assert(
        fc.property(steps, async (steps) => {
          const options = { queueEventCountMax: 3, pieceEventCountMax: 2 };
          using front = connect({ queueSizeBytesMax: 400, queuesSizeBytesMax: 1_000 }, options);
          const { fixture } = front;
          const all: { client: Client; request: Partial<WatchRequest>; isClosed?: true }[] = [];
          for (const one of steps) {
            if (Array.isArray(one)) fixture.apply(...one);
            else if ("open" in one) {
              const from = one.back === null
                ? undefined
                : fixture.history.at(-1 - one.back)?.version;
              const request = { ...requests[one.open], from };
              void front.opening(request).then((client) => all.push({ client, request }));
            } else if ("ask" in one) {
              all.forEach(({ client }, place) => one.ask >> place % 8 & 1 && client.ask());
            } else if ("turns" in one) {
              for (let count = 0; count < one.turns; count++) await front.turn();
            } else if ("pass" in one) {
              fixture.pass(one.pass);
              fixture.clock.advance(5_000);
            } else if (one.close < all.length) {
              all[one.close].client.watch.close();
              all[one.close].isClosed = true;
            }
          }
          await front.flush();
          await front.drain(all.filter(({ isClosed }) => !isClosed).map(({ client }) => client));
          for (const { client: { after, batches, watch }, request, isClosed } of all) {
            const { range = request.within?.[0] ?? {}, withPrevious } = request;
            const left = fixture.history.flatMap(({ events }) => events)
              .filter(({ key, version }) => version > after && isInRange(key, range));
            const texts = (events: readonly WatchEvent[]) =>
              events.map((event) => eventText(event, withPrevious));
            for (const batch of batches) {
              if (batch === undefined) continue;
              ok(batch.kind !== "reset");
              const events = batch.kind === "events" ? batch.events : [];
              deepEqual(texts(events), texts(left.splice(0, events.length)));
              const through = batch.kind === "events" ? events.at(-1)?.version : batch.version;
              ok(through !== undefined && through < (left[0]?.version ?? Infinity));
            }
            if (!isClosed) deepEqual(left, []);
            watch.close();
          }
          await front.flush();
          deepEqual([front.feedCount(), front.watches.queuedBytes, fixture.holds.size], [0, 0, 0]);
        }),
        { numRuns: 1, seed },
      );
    }
  }),
);
