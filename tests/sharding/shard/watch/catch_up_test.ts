import { deepEqual, equal, ok } from "node:assert/strict";
import type { KeyRange } from "../../../../sharding/shard/api/database.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { CatchUp, type CatchUpPiece } from "../../../../sharding/shard/watch/catch_up.ts";
import { DiskError } from "../../../../storage/env/mod.ts";
import {
  type Draft,
  eventText,
  settle,
  WatchFixture,
} from "../../../support/sharding/watch_fixture.ts";

interface Given {
  readonly after: number;
  readonly range?: KeyRange;
  readonly withPrevious?: boolean;
  readonly isWanted?: () => boolean;
  readonly take?: (piece: CatchUpPiece) => void;
}

/** Asks for pieces; what each came to is in `answers`. */
class Asking {
  readonly fixture: WatchFixture;
  readonly catchUp: CatchUp;
  readonly answers: (CatchUpPiece | unknown)[] = [];

  constructor(fixture: WatchFixture) {
    this.fixture = fixture;
    const options = { pieceEventCountMax: 3, pieceSizeBytesMax: 10_000 };
    this.catchUp = new CatchUp({
      store: fixture,
      replica: fixture,
      clock: fixture.clock,
      options,
    });
  }

  want(given: Given): number {
    const slot = this.answers.push(undefined) - 1;
    this.catchUp.want({
      range: {},
      withPrevious: false,
      isWanted: () => true,
      isProgressDue: () => false,
      take: (piece) => this.answers[slot] = piece,
      fail: (error) => this.answers[slot] = error,
      ...given,
    });
    return slot;
  }

  piece(slot: number): CatchUpPiece {
    return this.answers[slot] as CatchUpPiece;
  }

  shown(slot: number): string[] {
    return this.piece(slot).events.map((event) => eventText(event).slice(8));
  }
}

Deno.test("CatchUp begins in the middle of a record, and ends a piece behind a commit", async () => {
  const fixture = new WatchFixture();
  fixture.apply([["a", "1"]], [["b", "2"], ["c", "3"]], [["d", "4"]], [["e", "5"]]);
  const asking = new Asking(fixture);
  const slot = asking.want({ after: 1_000_010 });
  await asking.catchUp.settled();
  deepEqual(asking.shown(slot), ["set b 2", "set c 3", "set d 4"]);
  const { through, isNewest } = asking.piece(slot);
  deepEqual([through, isNewest], [1_000_030, false]);
});

Deno.test("CatchUp goes by bytes too", async () => {
  const fixture = new WatchFixture();
  fixture.apply([["a", "x".repeat(12_000)]], [["b", "2"]]);
  const asking = new Asking(fixture);
  const slot = asking.want({ after: 0 });
  await asking.catchUp.settled();
  equal(asking.piece(slot).events.length, 1);
});

Deno.test("CatchUp serves each from its own position, whatever it reads for others", async () => {
  const fixture = new WatchFixture();
  for (const value of ["1", "2", "3", "4", "5"]) fixture.apply([["a", value], ["b", value]]);
  const asking = new Asking(fixture);
  const ahead = asking.want({ after: 1_000_040, range: prefixRange("a") });
  const behind = asking.want({ after: 1_000_020, range: prefixRange("b") });
  const full = asking.want({ after: 1_000_010 });
  const empty = asking.want({ after: 1_000_000, range: prefixRange("z") });
  await asking.catchUp.settled();
  deepEqual(asking.shown(ahead), ["set a 5"]);
  deepEqual(asking.shown(behind), ["set b 3", "set b 4", "set b 5"]);
  deepEqual(asking.shown(full), ["set a 2", "set b 2", "set a 3", "set b 3"]);
  deepEqual([asking.piece(ahead).isNewest, asking.piece(full).isNewest], [true, false]);
  deepEqual([asking.piece(empty).events.length, asking.piece(empty).through], [0, 1_000_050]);
});

Deno.test("CatchUp reads what comes while it reads, before it says that nothing is behind", async () => {
  const fixture = new WatchFixture();
  fixture.apply([["k0", "v"]], [["k1", "v"]]);
  const asking = new Asking(fixture);
  let isAsked = false;
  const slot = asking.want({
    after: 0,
    isWanted: () => {
      // A commit comes while the cursor stands on what was newest when it was opened.
      if (isAsked && fixture.history.length === 2) fixture.apply([["late", "v"]]);
      isAsked = true;
      return true;
    },
  });
  await asking.catchUp.settled();
  equal(asking.piece(slot).events.length, 3);
  equal(asking.piece(slot).through, 1_000_030);
});

Deno.test("CatchUp takes in who comes meanwhile: at once, or with the next sweep", async () => {
  const fixture = new WatchFixture();
  for (let count = 0; count < 40; count++) fixture.apply([["a", "1"], ["b", "2"]]);
  fixture.clock.stepMs = 1;
  const asking = new Asking(fixture);
  asking.want({ after: 1_000_000, range: prefixRange("z") });
  while (fixture.clock.yieldCount < 5) await Promise.resolve();
  const behind = asking.want({ after: 1_000_000, range: prefixRange("a") });
  const ahead = asking.want({ after: 1_000_390, range: prefixRange("b") });
  await asking.catchUp.settled();
  equal(asking.piece(behind).events[0].version, 1_000_010);
  deepEqual(asking.shown(ahead), ["set b 2"]);
});

