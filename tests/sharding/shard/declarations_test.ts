import { deepEqual, equal, throws } from "node:assert/strict";
import {
  type Declaration,
  decodeDeclaration,
  encodeDeclaration,
  joinedCatalog,
  withDeclaration,
} from "../../../sharding/shard/declarations.ts";
import { ByteReader, ByteWriter, UnknownFormatError } from "../../../storage/env/mod.ts";
import { type Catalog, type DeclaredIndex, emptyCatalog } from "../../../storage/mod.ts";

const create = { action: "create_index", prefix: "c/", fields: "a", isUnique: false } as const;
const daily = { action: "set_partitions", prefix: "e/", unit: "day", keepMicros: 5 } as const;

Deno.test("Declarations keep their bytes", () => {
  const all: readonly (readonly [Declaration, string])[] = [
    [create, "00036b632f016100"],
    [{ action: "drop_index", prefix: "c/", fields: "a" }, "01036b632f0161"],
    [daily, "02036b652f0105"],
    [{ action: "unset_partitions", prefix: "" }, "03016b"],
    [{ action: "drop", prefix: "e/1" }, "04046b652f31"],
  ];
  for (const [declaration, hex] of all) {
    const out = new ByteWriter();
    encodeDeclaration(out, declaration);
    equal(out.view().toHex(), hex);
    deepEqual(decodeDeclaration(new ByteReader(out.view())), declaration);
  }
  throws(() => decodeDeclaration(new ByteReader(Uint8Array.of(99))), UnknownFormatError);
});

Deno.test("An index that is dropped and made again is another one, and the old entries are dropped", () => {
  const first = withDeclaration(emptyCatalog, create, 1);
  equal(withDeclaration(first, create, 2), first);
  const dropped = withDeclaration(first, { ...create, action: "drop_index" }, 3);
  const { indexes, drops } = withDeclaration(dropped, create, 4);
  deepEqual(indexes.map(({ version }) => version), [4]);
  deepEqual(drops, [{ prefix: "i\0\0\0\0\0\0\0\x01", version: 3 }]);
});

Deno.test("A prefix has one rule of partitions", () => {
  const hourly = { ...daily, unit: "hour" } as const;
  const catalog = withDeclaration(withDeclaration(emptyCatalog, daily, 1), hourly, 2);
  deepEqual(catalog.partitionings, [{ prefix: "ke/", unit: "hour", keepMicros: 5 }]);
  const unset = { action: "unset_partitions", prefix: "e/" } as const;
  deepEqual(withDeclaration(catalog, unset, 3), emptyCatalog);
  equal(withDeclaration(emptyCatalog, unset, 3), emptyCatalog);
});

Deno.test("A joined index is whole once it is in all shards, and else goes on at the lowest position", () => {
  const catalog = withDeclaration(emptyCatalog, create, 1);
  const at = (state: Partial<DeclaredIndex>): Catalog => ({
    ...catalog,
    indexes: [{ ...catalog.indexes[0], ...state }],
  });
  const whole = at({ wholeVersion: 9, position: "", arrayFields: 1 });
  deepEqual(
    joinedCatalog([at({ position: "kc/7" }), whole, at({ position: "kc/3", arrayFields: 2 })]),
    at({ position: "kc/3", arrayFields: 3 }),
  );
  deepEqual(joinedCatalog([at({ wholeVersion: 5, position: "" }), whole]), whole);
  deepEqual(joinedCatalog([whole, undefined]), at({ arrayFields: 1 }));
  equal(joinedCatalog([undefined, undefined]), undefined);
});
