/**
 * A tree with JSON values, as a sampler sees a shard.
 *
 * @module
 */
import { entriesOf, entryValue } from "../../../../sharding/shard/indexes/entries.ts";
import { Samples } from "../../../../sharding/shard/statistics/sample.ts";
import { emptyLifecycle } from "../../../../sharding/shard/commands/lifecycle.ts";
import { encodeHead, expiryFlag } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter, type Clock, latin1Decode } from "../../../../storage/env/mod.ts";
import {
  type Catalog,
  type DeclaredIndex,
  emptyCatalog,
  type Engine,
} from "../../../../storage/mod.ts";
import { treeOptions } from "../../../../storage/model/options.ts";
import {
  applyEntry,
  memoryDisk,
  openEngine,
  tinyOptions,
} from "../../../support/storage/engine_fixture.ts";

/** Returns a value as it stands in a tree. */
export function envelopeOf(json: unknown, expiry?: number): Uint8Array {
  const out = new ByteWriter();
  encodeHead(out, { contentType: "application/json", expiry });
  out.bytes(new TextEncoder().encode(JSON.stringify(json)));
  return out.copy();
}

/** Returns an index that is whole. */
export function indexOf(prefix: string, fields: string): DeclaredIndex {
  const terms = { isUnique: false, arrayFields: 0, wholeVersion: 1, position: "" };
  return { version: 1, prefix: `k${prefix}`, fields, ...terms };
}

/** A tree, and its replica as far as a sampler asks. */
export class SampledTree {
  readonly engine: Engine;
  readonly replica = {
    samples: new Samples(),
    catalog: emptyCatalog,
    lifecycle: { ...emptyLifecycle, isWhole: true },
    lastVersion: 0,
    versionNow: 0,
  };

  private constructor(engine: Engine) {
    this.engine = engine;
  }

  static async open(clock?: Clock): Promise<SampledTree> {
    const table = { ...tinyOptions.table, expiryFlag };
    const options = treeOptions({ table });
    return new SampledTree(
      await openEngine({ disk: memoryDisk(), options, ...clock && { clock } }),
    );
  }

  /** Writes the keys of a prefix with the numbers below a count. */
  put(prefix: string, count: number, expiry?: number): void {
    const writes = Array.from({ length: count }, (_, n) => (
      { key: `k${prefix}${n}`, value: textOf(envelopeOf({ n }, expiry)) }
    ));
    this.replica.lastVersion = applyEntry(this.engine, writes);
  }

  /** Writes or deletes the entries that objects have in an index. */
  index(index: DeclaredIndex, objects: readonly object[], isDelete = false): void {
    const writes = objects.flatMap((object, n) => {
      const entries = entriesOf(index, `key${n}`, { json: "", object });
      const value = isDelete ? undefined : textOf(entryValue(entries, Infinity));
      return entries.keys.map((key) => ({ key, value }));
    });
    this.replica.lastVersion = applyEntry(this.engine, writes);
  }

  declare(parts: Partial<Catalog>): void {
    const catalog = this.replica.catalog = { ...emptyCatalog, ...parts };
    this.replica.lastVersion = applyEntry(this.engine, [], 0, { catalog });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.engine.close();
  }
}

function textOf(bytes: Uint8Array): string {
  return latin1Decode(bytes, 0, bytes.length);
}
