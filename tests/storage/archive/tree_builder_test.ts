import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { openScratch } from "../../../storage/archive/scratch.ts";
import { buildTrees } from "../../../storage/archive/tree_builder.ts";
import type { SegmentWrite } from "../../../storage/archive/log_segment.ts";
import { type Disk, getU64, latin1Decode, SeededRandom, setU64 } from "../../../storage/env/mod.ts";
import { noHorizons } from "../../../storage/mvcc/retention.ts";
import { treeOptions } from "../../../storage/model/options.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { crashed, damageName, damages } from "../../sim/disk/disk_damage.ts";
import type { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { drain, openEngine, textAt, tinyOptions } from "../../support/storage/engine_fixture.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";
import {
  cluster,
  folder,
  inOrder,
  newestOf,
  TestArchive,
  textOf,
  write,
} from "./archive_fixture.ts";
import * as fc from "../../support/fast_check.ts";

const expiryFlag = 0x40;
const options = treeOptions({ ...tinyOptions, table: { ...tinyOptions.table, expiryFlag } });
const directories = ["node/groups/2", "node/groups/3"];

/** The tree of a key, by its last character. */
const treeOf = (key: string) => key.charCodeAt(key.length - 1) % 2;
const indexKeyOf = (due: number, key: string) =>
  `e\0\0\0\0\0\0\0${String.fromCharCode(due)}${key.slice(1)}`;

function build(archive: TestArchive, to: number, given: object = {}) {
  const { store, scratch, clock } = archive;
  return buildTrees({
    store,
    scratch,
    clock,
    folder,
    to,
    directories,
    cluster,
    options,
    treeOf,
    indexKeyOf,
    appliedOf: () => ({
      index: 1,
      term: 1,
      lastVersion: to,
      horizons: noHorizons,
      machine: new Uint8Array(0),
    }),
    ...given,
  });
}

/** Returns what a range of each tree shows at a version, as `key=value`. */
async function shown({ disk }: { disk: Disk }, version: number, start = "k", end = "l") {
  const found: string[][] = [];
  for (const directory of directories) {
    const engine = await openEngine({ disk, directory, options });
    found.push(drain(engine.cursor({ start, end, version })));
    const others = drain(engine.cursor({ start: "", end: undefined, version }));
    ok(others.every((text) => "ek".includes(text[0])), "nothing but values and their index");
    const values = new Map(others.map((text) => text.split("=") as [string, string]));
    for (let number = 0; number <= 30; number++) {
      const key = `k${number}`;
      equal(textAt(engine, key, version), values.get(key), "get() stops at the first level");
    }
    await engine.close();
  }
  return found;
}

/** Returns what the writes show at a version, by tree. */
function truth(writes: readonly SegmentWrite[], version: number) {
  const values = newestOf(writes, 0, version).filter(({ kind }) => kind === 1);
  return directories.map((_, tree) =>
    values.filter(({ key }) => treeOf(key) === tree)
      .map(({ key, value }) => `${key}=${latin1Decode(value, 0, value.length)}`)
  );
}

Deno.test("buildTrees() restores every version, with the tables of a full backup and without", async () => {
  const writes = fc.array(
    fc.record({
      key: fc.integer({ min: 0, max: 30 }).map((number) => `k${number}`),
      version: fc.integer({ min: 1, max: 20 }),
      isDelete: fc.boolean(),
    }),
    { maxLength: 120, size: "max" },
  ).map((list) =>
    inOrder(
      list.map(({ key, version, isDelete }) =>
        write(key, version, isDelete ? undefined : `${key}.${version}`)
      ),
    )
  );
  const cuts = fc.tuple(fc.nat(20), fc.nat(20), fc.nat(20)).map((all) => all.sort((a, b) => a - b));
  const asked = fc.integer({ min: 10, max: 20 });
  await fc.assert(
    fc.property(writes, cuts, asked, fc.boolean(), async (all, [c, b, a], to, isSame) => {
      const archive = new TestArchive();
      const other = [write("c1", 3, "c"), write("l1", 4, "l"), write("r1", 12, "r")];
      // As a tree has them: what is newer stands above. It was read when version 20 was there.
      const levels = [[0, b, a], [0, a, 20], [1, c, b], [2, -1, c]];
      await archive.backup(
        { from: 0, to: 10 },
        directories.flatMap((_, tree) =>
          levels.map(([level, after, until]) => ({
            tree,
            level,
            writes: [...all, ...other].filter(({ key, version }) =>
              version > after && version <= until && (key[0] !== "k" || treeOf(key) === tree)
            ),
          }))
        ),
      );
      await archive.log(8, 14, all);
      await archive.log(14, 20, all);
      const given = isSame ? {} : { cluster: { ...cluster, shardCount: 3 } };
      await build(archive, to, given);
      // Nothing newer is there, so all later versions show the same.
      deepEqual(await shown(archive, 99), truth(all, to));
      deepEqual(archive.disk.list(archive.scratch.directory), []);
      equal(archive.disk.openFileCount, 0);
    }),
    { numRuns: 60 },
  );
});

Deno.test("buildTrees() installs tables byte by byte only where all of them counts", async () => {
  const archive = new TestArchive();
  const keys = Array.from({ length: 40 }, (_, index) => write(`k${index * 2}`, 3, "x"));
  const deep = { tree: 0, level: 3 };
  await archive.backup({ from: 0, to: 5 }, [
    { ...deep, writes: keys.slice(0, 10) },
    { ...deep, level: 2, writes: [write("k0", 5, "new"), write("k2", 6, "late")] },
    { ...deep, level: 1, writes: [write("c1", 5, "c"), write("k4", 5)] },
  ]);
  await build(archive, 5);
  const engine = await openEngine({ disk: archive.disk, directory: directories[0], options });
  const found = drain(engine.cursor({ start: "", end: undefined, version: 9 }));
  equal(found.length, 9);
  ok(found.includes("k0=new") && found.includes("k2=x") && !found.some((text) => text[1] === "4"));
  await engine.close();
});

Deno.test("buildTrees() keeps the deep tables of a tree that uses every level", async () => {
  const archive = new TestArchive();
  const tables = [0, 1, 2, 3, 4, 5, 6].map((level) => ({
    tree: 0,
    level,
    writes: [0, 2 * level, 2 * level + 2].filter((key, at) => at === 0 || key > 0)
      .map((key) => write(`k${key}`, 7 - level, `level ${level}`)),
  }));
  await archive.backup({ from: 0, to: 7 }, tables);
  const { entryCount } = await build(archive, 7);
  equal(entryCount, 5 * 3 + 3, "only levels 0 and 1 are merged");
  deepEqual(await shown(archive, 99), truth(inOrder(tables.flatMap(({ writes }) => writes)), 7));
});

Deno.test("buildTrees() leaves out what drops hide, also in the deep tables of a full backup", async () => {
  const archive = new TestArchive();
  const drops = [{ prefix: "k1", version: 4 }, { prefix: "k3", version: 3 }];
  await archive.backup({ from: 0, to: 5, changes: { drops, declarations: [] } }, [
    { level: 3, writes: [write("k0", 3, "a"), write("k10", 3, "dropped"), write("k2", 3, "b")] },
    { level: 3, writes: [write("k30", 3, "dropped"), write("k32", 3, "dropped")] },
    { level: 2, writes: [write("k12", 5, "later"), write("k14", 4, "dropped")] },
    { level: 0, writes: [write("k16", 4, "dropped"), write("k34", 4, "later")] },
  ]);
  await build(archive, 5);
  deepEqual(await shown(archive, 5), [["k0=a", "k12=later", "k2=b", "k34=later"], []]);
});

Deno.test("buildTrees() derives entries of all values, and takes none from the archive", async () => {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 5 }, [
    { level: 3, writes: [write("k0", 3, "a"), write("k2", 3, "b")] },
    { level: 0, writes: [write("iold0", 3, ""), write("k2", 4), write("k3", 4, "c")] },
  ]);
  const entriesOf = (key: string, value: Uint8Array) => [{ key: `i${key}`, value: value.slice() }];
  for (const [derived, wanted] of [[entriesOf, ["ik0=a", "ik3=c"]], [undefined, []]] as const) {
    await build(archive, 5, { derive: () => derived });
    for (const [tree, directory] of directories.entries()) {
      const engine = await openEngine({ disk: archive.disk, directory, options });
      deepEqual(
        drain(engine.cursor({ start: "f", end: "k", version: 5 })),
        wanted.slice(tree, tree + 1),
      );
      await engine.close();
    }
  }
});

