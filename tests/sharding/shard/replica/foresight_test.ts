import { deepEqual, equal, ok } from "node:assert/strict";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import { Foresight } from "../../../../sharding/shard/replica/foresight.ts";
import { ByteWriter, finishSteps } from "../../../../storage/env/mod.ts";
import { putUser, UniqueShard } from "../../../support/sharding/unique_users.ts";

Deno.test("Foresight tells new claims, or reads their owners, and writes nothing", () => {
  const shard = UniqueShard.whole();
  shard.run(putUser("a", 1));
  const { horizons, catalog, newestVersion, store: tree } = shard.replica;
  const read: string[] = [];
  const get = (key: string, version: number) =>
    read.push(key) > 0 ? tree.get(key, version) : undefined;
  const store = Object.assign(Object.create(tree), { get });
  const notesOf = (name: string, v: number, isShared: boolean) => {
    const out = new ByteWriter();
    encodeCommand(out, putUser(name, v), { valueSizeBytesMax: 100 });
    return finishSteps(
      new Foresight({ horizons, catalog, newestVersion, store, isShared }).foresee(out.view()),
    )
      .notes;
  };
  equal(notesOf("b", 1, false), undefined);
  ok(read.includes("ku/a"));
  equal(notesOf("a", 1, true), undefined);
  deepEqual(notesOf("b", 1, true), [{ ...shard.noteOf("taker", "u/a"), claimant: "ku/b" }]);
  equal(notesOf("b", 2, false), undefined);
  shard.run(putUser("other", null));
  deepEqual([shard.owners, tree.get("ku/b", shard.replica.lastVersion)], [["u/a"], undefined]);
});
