import { deepEqual } from "node:assert/strict";
import type { Footprint } from "../../../../sharding/shard/commands/footprint.ts";
import { LockQueue } from "../../../../sharding/shard/replica/lock_queue.ts";

const writes = (...keys: string[]): Footprint => ({ reads: [], writes: keys });
const range: Footprint = { ...writes(), range: { keyCountMax: 10 } };

/** A queue of several footprints, and who of them is free. */
class Line {
  readonly queue = new LockQueue();
  readonly places;

  constructor(...all: readonly Footprint[]) {
    this.places = all.map((touched) => this.queue.enter(touched));
  }

  get free(): boolean[] {
    return this.places.map((place) => this.queue.isFree(place.touched, place));
  }

  leave(at: number): void {
    this.queue.leave(this.places[at]);
    this.places.splice(at, 1);
  }
}

Deno.test("LockQueue serves those who want the same keys in the order in which they came", () => {
  const line = new Line(writes("a", "b"), writes("b", "c"), writes("c"), writes("d"));
  deepEqual(line.free, [true, false, false, true]);
  line.leave(0);
  deepEqual(line.free, [true, false, true]);
  line.leave(0);
  deepEqual(line.free, [true, true]);
});

Deno.test("LockQueue.isFree() is false for a newcomer if somebody waits for its keys", () => {
  const { queue, places: [place] } = new Line({ reads: ["a"], writes: [] });
  const free = () => [writes("a"), writes("b"), range].map((touched) => queue.isFree(touched));
  deepEqual(free(), [false, true, false]);
  queue.leave(place);
  queue.leave(place);
  deepEqual(free(), [true, true, true]);
});

Deno.test("LockQueue has a range wait for all before it, and all behind it for the range", () => {
  const line = new Line(writes("a"), range, writes("b"));
  deepEqual(line.free, [true, false, false]);
  line.leave(0);
  deepEqual(line.free, [true, false]);
  line.leave(0);
  deepEqual(line.free, [true]);
});

Deno.test("LockQueue lets a command without keys pass a range", () => {
  deepEqual(new Line(range).queue.isFree(writes()), true);
});
