import { deepEqual, equal } from "node:assert/strict";
import { mock } from "node:test";
import { unclaimed } from "../../../../sharding/shard/commands/claim.ts";
import {
  claimingPart,
  decodePart,
  emptyPart,
  partFootprint,
} from "../../../../sharding/shard/commands/part.ts";
import { probe } from "../../../../sharding/shard/commands/footprint.ts";
import {
  ClaimJudge,
  claimsIn,
  readForBuild,
  stepClaimCountMax,
} from "../../../../sharding/shard/indexes/claims.ts";
import { entryShareOf } from "../../../../sharding/shard/commands/load.ts";
import { catalogOf } from "../../../../sharding/shard/model/catalog_journal.ts";
import { ByteReader, finishSteps } from "../../../../storage/env/mod.ts";
import { claimSpace, emptyCatalog, mergeCatalogChanges } from "../../../../storage/mod.ts";
import { numbersTo } from "../../../support/share.ts";
import { createIndex, identity } from "../../../support/sharding/entry_building.ts";
import { RecordingStore } from "./recording_store.ts";
import {
  createUnique,
  putUser,
  setUsers,
  told,
  UniqueShard,
} from "../../../support/sharding/unique_users.ts";

const long = "x".repeat(5_000);
const cases = [
  ["equal texts", "a", "a", true],
  ["a number and its text", 1, "1", false],
  ["true and its text", true, "true", false],
  ["texts in another case", "a", "A", false],
  ["empty texts", "", "", true],
  ["nulls", null, null, false],
  ["absent fields", undefined, undefined, false],
  ["objects", { a: 1 }, { a: 1 }, false],
  ["arrays with a common element", [1, 2, 2], [[3, 2]], true],
  ["an array and its element", Array.from({ length: 200 }, (_, n) => n), 199, true],
  ["equal long texts", long, long, true],
  ["long texts that differ at the end", `${long}a`, `${long}b`, false],
] as const;

for (const [about, first, second, isRefused] of cases) {
  Deno.test(`takeClaims() ${isRefused ? "refuses" : "takes"} ${about}`, () => {
    const shard = UniqueShard.whole();
    equal(told(shard.run(putUser("a", first))[0]), "committed");
    equal(told(shard.run(putUser("b", second))[0]), isRefused ? "u/a" : "committed");
  });
}

Deno.test("A shard without others takes no more values in a commit than several do", () => {
  const shard = UniqueShard.whole();
  const judge = mock.method(ClaimJudge.prototype, "judge");
  using _ = { [Symbol.dispose]: () => judge.mock.restore() };
  const [refused] = shard.run(putUser("a", numbersTo(22_001)));
  equal(judge.mock.callCount(), 0, "It looks up no claim");
  deepEqual([told(refused), shard.owners], ["invalid", []]);
  equal(told(shard.run(putUser("a", numbersTo(200)))[0]), "committed");
});

Deno.test("The claims of a part are read in front of the log", () => {
  const name = "\xffname";
  const { bytes } = claimingPart(emptyPart, [{ role: "owner", name, claimant: "" }]);
  const store = new RecordingStore();
  probe(partFootprint(decodePart(new ByteReader(bytes))), {
    request: undefined,
    store,
    version: 1,
  });
  deepEqual(store.seen, [claimSpace + name]);
});

Deno.test("Both ends stay in the journal if one write fails two builds", () => {
  const shard = new UniqueShard();
  shard.run(createUnique);
  shard.run(createIndex("u", "v", true));
  for (const name of "ab") shard.run(putUser(name, 1));
  const { indexes } = catalogOf(mergeCatalogChanges([shard.replica.catalog])?.declarations ?? []);
  deepEqual(indexes.map(({ clash }) => clash), [["u/a", "u/b"], ["u/a", "u/b"]]);
});

Deno.test("The name of a claim never changes", () => {
  const index = { ...UniqueShard.whole().declared, version: 7 };
  const names = claimsIn([index], "u/a", { json: "", object: { v: "a" } }).keys();
  deepEqual([...names], ["\xff" + "D9u6NpGnRXQ4DuDSSQLrYU"]);
});

Deno.test("claim takes what a key still holds, and removes what its owner has given up", () => {
  const shard = new UniqueShard();
  for (const name of "abc") shard.run(putUser(name, name));
  shard.run(createUnique);
  const notes = ["u/a", "u/b", "u/c"].map((key) => shard.noteOf("taker", key));
  shard.run({ kind: "delete", key: "u/c" });
  shard.step({ kind: "claim", notes });
  deepEqual(shard.owners, ["u/a", "u/b"]);
  shard.run({ kind: "delete", key: "u/b" });
  shard.step({ kind: "claim", notes: notes.map((note) => ({ ...note, role: "owner" })) });
  deepEqual(shard.owners, ["u/a"]);
});

Deno.test("A key that the build has not passed claims a value that it keeps", () => {
  const shard = new UniqueShard();
  shard.run(putUser("a", 1));
  shard.run(createUnique);
  shard.run(putUser("a", 1));
  deepEqual(shard.owners, ["u/a"]);
});

