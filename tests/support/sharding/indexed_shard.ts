/**
 * A replica with indexes over a model of a tree, driven step by step.
 *
 * @module
 */
import { deepEqual, ok } from "node:assert/strict";
import { encodeCommand } from "../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../sharding/shard/model/command_result.ts";
import type { Build } from "../../../sharding/shard/commands/build.ts";
import { rangeDeletion } from "../../../sharding/shard/commands/delete.ts";
import { cutTransaction, declarationPart } from "../../../sharding/shard/commands/part.ts";
import type { Command } from "../../../sharding/shard/api/database.ts";
import { documentIn, entriesOf, entryValue } from "../../../sharding/shard/indexes/entries.ts";
import { userKeyOf } from "../../../sharding/shard/model/key_codec.ts";
import { valueExpiry } from "../../../sharding/shard/model/value.ts";
import { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import { coversKey, type DeclaredIndex, endOfPrefix, indexPrefix } from "../../../storage/mod.ts";
import { DrivenReplica, SetClock } from "./driven_replica.ts";
import { buildEntry, identity } from "./entry_building.ts";
import type { ModelEngine } from "./model_engine.ts";

type AnyCommand = Parameters<typeof buildEntry>[1][number]["command"];

/** One shard among others. */
export class IndexedShard extends DrivenReplica {
  constructor(clock = new SetClock(), engine?: ModelEngine) {
    super(clock, engine, { retentionMs: 3_600_000 });
  }

  /** Its first index. */
  get declared(): DeclaredIndex {
    const [index] = this.replica.catalog.indexes;
    ok(index !== undefined, "It has no index");
    return index;
  }

  step(command: AnyCommand): AppliedResult {
    const payload = buildEntry({ base: 0 }, [{ command }]);
    this.replica.sealHeader(payload, 0, 1);
    return this.replica.apply({ index: ++this.index, term: 1, payload })[0];
  }

  /** Prepares a transaction or a declaration whose home is another shard. */
  prepare(name: string, command: Command): AppliedResult {
    const out = new ByteWriter();
    encodeCommand(out, command, { valueSizeBytesMax: 100_000 });
    // Behind codec version and head.
    const body = out.copy().subarray(2);
    const [{ bytes: part }] = command.kind === "declare"
      ? [declarationPart(body)]
      : cutTransaction(new ByteReader(body), () => 0).values();
    const attempt = { name: name.padEnd(16, "."), requestId: identity(1, 2).id, firstKey: "" };
    return this.step({ kind: "prepare", attempt, isPatient: false, part });
  }

  /** Returns a version at which another shard commits. This one has not used it, and goes on above it. */
  elsewhere(): number {
    this.clock.micros = Math.max(this.clock.micros, this.replica.lastVersion) + 10;
    return this.clock.micros - 5;
  }

  settle(name: string, version: number): void {
    this.step({ kind: "settle", name: name.padEnd(16, "."), version });
  }

  /** Returns the next step of the build of an index. */
  nextStep(keyCountMax: number, { version, position, prefix } = this.declared): Build {
    const range = { position, start: position, end: endOfPrefix(prefix) };
    return { kind: "build", indexVersion: version, ...range, keyCountMax, sizeBytesMax: 1e6 };
  }

  /** Returns the live entries of an index, each with its value. */
  entries({ version: declaredAt } = this.declared, version = this.replica.lastVersion): string[] {
    return this.#live(indexPrefix(declaredAt), version).map(([key, bytes]) => `${key} ${bytes}`);
  }

  /** Checks that the live entries of an index are those of the live keys. */
  checkEntries(index = this.declared, version = this.replica.lastVersion): void {
    const wanted = this.#live(index.prefix, version).flatMap(([key, bytes]) => {
      if (!coversKey(index, key)) return [];
      const entries = entriesOf(index, userKeyOf(key), documentIn(bytes, 0, bytes.length));
      ok((entries.arrayFields & ~index.arrayFields) === 0, `${key} has an array`);
      const value = entryValue(entries, valueExpiry(bytes, 0, bytes.length));
      return entries.keys.map((entry) => `${entry} ${value}`);
    });
    deepEqual(this.entries(index, version).sort(), wanted.sort());
  }

  #live(start: string, version: number): [string, Uint8Array][] {
    const found: [string, Uint8Array][] = [];
    const cursor = this.replica.store.cursor({ start, end: endOfPrefix(start), version });
    for (; cursor.isValid; cursor.next()) {
      found.push([cursor.key, cursor.source.subarray(cursor.valueStart, cursor.valueEnd)]);
    }
    cursor.close();
    return found;
  }
}

/** Has the deletion of a range in one shard answer as if the entries of three keys were too much. */
export function withRoomForTwoKeys(): Disposable {
  const { apply } = rangeDeletion;
  rangeDeletion.apply = (command, commit) => apply({ ...command, keyCountMax: 2 }, commit);
  return { [Symbol.dispose]: () => void (rangeDeletion.apply = apply) };
}
