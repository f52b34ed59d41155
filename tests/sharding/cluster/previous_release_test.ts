import { deepEqual, equal, match, notEqual } from "node:assert/strict";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/mod.ts";
import { DenoDisk } from "../../../storage/env/mod.ts";
import { untilHolds } from "../../cluster/cluster_life.ts";
import { previousRelease, sourceOf } from "../../compat/old_tests/history.ts";
import { filesOf } from "../../compat/write_folder.ts";
import { launchServer, ServerProcess } from "../../support/server_process.ts";
import { isLongRun } from "../../support/share.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const release = isLongRun ? previousRelease() : undefined;

/** Sends a batch that adds 1 to a counter, always with the same key. Returns the counter. */
async function addOnce({ url }: ServerProcess): Promise<string> {
  const operations = ["a", "b"].map((key) => ({ op: "add", key, value: 1 }));
  const headers = { "content-type": "application/json", "idempotency-key": "once" };
  const body = JSON.stringify({ operations });
  await (await fetch(`${url}/v1/batch`, { method: "POST", headers, body })).text();
  return await (await fetch(`${url}/v1/kv/a`)).text();
}

async function withServer(
  options: Parameters<typeof launchServer>[0],
  use: (server: ServerProcess) => Promise<void>,
): Promise<void> {
  const server = await ServerProcess.start(options);
  try {
    await use(server);
  } finally {
    await server.kill();
  }
}

Deno.test({
  name: "the previous release returns to a pinned directory, and leaves a raised one untouched",
  ignore: release === undefined,
  fn: () =>
    withFolder(async (folder) => {
      const current = { dataDirectory: `${folder}/data`, denoFlags: ["-A"] };
      const previous = { ...current, sourceDirectory: release && sourceOf(release) };
      const pinned = { ...current, arguments: ["--peer-protocol", `${protocolVersionMin}`] };
      for (const options of [previous, pinned, previous]) {
        await withServer(options, async (server) => equal(await addOnce(server), "1"));
      }

      await withServer(current, () =>
        untilHolds(async () => {
          const { format } = JSON.parse(await Deno.readTextFile(`${current.dataDirectory}/NODE`));
          equal(format, `peer protocol ${protocolVersionMax}`);
        }));
      const before = filesOf(new DenoDisk(), current.dataDirectory);
      await using refused = launchServer(previous);
      equal(await refused.ready, undefined);
      notEqual(await refused.ended, 0);
      match(refused.lines.join("\n"), new RegExp(`peer protocol ${protocolVersionMax}`));
      deepEqual(filesOf(new DenoDisk(), current.dataDirectory), before);
      await withServer(pinned, async (server) => equal(await addOnce(server), "1"));
    }),
});
