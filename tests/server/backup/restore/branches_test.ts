import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { runArchiveTask } from "../../../../server/archive/archive_tasks.ts";
import { findMoment } from "../../../../server/cli/backup/archive_moment.ts";
import {
  ArchiveError,
  createLongTermBackup,
  dropTimeline,
  type ObjectStore,
  putPromotion,
} from "../../../../storage/mod.ts";
import { TestArchive } from "../../../storage/archive/archive_fixture.ts";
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
  await runArchiveTask("keep", { store, clock, scratch: () => scratch }, {
    name: "audit",
    past: b,
    at,
  });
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
