import { deepEqual, equal, match } from "node:assert/strict";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { segmentName } from "../../../../storage/mod.ts";
import { HandArchive, write } from "../../backup/hand_archive.ts";
import { smallArchive } from "../../api/archive_tasks/archive_fixture.ts";
import { cli, withStub } from "../harness.ts";

async function withArchive(test: (url: string) => Promise<void>): Promise<void> {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  try {
    await smallArchive(new DenoDisk(), folder);
    await test(`file://${folder}`);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

Deno.test("backup list ends with a command in which a shell runs nothing else", async () => {
  await withArchive(async (url) => {
    const folder = `${url.slice("file://".length)}/a $(b)`;
    await smallArchive(new DenoDisk(), folder);
    const { stdout } = await cli(["backup", "list", "--from", `file://${folder}`]);
    match(stdout, /\nankylo restore --from 'file:.+\/a \$\(b\)' --to /);
  });
});

Deno.test("backup list shows a chain as a tree, without any server", async () => {
  await withArchive(async (url) => {
    const { stdout, stderr, exitCode } = await cli(["backup", "list", "--from", url]);
    deepEqual([exitCode, stderr], [0, ""]);
    match(stdout, /^file:.* times are [+-].*\nrecovery window: 2026-.* to 2026-.*\n/);
    match(stdout, /│ 2026-\S+ \S+ +│ full +│ 2\.\d\d KiB │ 7s +│ verified +│ aaaa /);
    match(stdout, /│ ├ 2026-\S+ \S+ +│ incremental /);
    match(stdout, /│ └ 2026-\S+ \S+ +│ incremental .*│ 1 of its 1 tables are missing +│ cccc /);
    match(stdout, /\nkept year: 2026-\S+ \S+, /);
    // The command prints local times, and Date parses them as such.
    deepEqual(
      stdout.match(/2026-\S+ [\d:]+/g)?.map((time) => new Date(time).toISOString().slice(5, 13)),
      ["12-03T03", "12-04T12", "12-03T03", "12-04T03", "12-05T03", "12-03T03", "12-04T12"],
    );
    match(stdout, /\nrun `ankylo backup full` to start a new chain/);
    match(stdout, /\nankylo restore --from '?file:.+ --to "2026-\S+ \S+ \S+" --data-dir DIR\n$/);
    const json = JSON.parse((await cli(["backup", "--from", url, "-o", "json"])).stdout);
    equal(json.backups.length, 3);
  });
});

Deno.test("backup list says that there is no archive where a URL is wrong", async () => {
  const { exitCode, stderr } = await cli(["backup", "--from", "file:///nowhere/backup"]);
  equal(exitCode, 1);
  match(stderr, /^ankylo: not_found: No archive found at file:\/\/\/nowhere\/backup\n/);
});

Deno.test("backup info finds a backup by the end of its name", async () => {
  await withArchive(async (url) => {
    match((await cli(["backup", "info", "bbbb", "--from", url])).stdout, /type +│ incremental/);
    const { stderr } = await cli(["backup", "info", "zzzz", "--from", url]);
    equal(stderr, "ankylo: not_found: Cannot show the backup zzzz: no such backup\n");
  });
});

Deno.test("backup full is a job of the node that works for the archive", async () => {
  const result = {
    type: "full",
    time: "2026-12-03T03:00:00.000000Z",
    sizeBytes: 2_048,
    tookMs: 3_000,
  };
  const answer = () => Response.json({ id: "node2-1", state: "done", result }, { status: 202 });
  await withStub(answer, async (run, sent) => {
    const { stdout } = await run(["backup", "full", "--target", "file:///b"]);
    match(stdout, /^full backup of 2026-12-0[23] .*: 2\.00 KiB in 3s\n$/);
    equal(sent[0].path, "/v1/admin/backups?type=full&target=file%3A///b");
  });
});

Deno.test("backup drill fails if the restored data is not that of the cluster", async () => {
  const result = { isPassed: false, reason: "2 keys differ", time: "2026-12-03T03:00:00.000000Z" };
  await withStub(() => Response.json({ id: "a-1", state: "done", result }), async (run) => {
    const { exitCode, stderr } = await run(["backup", "drill"]);
    equal(exitCode, 1);
    equal(stderr, "ankylo: drill_failed: Cannot restore from the archive: 2 keys differ\n");
  });
});

Deno.test("backup verify names what is not sound, and fails", async () => {
  const problems = [{ name: "p/log/1.sst", reason: "its checksum is wrong", isCovered: true }];
  const result = {
    pieceCount: 2,
    readBytes: 10,
    keyIds: ["ab"],
    problems,
    gaps: [],
    lastGood: null,
  };
  await withStub(() => Response.json({ id: "a-1", state: "done", result }), async (run, sent) => {
    const { exitCode, stdout, stderr } = await run(["backup", "verify"]);
    equal(sent[0].path, "/v1/admin/backups?type=verify");
    equal(exitCode, 1);
    match(
      stdout,
      /^2 segments read, 10 B: 1 objects failed verification\n {2}p\/log\/1\.sst: its checksum is wrong; /,
    );
    match(stderr, /^ankylo: object_damaged: /);
  });
});

Deno.test("backup verify fails for a piece of the log that is gone, and where nothing can be restored", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  const verify = () => cli(["backup", "verify", "--from", `file://${folder}/archive`]);
  try {
    const empty = await verify();
    equal(empty.exitCode, 1);
    match(empty.stdout, /^nothing can be restored$/m);
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    const start = Date.UTC(2026, 11, 3) * 1_000;
    const writes = [write("a", start, "1")];
    await archive.full(writes, start);
    const pieces = [];
    for (const at of [0, 1e7, 2e7]) {
      pieces.push(await archive.log(writes, start + at, start + at + 1e7));
    }
    equal((await verify()).exitCode, 0);
    await archive.store.delete(segmentName(pieces[1]));
    const { exitCode, stdout } = await verify();
    equal(exitCode, 1);
    match(stdout, /^the log has a gap: .*:10 to .*:30 cannot be restored$/m);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("backup expire tells what went, and what stays", async () => {
  const result = {
    isDryRun: true,
    deletedCount: 3,
    deletedBytes: 2_048,
    start: "2026-12-03T03:00:00.000000Z",
    reason: null,
  };
  await withStub(() => Response.json({ id: "a-1", state: "done", result }), async (run, sent) => {
    const { stdout } = await run(["backup", "expire", "--keep", "30d", "--dry-run"]);
    match(
      stdout,
      /^would delete 3 objects, 2\.00 KiB; everything since 2026-12-0[23] \S+ is retained\n$/,
    );
    equal(sent[0].path, "/v1/admin/backups?type=expire&keep=30d&dry_run=true");
  });
});