/** An envelope that expires. */
function expiring(key: string, version: number, due: number): SegmentWrite {
  const value = new Uint8Array(10);
  value[0] = expiryFlag;
  setU64(new DataView(value.buffer), 1, due);
  return { ...write(key, version, ""), value };
}

Deno.test("buildTrees() makes the index of expiries anew, also of changed envelopes", async () => {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 5 }, [
    { level: 0, writes: [write("e1", 3, ""), expiring("k2", 3, 50), write("k4", 3, "stays")] },
  ]);
  await archive.log(5, 9, [expiring("k2", 6, 60), expiring("k3", 7, 70)]);
  const keysOf = async () =>
    (await shown(archive, 9, "e", "f")).map((list) =>
      list.map((text) => text.slice(8, -1).replace(/^./, (due) => `${due.charCodeAt(0)} `))
    );
  await build(archive, 9);
  deepEqual(await keysOf(), [["60 2"], ["70 3"]]);
  const envelopeOf = (envelope: Uint8Array) => {
    const changed = envelope.slice();
    setU64(new DataView(changed.buffer), 1, getU64(envelope, 1) + 9);
    return changed;
  };
  await build(archive, 9, { envelopeOf });
  deepEqual(await keysOf(), [["69 2"], ["79 3"]]);
  // A value in a table that is installed as it is, and its entry in one that is merged.
  await archive.backup({ from: 0, to: 8, job: "j2" }, [
    { tree: 0, level: 1, writes: [expiring("k2", 6, 60)] },
    { tree: 0, level: 0, writes: [write(indexKeyOf(60, "k2"), 6, "")] },
  ]);
  await build(archive, 8);
  deepEqual(await keysOf(), [["60 2"], []]);
});

