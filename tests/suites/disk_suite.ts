/**
 * Tests of the {@linkcode Disk} contract, run against each implementation.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import type { Disk } from "../../storage/env/mod.ts";
import { DiskError, SeededRandom } from "../../storage/env/mod.ts";
import { expectedInvariant } from "../support/invariants.ts";

/** A disk made for one test. */
export interface DiskUnderTest {
  /** The disk, with the number of its open files to find leaks. */
  readonly disk: Disk & { readonly openFileCount: number };
  /** An empty folder on it. */
  readonly root: string;
  /** Removes the disk after the test. */
  done(): void;
}

type DiskTest = (under: DiskUnderTest) => void | Promise<void>;

const bytesOf = (...values: number[]) => Uint8Array.from(values);

function failsWith(code: string): (error: unknown) => boolean {
  return (error) => error instanceof DiskError && error.code === code;
}

/** Registers the tests for one implementation. `make` returns an empty disk. */
export function diskSuite(name: string, make: () => DiskUnderTest): void {
  for (const [criterion, run] of Object.entries({ ...fileTests, ...nameTests, ...randomTests })) {
    Deno.test(`${name} ${criterion}`, async () => {
      const under = make();
      try {
        await run(under);
        equal(under.disk.openFileCount, 0, "all files are closed");
      } finally {
        under.done();
      }
    });
  }
}

function fill(under: DiskUnderTest, path: string, content: Uint8Array): void {
  const file = under.disk.open(path, "create");
  file.writeSync(content, 0);
  file.close();
}

function contentOf(under: DiskUnderTest, path: string): Uint8Array {
  const file = under.disk.open(path, "read");
  const target = new Uint8Array(file.sizeBytes());
  equal(file.readSync(target, 0), target.length);
  file.close();
  return target;
}

const fileTests: Record<string, DiskTest> = {
  "open() of a name that is not there is not_found": ({ disk, root }) => {
    throws(() => disk.open(`${root}/a`, "read"), failsWith("not_found"));
    throws(() => disk.open(`${root}/a`, "modify"), failsWith("not_found"));
    throws(() => disk.open(`${root}/none/a`, "create"), failsWith("not_found"));
  },

  "open() for create empties a file, for modify keeps it": (under) => {
    const { disk, root } = under;
    fill(under, `${root}/a`, bytesOf(1, 2, 3));
    disk.open(`${root}/a`, "modify").close();
    deepEqual(contentOf(under, `${root}/a`), bytesOf(1, 2, 3));
    disk.open(`${root}/a`, "create").close();
    deepEqual(contentOf(under, `${root}/a`), bytesOf());
  },

  "readSync() returns fewer bytes only at the end": ({ disk, root }) => {
    const file = disk.open(`${root}/a`, "create");
    file.writeSync(bytesOf(1, 2, 3, 4), 0);
    const target = bytesOf(9, 9, 9);
    equal(file.readSync(target, 2), 2);
    deepEqual(target, bytesOf(3, 4, 9));
    equal(file.readSync(target, 4), 0);
    equal(file.readSync(target, 400), 0);
    file.close();
  },

  "read() serves many positions at once, also after the file is renamed or removed": async (
    { disk, root },
  ) => {
    const content = Uint8Array.from({ length: 60 }, (_, at) => at);
    const file = disk.open(`${root}/a`, "create");
    file.writeSync(content, 0);
    for (
      const change of [() => disk.rename(`${root}/a`, `${root}/b`), () => disk.remove(`${root}/b`)]
    ) {
      const reads = Array.from({ length: 62 }, async (_, at) => {
        const target = new Uint8Array(3);
        deepEqual(target.slice(0, await file.read(target, at)), content.slice(at, at + 3));
      });
      change();
      await Promise.all(reads);
    }
    file.close();
  },

  "writeSync() beyond the end fills the gap with zeros": (under) => {
    const file = under.disk.open(`${under.root}/a`, "create");
    file.writeSync(bytesOf(7), 3);
    equal(file.sizeBytes(), 4);
    file.close();
    deepEqual(contentOf(under, `${under.root}/a`), bytesOf(0, 0, 0, 7));
  },

  "write() writes the same bytes as writeSync()": async (under) => {
    const file = under.disk.open(`${under.root}/a`, "create");
    await file.write(bytesOf(1, 2, 3), 0);
    await file.write(bytesOf(8), 1);
    await file.write(bytesOf(), 99);
    await file.sync();
    file.close();
    deepEqual(contentOf(under, `${under.root}/a`), bytesOf(1, 8, 3));
  },

  "two handles of one file read each other's writes": ({ disk, root }) => {
    const writer = disk.open(`${root}/a`, "create");
    const reader = disk.open(`${root}/a`, "read");
    writer.writeSync(bytesOf(5, 6), 0);
    const target = new Uint8Array(2);
    equal(reader.readSync(target, 0), 2);
    deepEqual(target, bytesOf(5, 6));
    writer.close();
    reader.close();
  },

  "a file that is open for reading refuses writes": async (under) => {
    const path = `${under.root}/a`;
    fill(under, path, bytesOf(1));
    const file = under.disk.open(path, "read");
    throws(() => file.writeSync(bytesOf(2), 0), failsWith("io"));
    await rejects(file.write(bytesOf(2), 0), failsWith("io"));
    file.close();
    deepEqual(contentOf(under, path), bytesOf(1));
  },

  "a closed file refuses all calls": async ({ disk, root }) => {
    const file = disk.open(`${root}/a`, "create");
    file.close();
    throws(() => file.close(), expectedInvariant());
    throws(() => file.readSync(new Uint8Array(1), 0), expectedInvariant());
    throws(() => file.writeSync(new Uint8Array(1), 0), expectedInvariant());
    throws(() => file.sizeBytes(), expectedInvariant());
    await rejects(file.write(new Uint8Array(1), 0), expectedInvariant());
    await rejects(file.sync(), expectedInvariant());
  },
};

