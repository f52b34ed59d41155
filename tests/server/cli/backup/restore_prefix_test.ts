import { deepEqual, equal, match } from "node:assert/strict";
import { parseVersionstamp, timeText } from "../../../../server/formats/times.ts";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { keySizeBytesMax } from "../../../../storage/mod.ts";
import { HandArchive, write } from "../../backup/hand_archive.ts";
import { type RunVerb, withNode, withStub } from "../harness.ts";

const start = (Date.now() - 3_600_000) * 1_000;
const hour = 3_600_000_000;

/**
 * Runs verbs against a node in which, since the archive ended, one key was deleted, one changed, one came, and one
 * has run out. `city/same` was written again with the same value.
 */
async function withCities(
  test: (restore: RunVerb, run: RunVerb) => Promise<void>,
): Promise<void> {
  await withNode(async (run, _server, folder) => {
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    await archive.full([
      write("city/changed", start, "then"),
      write("city/deleted", start, "then", { expiresAt: start + 48 * hour }),
      write("city/expired", start, "then", { expiresAt: start + 1_000_000 }),
      write("city/same", start, "same"),
      write("other", start, "then"),
    ], start + 9);
    for (const [key, value] of [["changed", "now"], ["new", "now"], ["same", "same"]]) {
      await run(["put", `city/${key}`, value]);
    }
    const from = [
      "restore",
      "--from",
      `file://${folder}/archive`,
      "--to",
      "latest",
      "--prefix",
      "city/",
    ];
    await test((args, given) => run([...from, ...args], given), run);
  });
}

async function valuesOf(run: RunVerb, prefix = ""): Promise<string[]> {
  const { stdout } = await run(["export", prefix]);
  return stdout.trim().split("\n").map((line) => JSON.parse(line))
    .map(({ key, value }) => `${key} ${value}`);
}

Deno.test("restore --into-prefix replaces a key that was written in one commit with the restored one", async () => {
  await withNode(async (run, _server, folder) => {
    const put = await run(["put", "b/key", "other", "--output", "json"]);
    const version = parseVersionstamp(JSON.parse(put.stdout).versionstamp) ?? NaN;
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    await archive.full(
      [write("a/key", version, "wanted"), write("b/key", version, "other")],
      version,
    );
    const from = ["--from", `file://${folder}/archive`, "--to", "latest"];
    await run(["restore", ...from, "--prefix", "a/", "--into-prefix", "b/"]);
    deepEqual(await valuesOf(run), ["b/key wanted"]);
  });
});

const before = ["city/changed now", "city/new now", "city/same same"];

Deno.test("restore --prefix --diff shows what has changed since then, and changes nothing", async () => {
  await withCities(async (restore, run) => {
    const shown = await restore(["--diff"]);
    equal(shown.exitCode, 0, shown.stderr);
    match(shown.stdout, /deleted since\s*│ city\/deleted/);
    match(shown.stdout, /1 deleted since, 1 changed since, 1 new since, 1 expired since\n$/);
    const lines = (await restore(["--diff", "--output", "json"])).stdout.trim().split("\n");
    deepEqual(lines.map((line) => JSON.parse(line)).map(({ change, key }) => [change, key]), [
      ["changed", "city/changed"],
      ["deleted", "city/deleted"],
      ["expired", "city/expired"],
      ["new", "city/new"],
    ]);
    deepEqual(await valuesOf(run), before);
  });
});

Deno.test("restore --prefix brings back what was deleted or changed, in one commit, and leaves the rest", async () => {
  await withCities(async (restore, run) => {
    const done = await restore([]);
    deepEqual([done.exitCode, done.stdout.endsWith("restored 2 keys\n")], [0, true], done.stderr);
    deepEqual(await valuesOf(run), [
      "city/changed then",
      "city/deleted then",
      "city/new now",
      "city/same same",
    ]);
    const entries = (await run(["export", "city/"])).stdout.trim().split("\n").map((line) =>
      JSON.parse(line)
    );
    const [changed, deleted] = entries;
    equal(changed.versionstamp, deleted.versionstamp);
    const leftMs = Date.parse(deleted.expiresAt) - (start + 48 * hour) / 1_000;
    equal(Math.abs(leftMs) < 60_000, true, "it ends when it would have ended");
    match((await restore([])).stderr, /nothing to restore/);
  });
});

Deno.test("restore --prefix is named in the history of what it writes and deletes", async () => {
  await withCities(async (restore, run) => {
    await restore(["--delete-new", "--yes"]);
    const label = `restore to ${timeText(start + 9)}`;
    for (const key of ["city/changed", "city/new"]) {
      const rows = (await run(["history", key])).stdout.split("\n").filter((row) =>
        /node1/.test(row)
      );
      deepEqual(rows.map((row) => row.includes(`node1 (${label})`)), [true, false], key);
    }
  });
});

Deno.test("restore --prefix brings back a value that is there and would expire earlier", async () => {
  await withCities(async (restore, run) => {
    await run(["put", "city/same", "same", "--ttl", "1h"]);
    match((await restore([])).stdout, /restored 3 keys\n$/);
    const { expiresAt } = JSON.parse((await run(["export", "city/same"])).stdout);
    equal(expiresAt, null);
  });
});