Deno.test("buildTrees() restores one prefix, over what a broken-off build has left", async () => {
  const archive = new TestArchive();
  const all = [
    write("ka", 2, "a"),
    write("kb1", 2, "b"),
    write("kb2", 3, "b"),
    write("kc", 2, "c"),
  ];
  await archive.backup({ from: 0, to: 5 }, [{ level: 1, writes: all }]);
  for (const directory of directories) {
    archive.disk.createDirectory(directory);
    archive.disk.open(`${directory}/000001.sst`, "create").close();
  }
  await build(archive, 5, { prefix: "kb" });
  deepEqual(await shown(archive, 5), truth(all.slice(1, 3), 5));
});

Deno.test("buildTrees() leaves out what the tables of a full backup have beyond its version", async () => {
  const archive = new TestArchive();
  const old = Array.from({ length: 20 }, (_, index) => write(`k${10 + index}`, 2, "old"));
  const all = old.flatMap((entry) => [write(entry.key, 7, "later"), entry]);
  await archive.backup(
    { from: 0, to: 5 },
    directories.map((_, tree) => ({
      tree,
      level: 2,
      writes: all.filter(({ key }) => treeOf(key) === tree),
    })),
  );
  await build(archive, 5);
  // A read at 5 would not show them anyway.
  deepEqual(await shown(archive, 9), truth(old, 5));
});

Deno.test(
  "buildTrees() is durable once it resolves, and begins anew after a power cut before any operation",
  withShare({ few: 12, sweep: Infinity }, async (share) => {
    const archive = new TestArchive();
    const keys = (level: number, step: number) =>
      Array.from({ length: 60 / step }, (_, index) => write(`k${100 + index * step}`, level, "x"));
    await archive.backup({ from: 0, to: 5 }, [
      ...directories.map((_, tree) => ({
        tree,
        level: 2,
        writes: keys(2, 1).filter(({ key }) => treeOf(key) === tree),
      })),
      { tree: 1, level: 1, writes: [write("k113", 3, "y"), write("l1", 3, "lock")] },
    ]);
    const later = [...keys(7, 4), expiring("k101", 8, 99)];
    await archive.log(5, 9, later);
    const wanted = truth([...keys(2, 1), write("k113", 3, "y"), ...later], 9);
    const buildOn = async (disk: SimDisk) => {
      const scratch = openScratch({ disk, directory: "node/scratch", isResumable: true });
      await build(archive, 9, { scratch });
    };
    const found = async (image: DiskImage) =>
      await shown({ ...archive, disk: new SimDisk(image) }, 9);
    const started = async () => {
      const disk = new SimDisk();
      disk.createDirectory("node/groups");
      await disk.syncDirectory("");
      await disk.syncDirectory("node");
      return disk.image;
    };
    const whole = new SimDisk(await started());
    await buildOn(whole);
    equal(whole.openFileCount, 0);
    for (const damage of damages) {
      const image = crashed(whole.image, { damage, random: new SeededRandom(1) });
      deepEqual(await found(image), wanted, damageName(damage));
    }
    for (const point of share.of(numbersTo(whole.operationCount))) {
      const frozen = Promise.withResolvers<void>();
      const disk: SimDisk = new SimDisk(await started(), {
        onOperation: ({ number }) => {
          if (number !== point) return;
          disk.freeze();
          frozen.resolve();
        },
      });
      await Promise.race([buildOn(disk).catch(() => {}), frozen.promise]);
      const damage = damages[point % damages.length];
      const image = crashed(disk.image, { damage, random: new SeededRandom(point) });
      await buildOn(new SimDisk(image));
      deepEqual(await found(image), wanted, `cut before ${point}, ${damageName(damage)}`);
    }
  }),
);