const nameTests: Record<string, DiskTest> = {
  "rename() replaces its target, and open handles keep their file": (under) => {
    const { disk, root } = under;
    fill(under, `${root}/a`, bytesOf(1));
    fill(under, `${root}/b`, bytesOf(2));
    const source = disk.open(`${root}/a`, "modify");
    const target = disk.open(`${root}/b`, "read");
    disk.rename(`${root}/a`, `${root}/b`);
    source.writeSync(bytesOf(3), 0);
    const seen = new Uint8Array(1);
    target.readSync(seen, 0);
    source.close();
    target.close();
    deepEqual(seen, bytesOf(2), "the replaced file lives while it is open");
    deepEqual(contentOf(under, `${root}/b`), bytesOf(3));
    equal(disk.exists(`${root}/a`), false);
    throws(() => disk.rename(`${root}/a`, `${root}/c`), failsWith("not_found"));
    throws(() => disk.rename(`${root}/b`, `${root}/none/b`), failsWith("not_found"));
    ok(disk.exists(`${root}/b`));
  },

  "link() gives a file a second name, which keeps it": (under) => {
    const { disk, root } = under;
    disk.createDirectory(`${root}/in`);
    fill(under, `${root}/a`, bytesOf(1, 2));
    disk.link(`${root}/a`, `${root}/in/b`);
    deepEqual(contentOf(under, `${root}/in/b`), bytesOf(1, 2));
    throws(() => disk.link(`${root}/a`, `${root}/in/b`), failsWith("already_exists"));
    disk.remove(`${root}/a`);
    deepEqual(contentOf(under, `${root}/in/b`), bytesOf(1, 2));
    throws(() => disk.link(`${root}/a`, `${root}/c`), failsWith("not_found"));
  },

  "rename() moves a folder with its content": async (under) => {
    const { disk, root } = under;
    disk.createDirectory(`${root}/old/in`);
    fill(under, `${root}/old/in/a`, bytesOf(1));
    disk.rename(`${root}/old`, `${root}/new`);
    await disk.syncDirectory(root);
    deepEqual(contentOf(under, `${root}/new/in/a`), bytesOf(1));
    deepEqual([disk.exists(`${root}/old`), disk.exists(`${root}/old/in/a`)], [false, false]);
    disk.createDirectory(`${root}/old`);
    deepEqual(disk.list(`${root}/old`), []);
  },

  "remove() removes the name, and open handles keep the file": (under) => {
    const { disk, root } = under;
    fill(under, `${root}/a`, bytesOf(1));
    const file = disk.open(`${root}/a`, "read");
    disk.remove(`${root}/a`);
    equal(disk.exists(`${root}/a`), false);
    const seen = new Uint8Array(1);
    equal(file.readSync(seen, 0), 1);
    file.close();
    throws(() => disk.remove(`${root}/a`), failsWith("not_found"));
  },

  "list() returns the direct content of a folder, sorted": (under) => {
    const { disk, root } = under;
    disk.createDirectory(`${root}/m/deep`);
    fill(under, `${root}/z`, bytesOf());
    fill(under, `${root}/a`, bytesOf());
    fill(under, `${root}/m/x`, bytesOf());
    deepEqual(disk.list(root), [
      { name: "a", isDirectory: false },
      { name: "m", isDirectory: true },
      { name: "z", isDirectory: false },
    ]);
    throws(() => disk.list(`${root}/none`), failsWith("not_found"));
  },

  "createDirectory() and removeDirectory() can be repeated": (under) => {
    const { disk, root } = under;
    disk.createDirectory(`${root}/m/deep`);
    disk.createDirectory(`${root}/m/deep`);
    fill(under, `${root}/m/deep/x`, bytesOf(1));
    disk.removeDirectory(`${root}/m`);
    disk.removeDirectory(`${root}/m`);
    equal(disk.exists(`${root}/m/deep/x`), false);
    equal(disk.exists(`${root}/m`), false);
    ok(disk.exists(root));
  },

  "syncDirectory() refuses a missing folder": async ({ disk, root }) => {
    await disk.syncDirectory(root);
    await rejects(disk.syncDirectory(`${root}/none`), failsWith("not_found"));
  },

  "lock() admits one holder and leaves a file": ({ disk, root }) => {
    const lock = disk.lock(`${root}/LOCK`);
    throws(() => disk.lock(`${root}/LOCK`), failsWith("locked"));
    lock.release();
    disk.lock(`${root}/LOCK`).release();
    deepEqual(disk.list(root), [{ name: "LOCK", isDirectory: false }]);
    throws(() => disk.lock(`${root}/none/LOCK`), failsWith("not_found"));
  },

  "freeSpaceBytes() is a size or undefined": ({ disk, root }) => {
    const found = disk.freeSpaceBytes(root);
    ok(found === undefined || found >= 0);
  },
};

const randomTests: Record<string, DiskTest> = {
  "a file behaves as an array of bytes under random calls": async (under) => {
    const random = new SeededRandom(20_261);
    const file = under.disk.open(`${under.root}/a`, "create");
    let model = new Uint8Array(0);
    for (let step = 0; step < 400; step++) {
      const position = random.below(3_000);
      const content = random.bytes(random.below(1_500));
      const choice = random.below(10);
      if (choice < 5) {
        if (content.length > 0) model = written(model, content, position);
        if (choice === 0) await file.write(content, position);
        else file.writeSync(content, position);
      } else if (choice === 5) {
        await file.sync();
      } else {
        const target = new Uint8Array(content.length);
        const count = file.readSync(target, position);
        deepEqual(target.subarray(0, count), model.slice(position, position + content.length));
      }
      equal(file.sizeBytes(), model.length);
    }
    file.close();
    deepEqual(contentOf(under, `${under.root}/a`), model);
  },
};

function written(
  model: Uint8Array,
  content: Uint8Array,
  position: number,
): Uint8Array<ArrayBuffer> {
  const target = new Uint8Array(Math.max(model.length, position + content.length));
  target.set(model);
  target.set(content, position);
  return target;
}
