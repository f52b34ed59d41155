import { deepEqual, match } from "node:assert/strict";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { HandArchive, write } from "../../backup/hand_archive.ts";
import { cli } from "../harness.ts";

const start = (Date.now() - 7_200_000) * 1_000;
const minute = 60_000_000;

Deno.test("restore --dry-run says what it would read, and counts what has expired since", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_restore_" });
  try {
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    const writes = [
      write("a", start, "1"),
      write("b", start, "1", { expiresAt: start + 5 * minute }),
      write("c", start + minute, "1", { expiresAt: start + 2 * minute }),
    ];
    await archive.full(writes, start);
    await archive.log(writes, start, start + 3 * minute);
    const from = ["restore", "--from", `file://${folder}/archive`, "--to", "latest"];
    const args = [...from, "--data-dir", `${folder}/new`, "--dry-run"];
    const plan = JSON.parse((await cli([...args, "--output", "json"])).stdout);
    const { to, pieceCount, keyCount, expiredCount } = plan;
    deepEqual([to, pieceCount, keyCount, expiredCount], [start + 3 * minute, 2, 2, 1]);
    const shown = await cli(args);
    match(shown.stdout, /expired since\s+│ 1 /);
    match(shown.stderr, /--renew-ttl/);
    deepEqual([...Deno.readDirSync(folder)].map(({ name }) => name).sort(), ["archive", "scratch"]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
