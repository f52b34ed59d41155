import { deepEqual, equal, rejects } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { ConsensusError, type PeerChannel } from "../../../consensus/mod.ts";
import { createServer, readConfig } from "../../../server/mod.ts";
import { makeFolders } from "../../../sharding/cluster/directory/data_folder.ts";
import {
  loneIdentity,
  writeIdentity,
  writeText,
} from "../../../sharding/cluster/directory/identity.ts";
import { readMetaFile } from "../../../sharding/cluster/directory/meta_machine.ts";
import { emptyMetaState } from "../../../sharding/cluster/state/meta_state.ts";
import { plainLayout } from "../../../sharding/cluster/state/shard_layout.ts";
import {
  checkRollingUpgrade,
  excludeOlderReleases,
  isFinalizedDirectory,
} from "../../../sharding/legacy/older_directory.ts";
import { silentLogger, SystemClock } from "../../../storage/env/mod.ts";
import { smallNode } from "../../server/cli/harness.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { withFolder } from "../../support/temporary_folder.ts";

const metaDirectory = "/data/groups/0000000000000001";

/** Returns a directory whose `STATE` has a format, or is missing. */
async function directoryOf(format?: number | string, finalizedProtocol?: number) {
  const disk = new MemoryDisk();
  const identity = loneIdentity("a", { clusterId: "c", nonce: "n", layout: plainLayout });
  await makeFolders(disk, "/data", []);
  await writeIdentity(disk, "/data", identity);
  const state = {
    ...emptyMetaState,
    clusterId: "c",
    ...finalizedProtocol && { finalizedProtocol },
  };
  const checksum = crc32(`7 2 ${JSON.stringify(state)}`);
  const text = JSON.stringify({ format, index: 7, term: 2, checksum, state });
  if (format !== undefined) {
    await writeText(disk, { directory: metaDirectory, name: "STATE", text });
  }
  const folder = { disk, dataDirectory: "/data", clock: new SystemClock(), logger: silentLogger };
  return { folder, identity, state };
}

function refusing(reason: string): { channel: PeerChannel; addresses: string[] } {
  const error = new ConsensusError("refused", `Cannot connect to b: the peer refused: ${reason}`);
  const channel = { ask: () => Promise.reject(error) } as unknown as PeerChannel;
  return { channel, addresses: ["b"] };
}

Deno.test("checkRollingUpgrade() recognizes every older release, and no other refusal", async () => {
  const { folder, identity } = await directoryOf(1);
  const older = [
    "versions 19 to 20 are not spoken here",
    "node 0 speaks versions 19 to 20 of the peers' protocol, and this node 3 to 13",
    "node 0 supports peer protocol versions 19 to 20, but this node supports 3 to 18",
  ];
  for (const reason of older) {
    await rejects(checkRollingUpgrade({ ...folder, ...refusing(reason) }), {
      code: "refused",
      message: /no rolling upgrade from the release that runs at b.*ankylo upgrade finalize/,
    });
  }
  await checkRollingUpgrade({ ...folder, ...refusing("it belongs to another cluster") });
  // Once converted, the node must start, and the older member is the one to be upgraded.
  await excludeOlderReleases(folder, identity);
  await checkRollingUpgrade({ ...folder, ...refusing(older[2]) });
});

Deno.test("excludeOlderReleases() changes only the format of STATE", async () => {
  for (const [format, finalized] of [[1], [2], ["peer protocol 18", 18], []] as const) {
    const { folder, identity, state } = await directoryOf(format, finalized);
    await excludeOlderReleases(folder, identity);
    deepEqual(
      readMetaFile(folder.disk, metaDirectory),
      format ? { index: 7, term: 2, state } : { index: 0, term: 0, state: emptyMetaState },
    );
    equal(isFinalizedDirectory(folder), false);
  }
  equal(isFinalizedDirectory((await directoryOf("peer protocol 19", 19)).folder), true);
});

Deno.test("a pin below 19 is refused, unless the directory is finalized", () =>
  withFolder(async (folder) => {
    const dataDir = `${folder}/data`;
    const run = async (peerProtocol: string): Promise<void> => {
      const flags = { listen: "127.0.0.1:0", ...smallNode, dataDir, peerProtocol };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      try {
        await server.start();
      } finally {
        await server.stop();
      }
    };
    await rejects(run("18"), { code: "invalid_config", message: /ankylo upgrade finalize/ });
    await rejects(Deno.stat(`${dataDir}/NODE`), Deno.errors.NotFound);
    await run("20");
    await run("18");
  }));
