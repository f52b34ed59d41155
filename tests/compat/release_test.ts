/**
 * The features that a release has stored work after an upgrade, and after a restore.
 *
 * @module
 */
import { equal, match, ok, rejects } from "node:assert/strict";
import { restoreFolder } from "../../server/node/lifecycle.ts";
import { openStore } from "../../server/object_stores/open_store.ts";
import { findMoment } from "../../server/cli/backup/archive_moment.ts";
import { readKeyRing } from "../../server/config/key_file.ts";
import { DenoDisk, SeededRandom, silentLogger } from "../../storage/env/mod.ts";
import { untilHolds } from "../cluster/cluster_life.ts";
import { cli } from "../server/cli/harness.ts";
import { isLongRun, isSweep } from "../support/share.ts";
import { checkEtcdAndJobs, readEtcdAndJobs, readFormerPrimary } from "./etcd_and_jobs.ts";
import { callerOf, checkFeatures } from "./features.ts";
import { checkProtocol17, checkRetry, tokenIdOf } from "./protocol_17.ts";
import { checkBackupPolicy, checkProtocol18 } from "./protocol_18.ts";
import { checkProtocol19 } from "./protocol_19.ts";
import { type Unpacked, withServer, withUnpacked } from "./saved_files.ts";
import type { KeptRelease } from "./write_release.ts";

type Release = KeptRelease & Unpacked;

const releases = new URL("releases/", import.meta.url);

function withRelease(name: string, test: (release: Release) => Promise<void>): Promise<void> {
  return withUnpacked<KeptRelease>(new URL(name, releases), test);
}

function checkDirectory(dataDir: string, release: Release): Promise<void> {
  return withServer(dataDir, release, async (server) => {
    const isRestored = dataDir.endsWith("/restored");
    for (const set of release.etcdAndJobs ?? []) await checkEtcdAndJobs(server, set);
    for (const set of release.protocol17 ?? []) {
      await checkProtocol17(server, set);
      await checkRetry(server, set, { isRestored });
    }
    for (const set of release.protocol18 ?? []) await checkProtocol18(server.url, set);
    for (const set of release.protocol19 ?? []) {
      await checkProtocol19(server.url, set, { isRestored });
    }
    await checkFeatures(server.url, release, (ms) => release.clock.pass(ms * 1_000));
  });
}

async function checkUnnamedToken(release: Release): Promise<void> {
  if (release.unnamedToken === undefined) return;
  const { secret, id } = release.unnamedToken;
  await withServer(
    `${release.folder}/data`,
    { ...release, accessToken: secret },
    async ({ url }) => equal(await tokenIdOf(url, secret), id),
  );
}

async function checkInheritedPolicy(dataDir: string, release: Release): Promise<void> {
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
  /^(1197e045_(encrypted_1|plain_[14])|9159f226_switchover|(d7ca4cf5|cbd86c57|5a15e0e4)_plain)/;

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
