import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { withMountCheck } from "../../../../server/backup/archiving/mount_check.ts";
import { FolderStore } from "../../../../storage/archive/folder_store.ts";
import { EncryptedStore } from "../../../../storage/archive/encrypted_store.ts";
import { SeededRandom, SystemClock } from "../../../../storage/env/mod.ts";
import { keyOf } from "../../../support/storage/key_fixture.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { ArchivedCluster, type ArchivedOptions, TestStore } from "../archive_fixture.ts";

/** A cluster whose archive is on a disk of its own. Without that, its folder is on the disk below, and empty. */
async function mountedArchive(options: ArchivedOptions = {}) {
  const below = new MemoryDisk();
  below.createDirectory("/archive");
  const mount = { disk: new MemoryDisk(), below };
  const seen = new Proxy(below, {
    get(_, name) {
      const value = Reflect.get(mount.disk, name);
      return typeof value === "function" ? value.bind(mount.disk) : value;
    },
  });
  const store = new TestStore(new FolderStore(seen, "/archive"));
  const cluster = await ArchivedCluster.open(["a"], { ...options, store });
  await cluster.shipping();
  return { cluster, mount };
}

for (const isStarted of [false, true]) {
  const when = isStarted ? "before the node started" : "while the node ran";
  Deno.test(`withMountCheck() puts nothing into the folder of a disk that went ${when}, until it is back`, async () => {
    const { cluster, mount } = await mountedArchive();
    const { disk, below } = mount;
    const written = [await cluster.put("a", "1")];
    await cluster.run(5_000);
    const { past } = cluster.state();
    mount.disk = below;
    if (isStarted) await cluster.start([["a", cluster.kill("a")]]);
    written.push(await cluster.put("a", "2"));
    await cluster.run(200_000);
    deepEqual(below.list("/archive"), []);
    match(cluster.figures().waiting ?? "", /is its disk mounted here\?/);
    mount.disk = disk;
    await cluster.shipping(200_000);
    await cluster.run(2_000);
    equal(cluster.state().past, past);
    deepEqual(await cluster.store.writes(past), written);
    await cluster[Symbol.asyncDispose]();
  });
}

Deno.test("withMountCheck() lets no other past begin in such a folder", async () => {
  const { cluster, mount } = await mountedArchive({ backlogBytesMax: 100_000 });
  const { disk, below } = mount;
  const { past } = cluster.state();
  mount.disk = below;
  await cluster.start([["a", cluster.kill("a")]]);
  for (let count = 0; count < 60; count++) {
    await cluster.put("k", String(count).repeat(8_000));
    await cluster.run(1_000);
  }
  // What could not be compared was let go.
  equal(cluster.state().began.origin, past);
  deepEqual(below.list("/archive"), []);
  mount.disk = disk;
  await cluster.shipping();
  await cluster.until(() => cluster.figures().isProtected);
  ok((await cluster.store.segments(cluster.state().past)).length > 0);
  await cluster[Symbol.asyncDispose]();
});

Deno.test("withMountCheck() goes on with an archive that has lost the facts about its past, and writes them anew", async () => {
  const { cluster } = await mountedArchive();
  await cluster.run(2_000);
  const facts = `past/${cluster.state().past}.json`;
  await cluster.store.delete(facts);
  await cluster.start([["a", cluster.kill("a")]]);
  await cluster.shipping(200_000);
  ok(await cluster.store.get(facts));
  await cluster[Symbol.asyncDispose]();
});

Deno.test("withMountCheck() waits with the reason if a node with keys has an archive that began without", async () => {
  const plain = new FolderStore(new MemoryDisk(), "/archive");
  await plain.put("past/a.json", new TextEncoder().encode("{}"));
  const options = { keys: [keyOf("k1")], random: new SeededRandom(1), clock: new SystemClock() };
  const store = withMountCheck(new EncryptedStore(plain, options), {
    target: "t",
    knownPast: () => "a",
  });
  const refusal = { code: "store_refused", message: /unencrypted archive cannot be given a key/ };
  await rejects(store.put("a/log/b.sst", Uint8Array.of(7)), refusal);
  equal((await plain.list("")).length, 1);
});

Deno.test("withMountCheck() notices a directory that is emptied although no call fails", async () => {
  const directory = new TestStore();
  await directory.put("a/object", Uint8Array.of(7));
  const store = withMountCheck(directory, { target: "file:///archive", knownPast: () => "a" });
  await store.list("");
  await directory.delete("a/object");
  await rejects(store.put("past/a.json", Uint8Array.of(7)), /is its disk mounted/);
  deepEqual(await directory.list(""), []);
});