Deno.test("CatchUp gives what there is after a while, though the piece is not full", async () => {
  const fixture = new WatchFixture();
  fixture.apply([["a", "1"]]);
  for (let count = 0; count < 200; count++) fixture.apply([["b", "2"]]);
  fixture.clock.stepMs = 1;
  const asking = new Asking(fixture);
  const slot = asking.want({ after: 0, range: prefixRange("a") });
  await asking.catchUp.settled();
  equal(asking.piece(slot).events.length, 1);
  equal(asking.piece(slot).isNewest, false);
});

Deno.test("CatchUp reads no more for who does not want it any more, in a long commit too", async () => {
  const fixture = new WatchFixture();
  fixture.apply(Array.from({ length: 100 }, (_, index): Draft => [`k${index}`, "v"]));
  fixture.clock.stepMs = 1;
  const asking = new Asking(fixture);
  let isWanted = true;
  const slot = asking.want({ after: 0, isWanted: () => isWanted });
  while (fixture.entryCount < 20) await Promise.resolve();
  isWanted = false;
  await settle();
  await asking.catchUp.settled();
  equal(asking.answers[slot], undefined);
  equal(fixture.entryCount < 100, true);
});

Deno.test("CatchUp tells of a failure only whom it concerns", async () => {
  const fixture = new WatchFixture();
  fixture.apply([["a", "1"]]);
  fixture.failure = new DiskError("io", "planted");
  const asking = new Asking(fixture);
  const full = asking.want({ after: 0, withPrevious: true });
  const plain = asking.want({ after: 0 });
  await asking.catchUp.settled();
  const failure = asking.answers[full];
  equal(failure instanceof ShardError && failure.code, "storage_failed");
  deepEqual(asking.shown(plain), ["set a 1"]);
});

/** Watches of one key each, over 400 commits that write 20 keys in rotation. Reading a commit takes a slice. */
class Resuming {
  readonly fixture = new WatchFixture();
  readonly versions = new Map<string, number[]>();
  /** The keys whose watches have caught up. */
  readonly live = new Set<string>();
  /** The records that all sweeps have read. */
  readCount = 0;
  openCount = 0;
  readonly #asking = new Asking(this.fixture);

  constructor() {
    const { fixture } = this;
    for (let count = 0; count < 400; count++) fixture.apply([[`k${count % 20}/`, "v"]]);
    fixture.clock.yield = () => fixture.clock.sleep(1);
    const open = fixture.cursor.bind(fixture);
    fixture.cursor = (range) => {
      this.openCount++;
      const cursor = open(range);
      const next = cursor.next.bind(cursor);
      cursor.next = () => {
        this.readCount++;
        fixture.clock.advance(2);
        return next();
      };
      return cursor;
    };
  }

  /** Asks for pieces until the watch has caught up. Its consumer needs `delayMs` for each. */
  follow(key: string, { after = 1_000_000, delayMs = 0 } = {}): void {
    const take = ({ events, through, isNewest }: CatchUpPiece): void => {
      this.versions.getOrInsert(key, []).push(...events.map(({ version }) => version));
      if (isNewest) this.live.add(key);
      else {
        this.fixture.clock.setTimer(delayMs, () => this.follow(key, { after: through, delayMs }));
      }
    };
    this.#asking.want({ after, range: prefixRange(key), take });
  }

  async runUntil(isDone: () => boolean): Promise<void> {
    for (let count = 0; !isDone(); count++) {
      ok(count < 100_000, "the watches make progress");
      this.fixture.clock.advance(1);
      for (let turn = 0; turn < 20; turn++) await Promise.resolve();
    }
  }
}

Deno.test("CatchUp keeps prompt consumers in one sweep, and does not wait for a slow one", async () => {
  const resuming = new Resuming();
  for (let key = 0; key < 20; key++) resuming.follow(`k${key}/`, { delayMs: key < 19 ? 0 : 1e9 });
  await resuming.runUntil(() => resuming.live.size === 19);
  for (let key = 0; key < 19; key++) {
    const expected = resuming.fixture.history.filter((_, at) => at % 20 === key);
    deepEqual(resuming.versions.get(`k${key}/`), expected.map(({ version }) => version));
  }
  ok(resuming.readCount < 420, `${resuming.readCount} reads`);
  equal(resuming.openCount, 2, "one cursor for the records, and one for the expiries");
});

Deno.test("CatchUp reads once for all watches of a burst that missed the first sweep", async () => {
  const resuming = new Resuming();
  for (let key = 0; key < 400; key++) {
    resuming.fixture.clock.setTimer(5 * key, () => resuming.follow(`quiet${key}`));
  }
  await resuming.runUntil(() => resuming.live.size === 400);
  equal(Math.round(resuming.readCount / 400), 2);
});

Deno.test("CatchUp serves watches during a burst that never ends", async () => {
  const resuming = new Resuming();
  const arrive = (key: number): void => {
    resuming.follow(`quiet${key}`);
    resuming.fixture.clock.setTimer(5, () => arrive(key + 1));
  };
  arrive(0);
  await resuming.runUntil(() => resuming.live.has("quiet10"));
  equal(Math.round(resuming.readCount / 400), 2);
});
