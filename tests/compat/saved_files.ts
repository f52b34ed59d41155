/**
 * Unpacks the saved files of a real server, and starts the current one on them.
 *
 * @module
 */
import { dirname } from "node:path";
import { gunzipSync } from "node:zlib";
import { createServer, readConfig, type Server } from "../../server/mod.ts";
import { silentLogger } from "../../storage/env/mod.ts";
import { smallNode } from "../server/cli/harness.ts";
import { ShiftedClock } from "../support/sharding/test_node.ts";
import { withFolder } from "../support/temporary_folder.ts";
import type { KeptRelease } from "./write_release.ts";

/** Saved files in a temporary folder. */
export interface Unpacked {
  readonly folder: string;
  readonly encryptionKeyFile: string | undefined;
  /** Starts where the writer's stopped, so that delays and TTLs have not run out. */
  readonly clock: ShiftedClock;
}

/** Runs a test on the files of a fixture. */
export function withUnpacked<Kept extends Pick<KeptRelease, "files" | "writtenAtMicros">>(
  fixture: URL,
  test: (unpacked: Kept & Unpacked) => Promise<void>,
): Promise<void> {
  const kept: Kept = JSON.parse(gunzipSync(Deno.readFileSync(fixture)).toString());
  return withFolder((folder) => {
    for (const [path, { base64, sizeBytes }] of Object.entries(kept.files)) {
      Deno.mkdirSync(dirname(`${folder}/${path}`), { recursive: true });
      Deno.writeFileSync(`${folder}/${path}`, Uint8Array.fromBase64(base64));
      Deno.truncateSync(`${folder}/${path}`, sizeBytes);
    }
    const clock = new ShiftedClock();
    clock.jumpMicros = kept.writtenAtMicros - clock.wallMicros();
    const encryptionKeyFile = "keys" in kept.files ? `${folder}/keys` : undefined;
    return test({ ...kept, folder, encryptionKeyFile, clock });
  });
}

/** Runs a check while a node serves a data directory. */
export async function withServer(
  dataDir: string,
  { encryptionKeyFile, clock, accessToken, archive }: Unpacked & {
    readonly accessToken?: string;
    readonly archive?: string;
  },
  check: (server: Server) => Promise<void>,
): Promise<void> {
  const listen = "127.0.0.1:0";
  const flags = {
    ...smallNode,
    dataDir,
    encryptionKeyFile,
    accessToken,
    archive,
    listen,
    etcdListen: listen,
  };
  const parts = { clock, logger: silentLogger };
  const server = createServer({ config: readConfig({ flags }), parts });
  await server.start();
  try {
    await check(server);
  } finally {
    await server.stop();
  }
}