Deno.test("restore --prefix deletes what is new, renews what ran out, or writes elsewhere if it is told to", async () => {
  await withCities(async (restore, run) => {
    await restore(["--into-prefix", "back/"]);
    deepEqual(await valuesOf(run, "back/"), [
      "back/changed then",
      "back/deleted then",
      "back/same same",
    ]);
    await restore(["--delete-new", "--yes", "--renew-ttl"]);
    deepEqual(await valuesOf(run, "city/"), [
      "city/changed then",
      "city/deleted then",
      "city/expired then",
      "city/same same",
    ]);
  });
});

Deno.test("restore --prefix lists and leaves what has changed since the difference was taken", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
  await archive.full([write("city/a", start, "1"), write("city/b", start, "2")], start);
  const stamp = "0006468f5b4c00000000";
  const answer = ({ method, path, body }: Record<"method" | "path" | "body", string>) => {
    if (method === "GET") return new Response(path.startsWith("/v1/undo/") ? "{}" : "");
    return JSON.parse(body).checks.length === 2
      ? Response.json({ ok: false, code: "check_failed", failedChecks: [0] }, { status: 409 })
      : Response.json({ ok: true, versionstamp: stamp, reads: [] });
  };
  try {
    await withStub(answer, async (run, sent) => {
      const from = `file://${folder}/archive`;
      const done = await run(["restore", "--from", from, "--to", "latest", "--prefix", "city/"]);
      match(
        done.stdout,
        /restored 1 key\nskipped 1 that changed during the restore:\n {2}city\/a\n$/,
      );
      equal(done.exitCode, 3);
      const { checks, mutations } = JSON.parse(sent.at(-1)?.body ?? "");
      deepEqual(checks, [{ keyBase64: btoa("city/b"), versionstamp: null }]);
      deepEqual(mutations.map(({ valueBase64 }: { valueBase64: string }) => atob(valueBase64)), [
        "2",
      ]);
      equal(sent.length, 4);
    });
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("restore --key restores one key, and none that merely begins with it", async () => {
  await withNode(async (run, _server, folder) => {
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    await archive.full([write("u/1", start, "old"), write("u/10", start, "old")], start);
    for (const key of ["u/10", "u/11"]) await run(["put", key, "new"]);
    const from = ["restore", "--from", `file://${folder}/archive`, "--to", "latest"];
    const restore = (...more: string[]) => run([...from, "--key", "u/1", ...more]);
    equal(JSON.parse((await restore("--dry-run", "-o", "json")).stdout).keyCount, 1);
    equal(
      JSON.parse((await restore("--data-dir", `${folder}/one`, "-o", "json")).stdout).entryCount,
      1,
    );
    match((await restore("--data-dir", `${folder}/my $r`)).stdout, /--data-dir '.*\/my \$r'\n$/);
    for (const flag of ["--prefix", "--into-prefix", "--key", "--to", "--target"]) {
      equal((await restore(flag, "other")).exitCode, 2, flag);
    }
    await restore("--delete-new", "--yes");
    deepEqual(await valuesOf(run), ["u/1 old", "u/10 new", "u/11 new"]);
    const longest = await run([...from, "--key", "k".repeat(keySizeBytesMax)]);
    equal(longest.exitCode, 0, longest.stderr);
  });
});

Deno.test("restore --prefix writes no present value to a temporary file", async () => {
  await withCities(async (restore) => {
    const { open } = Deno;
    const paths: string[] = [];
    Deno.open = (path, options) => {
      if (options?.create === true) paths.push(String(path));
      return open(path, options);
    };
    await restore(["--diff"]).finally(() => Deno.open = open);
    const temporary = paths.filter((path) => path.includes("ankylo_restore_"));
    deepEqual(temporary.map((path) => path.split("/").at(-1)), ["differences"]);
  });
});

Deno.test("restore --prefix compares with a copy once VACUUM has overtaken the present keys", async () => {
  await withNode(async (run, _server, folder) => {
    await new HandArchive({ disk: new DenoDisk(), directory: folder })
      .full([write("a/1", start, "then"), write("a/2", start, "then")], start);
    await run(["put", "a/2", "now"]);
    const { stdout: line } = await run(["export"]);
    const problem = (code: string) => ({ type: "about:blank", status: 410, code, detail: code });
    const headers = { "ankylo-session": JSON.parse(line).versionstamp };
    for (const code of ["request_timeout", "version_vacuumed"]) {
      const bodies = [`${line}${JSON.stringify(problem(code))}\n`, line];
      await withStub(({ path }) => {
        if (!path.startsWith("/v1/kv?")) return Response.json({ indexes: [] });
        if (!path.includes("&at=")) return new Response(bodies.shift(), { headers });
        return Response.json(problem("version_vacuumed"), {
          status: 410,
          headers: { "content-type": "application/problem+json" },
        });
      }, async (run) => {
        const from = ["--from", `file://${folder}/archive`, "--to", "latest"];
        const args = ["restore", ...from, "--prefix", "a/", "--diff"];
        const { exitCode, stdout, stderr } = await run(args, { progressIntervalMs: 0 });
        equal(exitCode, 0, stderr);
        match(stderr, / 1 present keys read.* 1 keys compared/s);
        match(stdout, /^1 deleted since, 1 changed since/m);
      });
    }
  });
});
