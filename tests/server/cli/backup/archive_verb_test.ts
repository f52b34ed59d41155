import { deepEqual, equal, match } from "node:assert/strict";
import { pairsOf } from "../../../../server/cli/backup/archive_verb.ts";
import { cli, withStub } from "../harness.ts";

const archive = {
  target: "file:///backup",
  past: "timeline",
  node: "node2",
  phase: "shipping",
  url: null,
  waiting: null,
  protected: true,
  rpoMs: 800,
  archivedTo: "2026-12-06T03:00:00.000000Z",
  backlogBytes: 2_048,
  gaps: [],
  job: null,
  lastFull: "2026-12-03T03:00:00.000Z",
  lastBackup: "2026-12-04T03:00:00.000Z",
  lastDrill: null,
} as const;
const nowMs = Date.parse("2026-12-06T03:00:10Z");
const valueOf = (given: Partial<Parameters<typeof pairsOf>[0]>, name: string) =>
  Object.fromEntries(pairsOf({ ...archive, ...given }, nowMs))[name];

Deno.test("archive status says first what would be lost", async () => {
  await withStub(() => Response.json({ archives: [archive] }), async (run) => {
    const { stdout } = await run(["archive"]);
    match(stdout, /│ data at risk \(RPO\) +│ the last 800ms /);
    match(stdout, /│ archiving node +│ node2 /);
  });
  const lost = "data at risk (RPO)";
  equal(valueOf({ protected: false, rpoMs: null }, lost), "everything: not protected yet");
  equal(valueOf({ rpoMs: 0 }, lost), "nothing");
  equal(valueOf({ phase: "watching", protected: false, lastFull: null }, lost), "not known yet");
});

Deno.test("archive status tells how long the first full backup will take", () => {
  const job = {
    type: "full",
    doneBytes: 1_024,
    totalBytes: 4_096,
    startedAt: "2026-12-06T03:00:00.000Z",
  };
  equal(valueOf({ job }, "running job"), "full, 1.00 KiB of 4.00 KiB, 30s left");
  equal(valueOf({ job: { ...job, doneBytes: 0, totalBytes: 0 } }, "running job"), "full");
});

Deno.test("archive status tells what to do where there is no archive", async () => {
  await withStub(() => Response.json({ archives: [] }), async (run) => {
    match((await run(["archive", "status"])).stdout, /start the data nodes with --archive URL\n$/);
  });
});

Deno.test("archive check tries out the way there, with a node and without", async () => {
  const result = { tookMs: 30, archivedMs: 900, remarks: ["the bucket keeps old versions"] };
  await withStub(() => Response.json({ id: "a-1", state: "done", result }), async (run, sent) => {
    const { stdout } = await run(["archive", "check"]);
    match(stdout, /deleted in 30ms\nthe log was archived after 900ms\nnote: the bucket/);
    equal(sent[0].path, "/v1/admin/backups?type=check");
  });
  const folder = await Deno.makeTempDir({ prefix: "ankylo_archive_" });
  try {
    const { stdout, exitCode } = await cli(["archive", "check", "--from", `file://${folder}`]);
    match(stdout, /^an object was written, listed, read and deleted in \d+ms\n$/);
    equal(exitCode, 0);
    deepEqual([...Deno.readDirSync(folder)], [], "nothing is left behind");
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test("archive forget names the archive in full", async () => {
  await withStub(() => Response.json({ forgotten: true }), async (run, sent) => {
    equal((await run(["archive", "forget", "file:///b"])).stdout, "forgotten\n");
    deepEqual([sent[0].method, sent[0].path], ["DELETE", "/v1/admin/archive?target=file%3A///b"]);
  });
});
