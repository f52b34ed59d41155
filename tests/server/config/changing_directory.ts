/**
 * Starts nodes with relative paths in an empty directory, moves into `other`, and uses each of their files.
 *
 * @module
 */
import { equal, match } from "node:assert/strict";
import { createServer, readConfig, type Server } from "../../../server/mod.ts";
import { untilHolds } from "../../cluster/cluster_life.ts";
import { cli, smallNode } from "../cli/harness.ts";

const home: string = Deno.cwd();
const [oldToken, newToken] = ["a", "b"].map((letter) => letter.repeat(32));
Deno.mkdirSync("other");
Deno.writeTextFileSync("keys", `k1:${"1a".repeat(32)}\n`);
Deno.writeTextFileSync("tokens", `${oldToken}\n`);

const shared = { listen: "127.0.0.1:0", encryptionKeyFile: "keys", accessTokenFile: "./tokens" };
const [primary, standby] = [
  {
    dataDir: "data",
    archive: "file:archive",
    shards: 2,
    dataThreads: 2,
    httpWorkersAlways: true,
    httpWorkers: 1,
  },
  { dataDir: "./standby", follow: "file:archive", httpWorkers: 0 },
].map((flags) =>
  createServer({ config: readConfig({ flags: { ...smallNode, ...shared, ...flags } }) })
);

async function run({ url }: Server, ...args: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await cli([...args, "--url", url, "--token", newToken]);
  equal(exitCode, 0, stderr);
  return stdout;
}

const starting: Promise<void> = primary.start();
Deno.chdir("other");
await starting;
Deno.writeTextFileSync(`${home}/tokens`, `${newToken}\n`);
await primary.reload();
await untilHolds(async () => void await run(primary, "put", "a", "1"));
await run(primary, "vacuum");
await untilHolds(async () => void await run(primary, "backup", "full"));
await run(primary, "backup", "drill");
await run(primary, "put", "b", "2");
await standby.start();
await untilHolds(async () => match(await run(standby, "get", "b"), /2/));
await standby.stop();
await primary.stop();
