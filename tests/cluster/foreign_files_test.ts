/**
 * Files of other programs, in every folder of a node on a real disk.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { createServer, readConfig } from "../../server/mod.ts";
import { silentLogger } from "../../storage/env/mod.ts";
import { cli, smallNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { until } from "./cluster_life.ts";
import { isSweep } from "../support/share.ts";

const files = [
  ".DS_Store",
  "notes.tmp",
  "x.log",
  "a.part",
  "CURRENT~",
  "0000099.sst",
  "00000000000000aa",
  "deadbeef",
];
const folders = [
  "000098.sst",
  "00000000000000ff.log",
  "0000000000000099.jsonl",
  "NODE.damaged-7",
  "copy",
];
const links = ["000097.sst", "MANIFEST-000097", "00000000000000fe.log", "00000000000000ab", "link"];

/** Fills a folder with foreign entries. @returns Their paths. */
function plant(directory: string, outside: string): string[] {
  Deno.mkdirSync(directory, { recursive: true });
  Deno.mkdirSync(`${directory}/lost+found`, { mode: 0 });
  for (const name of folders) Deno.mkdirSync(`${directory}/${name}`);
  const written = [...files, "copy/000001.sst"];
  for (const name of written) {
    Deno.writeTextFileSync(`${directory}/${name}`, "foreign", { mode: 0 });
  }
  for (const name of links) Deno.symlinkSync(outside, `${directory}/${name}`);
  Deno.symlinkSync("nowhere", `${directory}/00000000000000fd.log`);
  return [...written, ...folders, ...links, "lost+found", "00000000000000fd.log"]
    .map((name) => `${directory}/${name}`);
}

Deno.test("foreign files in a data folder survive a start, a split, encryption and a check", {
  ignore: !isSweep,
}, async () => {
  await withFolder(async (folder) => {
    const dataDir = `${folder}/data`;
    const outside = `${folder}/outside`;
    const encryptionKeyFile = `${outside}/keys`;
    Deno.mkdirSync(outside);
    Deno.writeTextFileSync(encryptionKeyFile, `k1:${"1a".repeat(32)}\n`);
    const run = async (...args: string[]) => {
      const { exitCode, stdout, stderr } = await cli(args);
      equal(exitCode, 0, `${args[0]}: ${stderr}${stdout}`);
      return stdout.trim();
    };
    const serve = async (flags: object, use: (url: string) => Promise<unknown>) => {
      const config = readConfig({
        flags: { ...smallNode, ...flags, dataDir, listen: "127.0.0.1:0" },
      });
      const server = createServer({ config, parts: { logger: silentLogger } });
      await server.start();
      await use(`--url=${server.url}`).finally(() => server.stop());
    };
    const planted = [
      "",
      "log",
      "groups",
      "audit",
      "standby",
      "threads",
      "threads/2/log",
      "archives",
      "archives/jobs",
      "archives/0a1b2c3d/backup",
    ]
      .flatMap((name) => plant(`${dataDir}/${name}`, outside));
    try {
      await serve({}, (url) => run("put", "k", "v", url));
      const shard = `${dataDir}/groups/0000000000000002`;
      const inShard = plant(shard, outside);
      planted.push(...inShard, ...plant(`${dataDir}/groups/0000000000000001`, outside));
      await serve({}, async (url) => {
        await run("split", "1", url);
        await until(
          "the old shard is removed",
          () =>
            Promise.resolve(
              [...Deno.readDirSync(shard)].every(({ name }) =>
                inShard.includes(`${shard}/${name}`)
              ),
            ),
        );
      });
      await run("check", "--data-dir", dataDir);
      await run("recover-quorum", "--yes", "--data-dir", dataDir);
      await serve({ encryptionKeyFile }, async (url) => equal(await run("get", "k", url), "v"));
      // It throws for a missing entry.
      for (const path of planted) Deno.lstatSync(path);
      deepEqual([...Deno.readDirSync(outside)].map(({ name }) => name), ["keys"]);
    } finally {
      for (const path of planted) if (path.endsWith("lost+found")) Deno.removeSync(path);
    }
  });
});
