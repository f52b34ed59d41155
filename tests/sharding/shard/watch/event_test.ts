import { deepEqual, equal, throws } from "node:assert/strict";
import { ChangeKind } from "../../../../sharding/shard/model/change_record.ts";
import { ChangeEvents } from "../../../../sharding/shard/watch/event.ts";
import { WatchFixture } from "../../../support/sharding/watch_fixture.ts";
import { expectedInvariant } from "../../../support/invariants.ts";

function filled(): WatchFixture {
  const fixture = new WatchFixture();
  fixture.apply([["a", "one"]], [["a", "two"]], [["a", null]]);
  return fixture;
}

const set = { key: "a", kind: ChangeKind.set };

Deno.test("ChangeEvents.of() reads the value of the very version, and the one before where asked", () => {
  const store = filled();
  const at = (version: number, withPrevious: boolean, kind: ChangeKind = ChangeKind.set) => {
    const event = new ChangeEvents({ key: "a", kind }, { store, version }).of({ withPrevious });
    const text = (bytes?: Uint8Array) => bytes && new TextDecoder().decode(bytes);
    return [event?.kind, text(event?.value?.bytes), text(event?.previous?.bytes)];
  };
  deepEqual(at(1_000_010, true), ["set", "one", undefined]);
  deepEqual(at(1_000_020, true), ["set", "two", "one"]);
  deepEqual(at(1_000_020, false), ["set", "two", undefined]);
  deepEqual(at(1_000_030, true, ChangeKind.delete), ["delete", undefined, "two"]);
});

Deno.test("ChangeEvents.of() makes each form once, of copies, and counts what it copies", () => {
  const store = filled();
  const events = new ChangeEvents(set, { store, version: 1_000_020 });
  const full = events.of({ withPrevious: true });
  const plain = events.of({ withPrevious: false });
  equal(events.of({ withPrevious: true }), full);
  equal(events.of({ withPrevious: false }), plain);
  equal(full?.value?.bytes.buffer === store.entry("ka", 1_000_020)?.source.buffer, false);
  equal(Number(full?.sizeBytes) - Number(plain?.sizeBytes), 3);
});

Deno.test("ChangeEvents.of() returns nothing for a key that was replaced before it expired", () => {
  const store = new WatchFixture();
  store.apply([["a", { text: "one", ttl: 5 }], ["b", { text: "two", ttl: 15 }]], [["b", "three"]]);
  const at = (key: string, version: number) =>
    new ChangeEvents({ key, kind: ChangeKind.expire }, { store, version })
      .of({ withPrevious: true });
  equal(new TextDecoder().decode(at("a", 1_000_015)?.previous?.bytes), "one");
  equal(at("b", 1_000_025), undefined);
});

Deno.test("ChangeEvents.of() does not take an older value for the one of the record", () => {
  const events = new ChangeEvents(set, { store: filled(), version: 1_000_025 });
  throws(() => events.of({ withPrevious: false }), expectedInvariant());
});

Deno.test("ChangeEvents.of() fails like a read if its version was vacuumed", () => {
  const store = filled();
  const events = new ChangeEvents(set, { store, version: 1_000_010 });
  store.vacuum(1_000_020);
  throws(() => events.of({ withPrevious: false }), /lies below/);
});
