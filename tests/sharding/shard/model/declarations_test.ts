import { deepEqual, equal, throws } from "node:assert/strict";
import {
  type Declaration,
  decodeDeclaration,
  encodeDeclaration,
  isDropDue,
  joinedCatalog,
  withDeclaration,
} from "../../../../sharding/shard/model/declarations.ts";
import { ByteReader, ByteWriter, UnknownFormatError } from "../../../../storage/env/mod.ts";
import { type Catalog, type DeclaredIndex, emptyCatalog } from "../../../../storage/mod.ts";

const create = { action: "create_index", prefix: "c/", fields: "a", isUnique: false } as const;
const daily = { action: "set_partitions", prefix: "e/", unit: "day", keepMicros: 5 } as const;

Deno.test("Declarations keep their bytes", () => {
  const all: readonly (readonly [Declaration, string])[] = [
    [create, "40036b632f016100"],
    [{ ...create, legacyRules: "doubles" }, "00036b632f016100"],
    [{ ...create, fields: "a.0" }, "50036b632f03612e3000"],
    [{ ...create, fields: "a.0", legacyRules: "names" }, "40036b632f03612e3000"],
    [{ action: "drop_index", prefix: "c/", fields: "a" }, "01036b632f0161"],
    [daily, "02036b652f0105"],
    [{ action: "unset_partitions", prefix: "" }, "03016b"],
    [{ action: "drop", prefix: "e/1" }, "04046b652f3100"],
    [{ action: "drop", prefix: "e/1", foundAt: 7 }, "04046b652f3107"],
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

const end = Date.UTC(2026, 10, 2) * 1_000;
const day = "e/2026-11-01";
const dues = [
  { name: "holds once the time has passed", prefix: day, version: end + 5, isDue: true },
  { name: "fails before", prefix: day, version: end + 4, isDue: false },
  { name: "fails for a part of a partition", prefix: `${day}/`, version: end + 5, isDue: false },
  { name: "fails without a rule", prefix: "f/2026-11-01", version: end + 5, isDue: false },
  { name: "fails if the rule keeps all", prefix: "g/2026-11-01", version: end + 5, isDue: false },
  { name: "fails after another drop", prefix: "e/2026-10-31", version: end + 5, isDue: false },
];
for (const { name, prefix, version, isDue } of dues) {
  Deno.test(`isDropDue() ${name}`, () => {
    const catalog = {
      ...emptyCatalog,
      partitionings: [
        { prefix: "ke/", unit: "day", keepMicros: 5 },
        { prefix: "kg/", unit: "day", keepMicros: 0 },
      ] as const,
      drops: [{ prefix: "ke/2026-10-31", version: 8 }, { prefix: `k${day}`, version: 7 }],
    };
    equal(isDropDue(catalog, { prefix, foundAt: 7 }, version), isDue);
    equal(isDropDue(catalog, { prefix }, version), true);
  });
}
