import { doesNotMatch, equal, match } from "node:assert/strict";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { versionMax } from "../../../../storage/mod.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { writeArchive } from "../archive_folder.ts";
import { withNode } from "../harness.ts";

Deno.test("promote-standby ends `serve --follow`: writes are refused before, and taken after it", async () => {
  const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  try {
    const pairs = await writeArchive(archive);
    await withNode(async (run) => {
      match(
        (await run(["put", "x", "1"])).stderr,
        /^ankylo: standby: .*standby/,
      );
      const clock = new SystemClock();
      // It has to have something first.
      while (!(await run(["status", "-o", "json"])).stdout.includes('"standby":{')) {
        await clock.sleep(20);
      }
      const effects = new RegExp(`fences the old primary.*\n.*archives to file://${archive}`);
      match((await run(["promote-standby", "--dry-run"])).stdout, effects);
      doesNotMatch((await run(["promote-standby", "--dry-run", "--rehearsal"])).stdout, /fences/);
      equal((await run(["promote-standby", "--serve-etcd"])).exitCode, 2);
      const { stdout, stderr } = await run(["promote-standby"]);
      match(stdout, /^promoted with data as of 2026-/);
      match(stderr, effects);
      equal((await run(["promote-standby"])).exitCode, 0);
      equal((await run(["put", "x", "1"])).exitCode, 0);
      const [first] = pairs.at(pairs.position, versionMax);
      equal((await run(["get", first.split("=")[0]])).stdout.trim(), first.split("=")[1]);
    }, { follow: `file://${archive}` });
  } finally {
    await Deno.remove(archive, { recursive: true });
  }
});

Deno.test("promote-standby says if the cluster follows no archive", async () => {
  await withNode(async (run) => {
    const { exitCode, stderr } = await run(["promote-standby"]);
    equal(exitCode, 1);
    match(stderr, /is not a standby/);
  });
});

Deno.test(
  "promote-standby refuses an emptied archive, also in a dry run, and says what --force omits",
  { ignore: !isSweep },
  async () => {
    const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => Deno.remove(folder, { recursive: true }));
    await writeArchive(`${folder}/archive`);
    await withNode(async (run) => {
      const clock = new SystemClock();
      while (!/replayed up to\W+20/.test((await run(["standby"])).stdout)) await clock.sleep(20);
      match((await run(["standby", "pause"])).stdout, /^paused with data as of 2026-/);
      match((await run(["standby"])).stdout, /state\W+paused/);
      match((await run(["standby", "resume", "--delay", "0s"])).stdout, /^resumed/);
      match(
        (await run(["promote-standby", "--dry-run", "--to", "latest"])).stdout,
        /^would promote/,
      );
      match(
        (await run(["promote-standby", "--to", "2020-01-01T00:00:00Z"])).stderr,
        /cannot return to 2020/,
      );
      await Deno.rename(`${folder}/archive`, `${folder}/away`);
      await Deno.mkdir(`${folder}/archive`);
      for (const flags of [[], ["--dry-run"]]) {
        const { exitCode, stderr } = await run(["promote-standby", ...flags]);
        equal(exitCode, 1);
        match(stderr, /^ankylo: refused: .*after 2026-.*unmounted.*--force/);
      }
      equal((await run(["promote-standby", "--dry-run", "--force"])).exitCode, 0);
      equal((await run(["put", "x", "1"])).exitCode, 1);
      match(
        (await run(["promote-standby", "--force"])).stderr,
        /not restored: any writes after 2026-/,
      );
      equal((await run(["put", "x", "1"])).exitCode, 0);
    }, { follow: `file://${folder}/archive` });
  },
);

Deno.test(
  "a rehearsal serves etcd clients only with --serve-etcd, and never passes for the primary",
  {
    ignore: !isLongRun,
  },
  async () => {
    const archive = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
    await using cleanup = new AsyncDisposableStack();
    cleanup.defer(() => Deno.remove(archive, { recursive: true }));
    await writeArchive(archive);
    const succeeds = async (url: string, body?: object): Promise<boolean> => {
      const response = await fetch(url, body && { method: "POST", body: JSON.stringify(body) });
      await response.body?.cancel();
      return response.ok;
    };
    for (const servesEtcd of [true, false]) {
      await withNode(async (run, { url, etcdUrl }) => {
        const clock = new SystemClock();
        while (!/replayed up to\W+20/.test((await run(["standby"])).stdout)) await clock.sleep(20);
        const rehearse = ["promote-standby", "--rehearsal"];
        equal((await run(servesEtcd ? [...rehearse, "--serve-etcd"] : rehearse)).exitCode, 0);
        // A repeated command cannot add the flag.
        equal((await run([...rehearse, "--serve-etcd"])).exitCode, servesEtcd ? 0 : 1);
        const key = btoa("etcd");
        equal(await succeeds(`${etcdUrl}/v3/kv/put`, { key, value: btoa("1") }), servesEtcd);
        equal(await succeeds(`${etcdUrl}/v3/kv/range`, { key, serializable: true }), servesEtcd);
        equal((await run(["get", "etcd"])).stdout.trim(), servesEtcd ? "1" : "");
        equal(await succeeds(`${etcdUrl}/health`), false);
        equal(await succeeds(`${url}/primary`), false);
      }, { follow: `file://${archive}`, etcdListen: "127.0.0.1:0" });
    }
  },
);
