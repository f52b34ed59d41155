import { deepEqual, equal, match, ok } from "node:assert/strict";
import { runCli } from "../../../../server/cli/run.ts";
import { parseVersionstamp, timeText } from "../../../../server/formats/times.ts";
import { untilHolds } from "../../../cluster/cluster_life.ts";
import { isLongRun, isSweep } from "../../../support/share.ts";
import { cli, fakeIo, type RunVerb, withNode } from "../harness.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

/** Runs a command that must succeed, and returns the JSON objects that it prints. */
async function json(run: RunVerb, ...args: string[]): Promise<Record<string, string>[]> {
  const { exitCode, stdout, stderr } = await run([...args, "--output", "json"]);
  equal(exitCode, 0, stderr);
  return stdout.trim().split(/\n(?=\{)/).filter(Boolean).map((text) => JSON.parse(text));
}

async function valuesOf(run: RunVerb, prefix: string): Promise<string[]> {
  return (await json(run, "export", prefix)).map(({ key, value }) => `${key} ${value}`);
}

/** Writes two keys, deletes them, and returns the versionstamp before the delete. */
async function deleteUsers(run: RunVerb): Promise<string> {
  await json(run, "put", "user/1", "Ada");
  const [{ versionstamp }] = await json(run, "put", "user/10", "Bob");
  await json(run, "del", "--prefix", "user/", "--yes");
  return versionstamp;
}

const users = ["user/1 Ada", "user/10 Bob"];

Deno.test("a live restore without an archive reads retained versions", async () => {
  await withNode(async (run) => {
    const to = await deleteUsers(run);
    await json(run, "put", "user/new", "Cy");
    const restore = (...args: string[]) => json(run, "restore", "--to", to, ...args);
    const changes = await restore("--prefix", "user/", "--diff");
    deepEqual(changes.map(({ change }) => change), ["deleted", "deleted", "new"]);
    const [plan] = await restore("--prefix", "user/", "--dry-run");
    deepEqual([plan.source, plan.to, plan.keyCount], ["retained", parseVersionstamp(to), 2]);
    await restore("--prefix", "user/", "--into-prefix", "old/");
    deepEqual(await valuesOf(run, ""), ["old/1 Ada", "old/10 Bob", "user/new Cy"]);
    await restore("--key", "user/1");
    deepEqual(await valuesOf(run, "user/"), ["user/1 Ada", "user/new Cy"]);
    const time = timeText(parseVersionstamp(to) ?? NaN);
    await json(run, "restore", "--to", time, "--prefix", "user/", "--delete-new", "--yes");
    deepEqual(await valuesOf(run, "user/"), users);
    const early = await run([
      "restore",
      "--to",
      "2 hours ago",
      "-p",
      "user/",
      "--delete-new",
      "--yes",
    ]);
    match(early.stderr, /not_covered: .*earliest possible one is \d{4}-/);
    deepEqual(await valuesOf(run, "user/"), users);
    for (const target of ["latest", "before-upgrade"]) {
      const { stderr } = await run(["restore", "--to", target, "--prefix", "user/"]);
      match(stderr, /invalid_usage: .*no archive/);
    }
  }, { shards: 2 });
});

Deno.test("a restore from retained versions keeps bytes and expiries, and skips leased keys", async () => {
  await withNode(async (run) => {
    const [{ id }] = await json(run, "lease", "grant", "1h");
    await json(run, "put", "k/leased", "1", "--lease", id);
    await json(run, "put", "k/number", " 1.0 ", "-t", "application/json");
    await json(run, "put", "k/timed", "1", "--ttl", "1h");
    const [{ versionstamp }] = await json(run, "put", "--key-base64", btoa("k/\xff\0"), "1");
    const stored = async () =>
      (await run(["export", "k/"])).stdout.replaceAll(/"versionstamp":"\w+"|\d{4}-[^"]+Z/g, "");
    const before = await stored();
    await json(run, "del", "--prefix", "k/", "--yes");
    const [{ restored, leased }] = await json(run, "restore", "--to", versionstamp, "-p", "k/");
    deepEqual([restored, leased], [3, 1]);
    equal(await stored(), before);
    equal((await run(["get", "k/leased"])).exitCode, 1);
  });
});

Deno.test("a target beyond the retention period names the earliest one", {
  ignore: !isLongRun,
}, async () => {
  await withNode(async (run) => {
    const to = await deleteUsers(run);
    await untilHolds(async () => {
      await json(run, "put", "other", "1");
      await json(run, "vacuum");
      const { exitCode, stderr } = await run(["restore", "--to", to, "-p", "user/", "--diff"]);
      equal(exitCode, 1);
      const [, earliest] = /not_covered: .*earliest .* \d{4}-.*--to (\w+)/.exec(stderr) ?? [];
      ok(earliest > to, stderr);
    });
  }, { retention: "1s" });
});

Deno.test(
  "a vacuum during a restore from retained versions loses nothing",
  { ignore: !isSweep },
  async () => {
    await withNode(async (run, { url }) => {
      await json(run, "retention", "set", "user/", "1h");
      const to = await deleteUsers(run);
      const { io, outcome } = fakeIo();
      // The differences are printed before anything is written.
      const write = async (chunk: string | Uint8Array) => {
        await (await fetch(`${url}/v1/admin/retention?prefix=user/`, { method: "DELETE" })).bytes();
        await untilHolds(async () => {
          await json(run, "put", "other", "1");
          await json(run, "vacuum");
          match((await run(["get", "user/1", "--at", to])).stderr, /version_vacuumed/);
        });
        await io.write(chunk);
      };
      const args = ["restore", "--to", to, "--prefix", "user/", "--url", url];
      const { exitCode, stderr } = outcome(await runCli(args, { ...io, write }));
      equal(exitCode, 0, stderr);
      deepEqual(await valuesOf(run, "user/"), users);
    }, { retention: "1s" });
  },
);

Deno.test("retained versions stand in for an archive that lacks the target or is unreadable", {
  ignore: !isLongRun,
}, async () => {
  await withFolder(async (folder) => {
    const dataDir = `${folder}/data`;
    let to = "";
    await withNode(async (run) => void (to = await deleteUsers(run)), { dataDir });
    const archiveKeyFile = `${folder}/key`;
    Deno.writeTextFileSync(archiveKeyFile, "1a".repeat(32));
    await withNode(async (run, { url }) => {
      const restoresFrom = async (source: RegExp, ...args: string[]) => {
        const { exitCode, stderr } = await run(["restore", "--prefix", "user/", ...args]);
        equal(exitCode, 0, stderr);
        match(stderr, source);
        deepEqual(await valuesOf(run, "user/"), users);
        await json(run, "del", "--prefix", "user/", "--yes");
      };
      await restoresFrom(/from retained versions/, "--to", to);
      await untilHolds(async () => {
        match(await (await fetch(`${url}/v1/admin/archive`)).text(), /"protected":true/);
      });
      const key = ["--key-file", archiveKeyFile];
      await restoresFrom(/from retained versions/, "--to", to, ...key);
      const later = await deleteUsers(run);
      await restoresFrom(/target .*, from \d{8}T/, "--to", later, ...key);
      await restoresFrom(/from retained versions/, "--to", later);
      // An archive that the user names may be that of another cluster.
      const named = ["restore", "-p", "user/", "--to", to, "--from", `${folder}/archive`, ...key];
      match((await run(named)).stderr, /not_covered/);
      to = later;
    }, { dataDir, archive: `file://${folder}/archive`, archiveKeyFile });
    // A new cluster reads the target as empty, but the earlier timeline has it.
    await withNode(async (run) => {
      await json(run, "restore", "-p", "user/", "--to", to, "--key-file", archiveKeyFile);
      deepEqual(await valuesOf(run, "user/"), users);
      // Without its key the archive is unreadable, and the empty past must not stand in for it.
      const { exitCode, stderr } = await run([
        "restore",
        "-p",
        "user/",
        "--to",
        to,
        "--delete-new",
        "--yes",
      ]);
      equal(exitCode, 1, stderr);
      deepEqual(await valuesOf(run, "user/"), users);
    }, { archive: `file://${folder}/archive`, archiveKeyFile, replaceCluster: "any" });
  });
});

Deno.test("a token with rights on one prefix restores it from retained versions", {
  ignore: !isLongRun,
}, async () => {
  const accessToken = "a".repeat(32);
  await withNode(async (run, { url }) => {
    const admin: RunVerb = (args) => run([...args, "--token", accessToken]);
    const [{ token }] = await json(admin, "token", "create", "shop", "--write", "user/");
    const shop: RunVerb = (args) => cli([...args, "--url", url, "--token", token]);
    await json(shop, "restore", "--to", await deleteUsers(shop), "--prefix", "user/");
    deepEqual(await valuesOf(shop, "user/"), users);
    // This is within the retention period, but before the cluster was created.
    const early = await shop([
      "restore",
      "--to",
      "9 minutes ago",
      "-p",
      "user/",
      "--delete-new",
      "--yes",
    ]);
    match(early.stderr, /not_covered: .*token/);
    deepEqual(await valuesOf(shop, "user/"), users);
  }, { accessToken });
});

Deno.test("a restore from retained versions refuses a prefix that the token can read only partly", {
  ignore: !isLongRun,
}, async () => {
  const accessToken = "a".repeat(32);
  await withNode(async (run, { url }) => {
    const admin: RunVerb = (args) => run([...args, "--token", accessToken]);
    const rights = ["--write", "user/a/", "--write", "copy/"];
    const [{ token }] = await json(admin, "token", "create", "part", ...rights);
    const part: RunVerb = (args) => cli([...args, "--url", url, "--token", token]);
    for (const key of ["user/a/1", "user/b/1"]) await json(admin, "put", key, "v");
    const [{ versionstamp }] = await json(admin, "put", "copy/b/1", "v");
    const restore = ["restore", "--to", versionstamp, "--delete-new", "--yes"];
    const { stderr } = await part([...restore, "-p", "user/", "--into-prefix", "copy/"]);
    match(stderr, /forbidden: .*part of the prefix/);
    await json(part, ...restore, "-p", "user/a/", "--into-prefix", "copy/a/");
    deepEqual(await valuesOf(admin, "copy/"), ["copy/a/1 v", "copy/b/1 v"]);
    const into = await part([...restore, "-p", "copy/", "--into-prefix", "user/", "--diff"]);
    match(into.stderr, /filtered to the keys that the token can read/);
  }, { accessToken });
});

Deno.test(
  "a restore of a key under a rule by count points to undelete",
  { ignore: !isSweep },
  async () => {
    await withNode(async (run) => {
      await json(run, "retention", "set", "user/", "versions=5", "--yes");
      const to = await deleteUsers(run);
      await untilHolds(async () => {
        await json(run, "put", "other", "1");
        const { stderr } = await run(["restore", "--to", to, "--key", "user/1", "--diff"]);
        match(stderr, /not_covered: .*ankylo undelete/);
      });
      await json(run, "undelete", "user/1", "--to", to);
      deepEqual(await valuesOf(run, "user/"), ["user/1 Ada"]);
    }, { retention: "1s" });
  },
);

Deno.test("a live restore neither replaces nor deletes a held lock", async () => {
  await withNode(async (run) => {
    const to = (await run(["put", "lock/a", "held by ada", "--ttl", "1h"])).stdout.trim();
    for (const key of ["lock/a", "lock/b"]) await run(["put", key, "held by bob", "--ttl", "2h"]);
    const { stderr } = await run([
      "restore",
      "--to",
      to,
      "--prefix",
      "lock/",
      "--delete-new",
      "--yes",
    ]);
    match(stderr, /skipped 2 locks[^]*nothing to restore/);
  });
});

Deno.test("a live restore skips and lists only the keys whose unique value is taken", async () => {
  await withNode(async (run) => {
    const put = (name: string, email: number) =>
      json(run, "put", `user/${name}`, JSON.stringify({ email }), "-t", "application/json");
    await json(run, "index", "create", "user/", "email", "--unique");
    for (const email of [0, 1, 2]) await put(`${email}`, email);
    const [{ versionstamp }] = await put("3", 3);
    await json(run, "del", "--prefix", "user/", "--yes");
    await put("again", 1);
    // The restore itself releases this value.
    await put("3", 0);
    const done = await run(["restore", "--to", versionstamp, "--prefix", "user/"]);
    equal(done.exitCode, 1);
    match(done.stdout, /restored 3 keys\nskipped 1 .*unique.*\n {2}user\/1\n$/);
    match(done.stderr, /not_unique/);
    equal((await valuesOf(run, "user/")).length, 4);
  });
});
