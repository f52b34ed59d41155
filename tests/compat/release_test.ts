/**
 * The features that a release has stored work after an upgrade, and after a restore.
 *
 * @module
 */
import { equal, match, ok, rejects } from "node:assert/strict";
import { dirname } from "node:path";
import { gunzipSync } from "node:zlib";
import { createServer, readConfig, type Server } from "../../server/mod.ts";
import { restoreFolder } from "../../server/node/lifecycle.ts";
import { openStore } from "../../server/archive/open_store.ts";
import { findMoment } from "../../server/cli/backup/archive_moment.ts";
import { readKeyRing } from "../../server/config/key_file.ts";
import { DenoDisk, SeededRandom, silentLogger } from "../../storage/env/mod.ts";
import { untilHolds } from "../cluster/cluster_life.ts";
import { cli, smallNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { ShiftedClock } from "../support/sharding/test_node.ts";
import { checkEtcdAndJobs, readEtcdAndJobs, readFormerPrimary } from "./etcd_and_jobs.ts";
import { callerOf, checkFeatures } from "./features.ts";
import { checkProtocol17, checkRetry, tokenIdOf } from "./protocol_17.ts";
import { checkBackupPolicy, checkProtocol18 } from "./protocol_18.ts";
import type { KeptRelease } from "./write_release.ts";

/** A release's files in a temporary folder. */
interface Unpacked extends KeptRelease {
  readonly folder: string;
  readonly encryptionKeyFile: string | undefined;
  /** Starts where the writer's stopped, so that delays and TTLs have not run out. */
  readonly clock: ShiftedClock;
}

const releases = new URL("releases/", import.meta.url);

function withRelease(name: string, test: (release: Unpacked) => Promise<void>): Promise<void> {
  const kept: KeptRelease = JSON.parse(
    gunzipSync(Deno.readFileSync(new URL(name, releases))).toString(),
  );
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

async function withServer(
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

function checkDirectory(dataDir: string, release: Unpacked): Promise<void> {
  return withServer(dataDir, release, async (server) => {
    for (const set of release.etcdAndJobs ?? []) await checkEtcdAndJobs(server, set);
    for (const set of release.protocol17 ?? []) {
      await checkProtocol17(server, set);
      await checkRetry(server, set, { isRestored: dataDir.endsWith("/restored") });
    }
    for (const set of release.protocol18 ?? []) await checkProtocol18(server.url, set);
    await checkFeatures(server.url, release, (ms) => release.clock.pass(ms * 1_000));
  });
}

async function checkUnnamedToken(release: Unpacked): Promise<void> {
  if (release.unnamedToken === undefined) return;
  const { secret, id } = release.unnamedToken;
  await withServer(
    `${release.folder}/data`,
    { ...release, accessToken: secret },
    async ({ url }) => equal(await tokenIdOf(url, secret), id),
  );
}

async function checkInheritedPolicy(dataDir: string, release: Unpacked): Promise<void> {
  if (release.protocol18 === undefined) return;
  await withServer(
    dataDir,
    { ...release, archive: `file://${release.folder}/archive` },
    ({ url }) => untilHolds(() => checkBackupPolicy(url)),
  );
}

/** Verifies and restores an archive. @returns The new data directory. */
async function restore(
  { folder, encryptionKeyFile, clock }: Unpacked,
  { path, to }: { readonly path: string; readonly to: string },
): Promise<string> {
  const url = `file://${folder}/${path}`;
  const keys = encryptionKeyFile ? ["--encryption-key-file", encryptionKeyFile] : [];
  const { exitCode, stderr } = await cli(["backup", "verify", "--from", url, ...keys]);
  equal(exitCode, 0, stderr);
  // The command would start the new cluster at today's time.
  const archive = openStore(url, { environment: () => undefined, encryptionKeyFile });
  const { past, version } = await findMoment(archive, to);
  const dataDirectory = `${folder}/restored`;
  await restoreFolder({
    store: archive.store,
    folder: past.folder,
    to: version,
    disk: new DenoDisk(undefined, readKeyRing(encryptionKeyFile)),
    clock,
    random: new SeededRandom(1),
    logger: silentLogger,
    dataDirectory,
    nodeName: "node1",
  });
  return dataDirectory;
}

/** The gate opens one directory and archive of each release, and the sweep all of them. */
const sweepOnly =
  /^(1197e045_(encrypted_1|plain_[14])|9159f226_switchover|(d7ca4cf5|cbd86c57)_plain)/;

for (const { name } of Deno.readDirSync(releases)) {
  const ignore = !(sweepOnly.test(name) ? isSweep : isLongRun);
  // Guarantee: DUR-7
  Deno.test(
    `every feature works in the data directory of ${name}`,
    { ignore },
    () =>
      withRelease(name, async (release) => {
        await checkDirectory(`${release.folder}/data`, release);
        await checkUnnamedToken(release);
      }),
  );

  Deno.test(
    `every feature works after a restore of the archive of ${name}`,
    { ignore },
    () =>
      withRelease(name, async (release) => {
        const dataDir = await restore(release, { path: "archive", to: "end" });
        await checkDirectory(dataDir, release);
        await checkInheritedPolicy(dataDir, release);
      }),
  );

  if (!name.includes("switchover")) continue;

  Deno.test(
    `the former primary of ${name} stays read-only, and names its successor`,
    { ignore },
    () =>
      withRelease(
        name,
        (release) =>
          withServer(`${release.folder}/former/data`, release, async (server) => {
            ok(release.former);
            const { code, detail } = await callerOf(server.url, "")("PUT kv/a", 1);
            equal(code, "read_only");
            ok(String(detail).includes(release.former.successorUrl), String(detail));
            const { stdout } = await cli(["status", "--url", server.url, "-o", "json"]);
            await readFormerPrimary(server, release.former.set);
            // Since 0.4.0, it has become a standby of its successor.
            if (release.protocol17) {
              ok(JSON.parse(stdout).standby);
              const promotion = await cli([
                "promote-standby",
                "--force",
                "--rehearsal",
                "--serve-etcd",
                "--url",
                server.url,
              ]);
              equal(promotion.exitCode, 0, promotion.stderr);
              return await checkProtocol17(server, release.protocol17[0]);
            }
            match(stdout, /"switched_over"/);
            const abort = await cli([
              "switchover",
              "--abort",
              "--force",
              "--yes",
              "--url",
              server.url,
            ]);
            equal(abort.exitCode, 0, abort.stderr);
            await readEtcdAndJobs(server, release.former.set);
          }),
      ),
  );

  Deno.test(
    `the former primary's archive of ${name} restores to a writable cluster`,
    { ignore },
    () =>
      withRelease(name, async (release) => {
        const { former } = release;
        ok(former);
        const path = "former/archive";
        const names = Array.from(Deno.readDirSync(`${release.folder}/${path}`), (one) => one.name);
        // Since 0.4.0, a promotion record shows that the successor's writes are elsewhere.
        if (names.includes("promoted")) {
          await rejects(restore(release, { path, to: "latest" }), {
            code: "not_covered",
            message: /promoted standby/,
          });
        }
        const timeline = names.find((one) => /^\d{8}T/.test(one));
        const dataDir = await restore(release, { path: `${path}/${timeline}`, to: "latest" });
        await withServer(dataDir, release, (server) => checkEtcdAndJobs(server, former.set));
      }),
  );
}
