import { deepEqual, equal } from "node:assert/strict";
import type { ImportCommand } from "../../../../sharding/shard/commands/command.ts";
import { expiryTreeKey } from "../../../../sharding/shard/model/expiry_index.ts";
import { type Following, nothingFollowed } from "../../../../sharding/shard/commands/following.ts";
import {
  encodeTombstone,
  encodeValue,
  TombstoneCause,
} from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { EntryKind } from "../../../../storage/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";

/** A write `a=text` or `a` for a delete, at a version. */
function write(version: number, text: string, expiry?: number): ImportCommand["writes"][number] {
  const [key, value] = text.split("=");
  if (value === undefined) {
    const tombstone = encodeTombstone(TombstoneCause.deleted, "old/");
    return { key, version, kind: EntryKind.tombstone, value: tombstone };
  }
  const out = new ByteWriter();
  const bytes = new TextEncoder().encode(value);
  encodeValue(out, { bytes, contentType: "text/plain", ttlMicros: expiry }, "old/");
  return { key, version, kind: EntryKind.value, value: out.copy() };
}

/** A shard that may begin to follow. */
class Shard extends AppliedStore {
  following: Following | undefined = nothingFollowed;
  abandoned: { after: number; before: number } | undefined;
  #version = 1_000;

  /** Applies an import, and returns what it comes to. */
  import(given: Partial<ImportCommand>, version = ++this.#version): string {
    const command: ImportCommand = {
      kind: "import",
      worker: 1,
      number: (this.following?.importCount ?? 0) + 1,
      from: 0,
      to: 100,
      end: "none",
      writes: [],
      ...given,
    };
    return this.#take(buildEntry({ base: version }, [{ command }]), version);
  }

  /** Applies a put of a client. */
  put(key: string, text: string): string {
    const base = ++this.#version;
    return this.#take(buildEntry({ base }, [{ command: putText(key, text) }]), base);
  }

  #take(payload: Uint8Array, base: number): string {
    const { horizons, following, abandoned } = this;
    const applied = this.applier.apply(payload, { base, horizons, following, abandoned });
    this.horizons = applied.horizons;
    this.store.horizons = applied.horizons;
    this.following = applied.following;
    this.abandoned = applied.abandoned;
    return applied.results[0].outcome;
  }
}

Deno.test("import writes at the versions of the archive, with the index of expiries", () => {
  const shard = new Shard();
  const writes = [write(5, "a=1"), write(7, "a"), write(6, "b=2", 90)];
  equal(shard.import({ end: "step", writes }), "committed");
  deepEqual(shard.story("a"), ["5 set 1", "7 delete"]);
  equal(shard.text("b", 89), "2");
  equal(shard.text("b", 90), undefined);
  equal(shard.store.written.get(expiryTreeKey(90, "b"))?.[0].version, 6);
  const place = { whole: 0, position: 100, target: 100, worker: 1, importCount: 1 };
  deepEqual(shard.following, place);
});

Deno.test("import counts once, however often and late it comes", () => {
  const shard = new Shard();
  const first = { number: 1, writes: [write(5, "a=1")] };
  shard.import(first);
  shard.import({ number: 2, writes: [write(7, "a")] });
  // VACUUM may have dropped both: a value that comes again must stay away.
  shard.store.written.clear();
  equal(shard.import(first), "committed");
  equal(shard.text("a"), undefined);
  // One is missing in between.
  equal(shard.import({ number: 4, writes: [write(8, "a=2")] }), "condition_failed");
  equal(shard.following?.importCount, 2);
});

Deno.test("import of a later worker brings the same writes again, and ends the word of the one before", () => {
  const shard = new Shard();
  shard.import({ writes: [write(5, "a=1"), write(6, "b=1", 90)] });
  const writes = [write(5, "a=1"), write(7, "a=2"), write(6, "b=1", 90)];
  equal(shard.import({ worker: 2, number: 1, writes }), "committed");
  deepEqual(shard.story("a"), ["5 set 1", "7 set 2"]);
  equal(shard.import({ worker: 3, number: 1, writes }), "committed");
  equal(shard.import({ worker: 2, number: 1, writes: [write(8, "a")] }), "condition_failed");
  deepEqual(shard.story("a"), ["5 set 1", "7 set 2"]);
});

Deno.test("import waits until its versions have passed", () => {
  const shard = new Shard();
  equal(shard.import({ to: 2_000, writes: [write(1_999, "a=1")] }, 2_000), "blocked");
  equal(shard.text("a"), undefined);
  equal(shard.import({ to: 2_000, writes: [write(1_999, "a=1")] }, 2_001), "committed");
});

Deno.test("import is refused once clients have written a key, and clients while it follows", () => {
  const used = new Shard();
  equal(used.put("a", "x"), "committed");
  equal(used.import({ writes: [write(5, "a=1")] }), "condition_failed");
  const shard = new Shard();
  shard.import({ writes: [write(5, "a=1")] });
  equal(shard.put("a", "x"), "invalid");
  equal(shard.text("a"), "1");
});

Deno.test("import ends: a cut begins history anew, a release gives the shard to its clients", () => {
  const shard = new Shard();
  shard.import({ writes: [write(5, "a=1")] });
  // A part of a step is here.
  equal(shard.import({ end: "release", from: 0, to: 900 }), "condition_failed");
  shard.import({ end: "cut" });
  equal(shard.horizons.userVersion, 100);
  shard.import({ end: "step" });
  shard.import({ from: 100, to: 200, end: "step", writes: [write(150, "a=2")] });
  equal(shard.horizons.userVersion, 100);
  equal(shard.import({ end: "release", from: 200, to: 900 }), "committed");
  equal(shard.following, undefined);
  deepEqual(shard.abandoned, { after: 200, before: 901 });
  equal(shard.horizons.userVersion, 200);
  // It comes too late.
  const late = { worker: 9, number: 1, from: 200, to: 300, writes: [write(250, "a")] };
  equal(shard.import(late), "condition_failed");
  equal(shard.text("a"), "2");
  equal(shard.put("a", "3"), "committed");
});