Deno.test("A second holder fails a build and is written, and nothing makes that index whole", () => {
  const shard = new UniqueShard();
  shard.run(createUnique);
  shard.step(shard.nextStep(1));
  for (const name of "abc") equal(told(shard.run(putUser(name, 1))[0]), "committed");
  const end = { prefix: "u/", fields: "v", indexVersion: shard.declared.version };
  shard.run({ kind: "declare", declaration: { action: "end_build", ...end } });
  deepEqual([shard.declared.clash, shard.declared.wholeVersion], [["u/a", "u/b"], 0]);
});

Deno.test("An owner whose value has expired is not passed over while its renewal is not settled", () => {
  const shard = UniqueShard.whole();
  shard.run(putUser("a", 1, 1_000));
  const check = { ...shard.noteOf("rival", "u/a"), taker: "ku/b" };
  equal(shard.prepare("renewal", setUsers({ a: 1 })).outcome, "prepared");
  const version = shard.elsewhere();
  shard.clock.micros += 5_000;
  const attempt = { name: "t".repeat(16), requestId: identity(1, 2).id, firstKey: "" };
  const { bytes: part } = claimingPart(emptyPart, [check]);
  const ask = () => shard.step({ kind: "prepare", attempt, isPatient: false, part });
  equal(ask().outcome, "blocked");
  shard.settle("renewal", version);
  const answer = ask();
  equal(answer.outcome === "prepared" && told(answer.result), "u/a");
});

const takers = (count: number, claimant: string) =>
  numbersTo(count).map((n) => ({ role: "taker", name: `${n}`, claimant } as const));

Deno.test("unclaimed() ends after the first note that is too much for a commit", () => {
  const countOf = (claimant: string) => {
    const answer = unclaimed(takers(30_000, claimant));
    return "notes" in answer && answer.notes.length;
  };
  deepEqual([countOf("k"), countOf("k".repeat(2_048))], [22_001, 8_193]);
});

Deno.test("A part takes room in an entry of the log by its checks", () => {
  const shareOf = ({ bytes }: typeof emptyPart) =>
    entryShareOf(emptyCatalog, partFootprint(decodePart(new ByteReader(bytes))));
  deepEqual([shareOf(emptyPart), shareOf(claimingPart(emptyPart, takers(2_048, "k")))], [0, 0.5]);
});

Deno.test("A step of a build takes free claims, and stops before a duplicate", () => {
  const shard = new UniqueShard();
  for (const [name, value] of Object.entries({ a: 1, b: [2, 3], c: [4, 2], d: 5 })) {
    shard.run(putUser(name, value));
  }
  shard.run(createUnique);
  shard.run(putUser("a", 1));
  // The duplicate is in the same step, and then in an earlier one.
  for (const _ of [1, 2]) {
    shard.step({ ...shard.nextStep(9), takesClaims: true });
    deepEqual([shard.owners, shard.declared.position], [["u/a", "u/b", "u/b"], "ku/c"]);
  }
});

Deno.test("A step of a build stops before the key with which it would take too many claims", () => {
  const shard = new UniqueShard();
  const values = { a: numbersTo(stepClaimCountMax - 1), b: "b", c: "c" };
  for (const [name, value] of Object.entries(values)) shard.run(putUser(name, value));
  shard.run(createUnique);
  shard.step({ ...shard.nextStep(9), takesClaims: true });
  deepEqual([shard.owners.length, shard.declared.position], [stepClaimCountMax, "ku/c"]);
});

Deno.test("readForBuild() keeps the last value of each key, in whatever order they come", () => {
  const shard = new UniqueShard();
  shard.run(createUnique);
  const write = (name: string, value: number) => {
    shard.run(putUser(name, value));
    const { store, lastVersion } = shard.replica;
    return {
      key: `u/${name}`,
      envelope: store.get(`ku/${name}`, lastVersion)?.bytes ?? new Uint8Array(),
    };
  };
  const writes = [..."cdacb"].map(write);
  const read = ({ key, envelope }: typeof writes[number]) =>
    finishSteps(readForBuild(shard.declared, key, envelope));
  const values = writes.map(read);
  for (const at of [1, 2, 3, 4]) equal(read(writes[at]), values[at]);
  equal(new Set(values.flatMap(({ claims }) => claims)).size, writes.length);
});

Deno.test("A step of a build does not use what it has read of a value that has changed", () => {
  const shard = new UniqueShard();
  shard.run(putUser("a", 1));
  shard.run(createUnique);
  const { store, lastVersion } = shard.replica;
  const envelope = store.get("ku/a", lastVersion)?.bytes ?? new Uint8Array();
  finishSteps(readForBuild(shard.declared, "u/a", envelope));
  shard.run(putUser("a", 2));
  shard.step({ ...shard.nextStep(9), takesClaims: true });
  deepEqual(shard.owners, ["u/a"]);
  shard.checkEntries();
});