Deno.test("buildTrees() does not fetch again what a broken-off build has, unless that is damaged", async () => {
  const archive = new TestArchive();
  const all = Array.from({ length: 30 }, (_, index) => write(`k${index}`, 2, "x"));
  await archive.backup(
    { from: 0, to: 5 },
    directories.map((_, tree) => ({
      tree,
      level: 1,
      writes: all.filter(({ key }) => treeOf(key) === tree),
    })),
  );
  const fetched: string[] = [];
  class CountingStore extends FolderStore {
    override get(name: string): Promise<Uint8Array | undefined> {
      if (name.endsWith(".sst")) fetched.push(name);
      return super.get(name);
    }
  }
  const store = new CountingStore(archive.disk, "store");
  const run = (given: object) => {
    const scratch = openScratch({ disk: archive.disk, directory: "kept", isResumable: true });
    return build(archive, 5, { store, scratch, ...given });
  };
  const broken = {
    appliedOf() {
      throw new Error("killed");
    },
  };
  await rejects(run(broken), { message: "killed" });
  equal(fetched.length, 2);
  await rejects(run(broken), { message: "killed" });
  equal(fetched.length, 2);
  const [{ name }] = archive.disk.list("kept");
  archive.disk.open(`kept/${name}`, "create").close();
  await run({});
  equal(fetched.length, 3);
  deepEqual(await shown(archive, 5), truth(all, 5));
});

Deno.test("buildTrees() refuses a version that the archive does not lead to", async () => {
  const archive = new TestArchive();
  await archive.log(0, 5, [write("ka", 2, "a")]);
  await archive.log(6, 9, []);
  await rejects(build(archive, 9), { code: "not_covered" });
  equal(archive.disk.exists(directories[0]), false);
  ok(textOf(write("ka", 2)).endsWith("-"));
});

Deno.test("buildTrees() writes all tables under the first key, also the deep ones of a full backup", async () => {
  for (const keys of [undefined, ringOf("old")]) {
    const archive = new TestArchive();
    archive.disk.keys = keys;
    await archive.backup({ from: 0, to: 5 }, [{ level: 3, writes: [write("k0", 3, "x")] }]);
    archive.disk.keys = ringOf("new", "old");
    await build(archive, 5);
    const engine = await openEngine({ disk: archive.disk, directory: directories[0], options });
    deepEqual(
      [textAt(engine, "k0", 5), ...Object.keys(engine.statistics().bytesByKeyId)],
      ["x", "new"],
    );
    await engine.close();
  }
});

Deno.test("buildTrees() needs little more space than its download, even if it rewrites every table", async () => {
  const random = new SeededRandom(1);
  const tableOf = (space: string, number: number) => ({
    level: 2,
    writes: [
      // The first byte must not have the expiry flag.
      write(`${space}${100 + number}0`, 2, `0${random.bytes(32_768).toBase64()}`),
      write(`${space}${100 + number}2`, 9, "after the backup"),
    ],
  });
  const entriesOf = (key: string, value: Uint8Array) => [{ key: `i${key}`, value: value.slice() }];
  const cases: [string[], object][] = [
    [["i", "k"], { derive: () => entriesOf }],
    [["k"], { cluster: { ...cluster, shardCount: 3 } }],
    [["k"], {}],
  ];
  for (const [spaces, given] of cases) {
    const archive = new TestArchive();
    const tables = spaces.flatMap((space) => numbersTo(16).map((number) => tableOf(space, number)));
    await archive.backup({ from: 0, to: 5 }, tables);
    const disk = new SimDisk();
    disk.createDirectory("node");
    disk.createDirectory("node/groups");
    const sizeBytes = (await archive.store.list("")).reduce((sum, one) => sum + one.sizeBytes, 0);
    // The sorted index entries fit in one table here, which is released last.
    disk.capacityBytes = 1.8 * sizeBytes;
    const scratch = openScratch({ disk, directory: "kept", isResumable: true });
    equal((await build(archive, 5, { scratch, ...given })).entryCount, tables.length);
  }
});
