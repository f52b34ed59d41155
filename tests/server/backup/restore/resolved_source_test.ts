import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { archivedKeys } from "../../../../server/backup/restore/archived_keys.ts";
import { resolveSource } from "../../../../server/backup/restore/resolved_source.ts";
import { findSource } from "../../../../server/backup/standby/standby_source.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { type ObjectStore, segmentName, versionMax, versionName } from "../../../../storage/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { a, b, BranchedArchive, start } from "../branched_archive.ts";
import { withOffline } from "../offline_store.ts";

/** Returns the versions of the writes that a restore brings back. */
async function restore(archive: ObjectStore, at?: number): Promise<number[]> {
  const { store, target } = await resolveSource(
    { store: archive },
    { pick: (targets) => targets.resolve(at && start + at) },
  );
  const scratch = { disk: new MemoryDisk(), scratchDirectory: "/s", clock: new SystemClock() };
  const entries = archivedKeys(
    { ...scratch, store, folder: target.timeline.folder },
    { to: target.version },
  );
  return await Array.fromAsync(entries, ({ version }) => version - start);
}

const intoCluster = { until: versionMax, freeBytes: Infinity };

Deno.test("a restore reads no backup beside its route", async () => {
  const archive = await BranchedArchive.create();
  await archive.addBase(a, 20, [5, 15]);
  const [older, newer] = [/000010-0-/, /000020-0-/].map((one) => withOffline(archive.store, one));
  deepEqual(await restore(older), [5, 15, 25]);
  deepEqual(await findSource({ store: older }, intoCluster), { past: a, until: start + 30 });
  deepEqual(await restore(newer, 16), [5, 15]);
  deepEqual([older.refused, newer.refused], [[], []]);
  await rejects(restore(older, 16), { code: "store_refused" });
});

Deno.test("a restore avoids an offline backup, but never settles for an older state", async () => {
  for (const pattern of [/0000[24]0-0-.*manifest/, /0000[24]0-0-.*sst/]) {
    const archive = await BranchedArchive.create();
    const store = withOffline(archive.store, pattern);
    await archive.addBase(a, 20, [5, 15]);
    deepEqual(await restore(store), [5, 15, 25]);
    await archive.addBase(a, 40, [5, 15, 25, 35]);
    await rejects(restore(store), { code: "store_refused" });
  }
});

Deno.test("an offline timeline blocks neither a restore nor a standby of its successor", async () => {
  const archive = await BranchedArchive.afterFailover();
  const store = withOffline(archive.store, new RegExp(a));
  await rejects(restore(store), { code: "store_refused" });
  await archive.addBase(b, 46, [5, 15, 45]);
  deepEqual(await restore(store), [5, 15, 45]);
  deepEqual(await findSource({ store }, { freeBytes: Infinity }), { past: b });
  await rejects(restore(withOffline(archive.store, new RegExp(b))), { code: "store_refused" });
});

Deno.test("latest reports a newer backup that is corrupt", async () => {
  const archive = await BranchedArchive.create();
  const { store } = archive;
  await store.put(
    `${segmentName(await archive.addBase(a, 40, [35]))}manifest.json`,
    new Uint8Array(),
  );
  const { target } = await resolveSource({ store }, { pick: (targets) => targets.latest() });
  equal(target.version, start + 30);
  match(target.missing.join(), /manifest is corrupt/);
  for (const past of [undefined, a]) {
    deepEqual(await findSource({ store, past }, intoCluster), {
      past: a,
      until: start + 30,
      notRestored: target.missing,
    });
  }
});

Deno.test("a restore into a cluster reports a gap at which latest stops", async () => {
  const archive = await BranchedArchive.create();
  await archive.addLog(a, [40, 50], [45]);
  const { store } = archive;
  const reached = { past: a, until: start + 30 };
  const notRestored = [`the writes up to ${versionName(start + 50)}, because the log has a gap`];
  deepEqual(await findSource({ store }, intoCluster), { ...reached, notRestored });
  deepEqual(await findSource({ store }, { ...intoCluster, until: start + 30 }), reached);
});
