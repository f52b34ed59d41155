import { deepEqual, equal, match } from "node:assert/strict";
import { versionstampText } from "../../../../server/formats/times.ts";
import { DenoDisk } from "../../../../storage/env/mod.ts";
import { HandArchive, write } from "../../backup/hand_archive.ts";
import { cli } from "../harness.ts";

const start = (Date.now() - 3_600_000) * 1_000;

Deno.test("archive find lists writes, newest first, and the command that shows the moment before", async () => {
  const folder = await Deno.makeTempDir({ prefix: "ankylo_find_" });
  try {
    const archive = new HandArchive({ disk: new DenoDisk(), directory: folder });
    const writes = [
      write("city/a", start + 1, "1"),
      write("city/b", start + 2, "1"),
      write("city/a", start + 3, undefined, { writer: "node2/bob" }),
      write("town", start + 4, "1"),
      write("$(it's)", start + 5, "1"),
    ];
    await archive.full(writes, start);
    await archive.log(writes, start, start + 9);
    const from = ["archive", "find", "--from", `file://${folder}/archive`];
    const found = await cli([...from, "--prefix", "city/"]);
    equal(found.exitCode, 0, found.stderr);
    const rows = found.stdout.split("\n").filter((line) =>
      line.includes("city/") && line.includes("│")
    );
    deepEqual(rows.map((row) => /(put|delete) .*(city\/.) .*(node\S+)/.exec(row)?.slice(1)), [
      ["delete", "city/a", "node2/bob"],
      ["put", "city/b", "node1/ann"],
      ["put", "city/a", "node1/ann"],
    ]);
    match(
      found.stdout,
      new RegExp(`--to ${versionstampText(start + 2)} --prefix city/ --diff\\n$`),
    );
    const json = await cli([...from, "--key", "city/a", "--op", "put", "--output", "json"]);
    const { key, op, versionstamp } = JSON.parse(json.stdout);
    deepEqual([key, op, versionstamp], ["city/a", "put", versionstampText(start + 1)]);
    match((await cli([...from, "--key", "town", "--op", "delete"])).stderr, /no matching writes/);
    match((await cli([...from, "--key", "$(it's)"])).stdout, /--key '\$\(it'\\''s\)' --diff\n$/);
    equal((await cli(from)).exitCode, 2);
    // A restore begins another past, and the log of the old one stays.
    const newer = writes.map((one) => ({ ...one, version: one.version + 100 }));
    await archive.log(newer, start + 100, start + 109, "20261224T071405-3f2a91c5/");
    match(
      (await cli([...from, "--key", "town", "--url", "http://127.0.0.1:1", "--key-file", "none"]))
        .stdout,
      /restore --key-file none --url \S+:1 --from .+-3f2a91c5'? --to \w+ --key town --diff\n$/,
    );
    const both = await cli([...from, "--prefix", "city/", "--op", "delete", "--output", "json"]);
    const stamps = both.stdout.trim().split("\n").map((line) => JSON.parse(line).versionstamp);
    deepEqual(stamps, [versionstampText(start + 103), versionstampText(start + 3)]);
    equal(both.stderr, "");
    await archive.log([], start + 20, start + 29);
    const holed = await cli([...from, "--prefix", "city/", "--output", "json"]);
    match(holed.stderr, /^the archived log has a gap from .*: writes may be missing\n$/);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
