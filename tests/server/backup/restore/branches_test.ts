import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { runArchiveTask } from "../../../../server/api/archive_tasks/archive_tasks.ts";
import { findMoment } from "../../../../server/cli/backup/archive_moment.ts";
import { archivedKeys } from "../../../../server/backup/restore/archived_keys.ts";
import { EncryptedStore } from "../../../../storage/archive/encrypted_store.ts";
import { keyIdOf } from "../../../../storage/archive/key_id.ts";
import { type NamedKey, SeededRandom } from "../../../../storage/env/mod.ts";
import {
  ArchiveError,
  createLongTermBackup,
  dropTimeline,
  type ObjectStore,
  putPromotion,
} from "../../../../storage/mod.ts";
import { TestArchive } from "../../../storage/archive/archive_fixture.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { a, b, BranchedArchive, c, start } from "../branched_archive.ts";

const { scratch, clock } = new TestArchive();
const target = "file:///archive";
const promotion = {
  timeline: a,
  version: start + 30,
  promotedAt: start + 40,
  successorId: b,
  successor: "http://west",
};

Deno.test("a successor's kept backup of a time before its promotion is restored by name", async () => {
  const archive = await BranchedArchive.afterFailover();
  const { store } = archive;
  const at = { text: "", micros: start + 17, isTime: false, mayBeCommitTime: false };
  await runArchiveTask(
    "keep",
    { store, clock, scratch: () => scratch },
    { name: "audit", past: b, at },
  );
  for (const timeline of [b, a]) {
    await dropTimeline({ store, clock, timeline });
    const { past, version } = await findMoment({ store, target }, "audit");
    deepEqual(await archive.restore(past.folder.slice(0, -1), version - start), [5, 15]);
  }
});

Deno.test("latest gives the option that restores a former primary's archive", async () => {
  const { store } = await BranchedArchive.create();
  await putPromotion(store, promotion);
  await rejects(findMoment({ store, target }, "latest"), new RegExp(`--from ${target}/${a}`));
  equal((await findMoment({ store, target, past: a }, "latest")).version, start + 30);
});

for (const switchoverId of [undefined, 1]) {
  Deno.test(`latest names the successor although the log goes on after a ${switchoverId ? "switchover" : "failover"}`, async () => {
    const archive = await BranchedArchive.create();
    const { store } = archive;
    await putPromotion(store, { ...promotion, switchoverId });
    await archive.addLog(a, [30, 600_000_000]);
    match((await findMoment({ store, target, past: a }, "latest")).missing.join(), /west/);
  });
}

Deno.test("a timeline is not dropped while a later descendant needs its base backup", async () => {
  const archive = await BranchedArchive.afterFailover();
  const request = { store: archive.store, clock, timeline: a };
  await archive.addBase(b, 48, [5, 15, 45]);
  await archive.promote(c, { timeline: b, version: 46, promotedAt: 60 });
  await archive.addLog(c, [46, 70], [65]);
  await rejects(dropTimeline(request), /no full backup/);
  await archive.addBase(c, 70, [5, 15, 45, 65]);
  await dropTimeline(request);
});

Deno.test("a kept backup whose key is lost can be dropped", async () => {
  const { store } = await BranchedArchive.create();
  await createLongTermBackup({
    store,
    scratch,
    clock,
    name: "y",
    timeline: a,
    version: start + 17,
  });
  const keyless: ObjectStore = {
    get: () => Promise.reject(new ArchiveError("key_missing", "no key")),
    put: (name, bytes) => store.put(name, bytes),
    list: (prefix, options) => store.list(prefix, options),
    delete: (name) => store.delete(name),
  };
  await dropTimeline({ store: keyless, clock, timeline: `${a}/kept/y` });
  deepEqual(await store.list(`${a}/kept/`), []);
});

Deno.test("a restore across a promotion needs the encryption keys of both timelines", async () => {
  const { store: inner } = await BranchedArchive.afterFailover();
  await putPromotion(inner, { ...promotion, version: start + 20 });
  const [keyA, keyB] = [1, 2].map((id) => ({ id: `k${id}`, bytes: new Uint8Array(32).fill(id) }));
  const random = new SeededRandom(1);
  const open = (keys: NamedKey[]): ObjectStore =>
    new EncryptedStore(inner, { keys, random, clock });
  for (const { name } of await inner.list("")) {
    const bytes = await inner.get(name);
    ok(bytes !== undefined);
    await open([name.includes(b) || name.startsWith("promoted/") ? keyB : keyA]).put(name, bytes);
  }
  const restoreLatest = async (keys: NamedKey[]): Promise<number[]> => {
    const store = open(keys);
    const { past: { folder }, version: to } = await findMoment({ store, target }, "latest");
    const source = { store, folder, clock, disk: new MemoryDisk(), scratchDirectory: "/s" };
    return await Array.fromAsync(archivedKeys(source, { to }), ({ version }) => version - start);
  };
  deepEqual(await restoreLatest([keyB, keyA]), [5, 15, 45]);
  deepEqual(await restoreLatest([keyA, keyB]), [5, 15, 45]);
  await rejects(restoreLatest([keyB]), new RegExp(keyIdOf(keyA.bytes)));
  await rejects(restoreLatest([keyA]), /latest state is incomplete.*key_missing/);
});
