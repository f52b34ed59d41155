/**
 * Writes the data directory and the archive of a real server with the features of `features.ts`, `etcd_and_jobs.ts`,
 * `protocol_17.ts`, `protocol_18.ts` and `protocol_19.ts`, packed in one file:
 *
 * ```
 * deno run -A --no-check tests/compat/write_release.ts NAME SHARDS [encrypted] [switchover] [bulk]
 * ```
 *
 * The set `tables/` is in sstables and in the full backup. The set `log/` is only in the Raft log and in the archived
 * log, because the directory is copied while the node still runs.
 *
 * With `switchover`, the node begins as a standby, and inherits the set `former/`. The former primary's directory and
 * archive are saved too. With `bulk`, the log has a bulk deletion, which makes the file much larger.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import type { Server } from "../../server/mod.ts";
import { DenoDisk } from "../../storage/env/mod.ts";
import { untilHolds } from "../cluster/cluster_life.ts";
import { type RunVerb, withNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { type EtcdAndJobs, writeEtcdAndJobs } from "./etcd_and_jobs.ts";
import { type FeatureIds, writeFeatures, type WrittenFeatures } from "./features.ts";
import {
  type Protocol17Set,
  tokenIdOf,
  writeBulkDeletion,
  writeProtocol17,
} from "./protocol_17.ts";
import { type Protocol18Set, writeClusterRecords, writeProtocol18 } from "./protocol_18.ts";
import { type Protocol19Set, writeProtocol19 } from "./protocol_19.ts";
import { filesOf } from "./write_folder.ts";

/** The files of a release, and what is in them. */
export interface KeptRelease extends WrittenFeatures {
  /** By relative path: `data/…`, `archive/…` and, if they are encrypted, `keys`. */
  readonly files: Readonly<Record<string, KeptFile>>;
  /** Since 0.3.0. */
  readonly etcdAndJobs?: readonly EtcdAndJobs[];
  /** Since 0.4.0. */
  readonly protocol17?: readonly Protocol17Set[];
  /** Since 0.5.0. */
  readonly protocol18?: readonly Protocol18Set[];
  /** Since 0.6.0. */
  readonly protocol19?: readonly Protocol19Set[];
  /** An unnamed root token with which the node first started, and its ID. Since 0.4.0. */
  readonly unnamedToken?: { readonly secret: string; readonly id: string };
  /** After a switchover, `files` also has `former/data/…` and `former/archive/…`, which contain this set. */
  readonly former?: { readonly set: EtcdAndJobs; readonly successorUrl: string };
}

/** A file without the zeros at its end, which fill most of a log segment. */
export interface KeptFile {
  readonly base64: string;
  readonly sizeBytes: number;
}

interface ReleaseOptions {
  readonly shards: number;
  readonly isEncrypted: boolean;
  readonly hasSwitchover: boolean;
  readonly hasBulkDeletion: boolean;
}

async function writeRelease(
  folder: string,
  { shards, isEncrypted, hasSwitchover, hasBulkDeletion }: ReleaseOptions,
): Promise<KeptRelease> {
  const encryptionKeyFile = isEncrypted ? `${folder}/keys` : undefined;
  if (encryptionKeyFile) Deno.writeTextFileSync(encryptionKeyFile, `k1:${"1a".repeat(32)}\n`);
  const sets: Record<string, FeatureIds> = {};
  let files: Record<string, string> = {};
  const tables = () =>
    Object.keys(files).filter((path) =>
      path.startsWith(`${folder}/data/groups/`) && path.endsWith(".sst")
    );
  const etcdAndJobs: EtcdAndJobs[] = [];
  const protocol17: Protocol17Set[] = [];
  const protocol18: Protocol18Set[] = [];
  const protocol19: Protocol19Set[] = [];
  let unnamedToken: KeptRelease["unnamedToken"];
  let former: KeptRelease["former"];
  const flagsOf = (root: string) => ({
    dataDir: `${root}/data`,
    archive: `file://${root}/archive`,
    etcdListen: "127.0.0.1:0",
    shards,
    autovacuum: false,
    encryptionKeyFile,
  });
  const write = async (run: RunVerb, server: Server): Promise<void> => {
    const { url } = server;
    const command = commandOf(run);
    const leases: string[] = [];
    const keepAlive = (lease: string) => void leases.push(lease);
    // A renewal that fails ends the script.
    const renew = () => Promise.all(leases.map((lease) => command("lease", "renew", lease)));
    const timer = setInterval(renew, 400);
    await untilHolds(() => command("restore-point", "create", "empty"));
    await untilHolds(() => writeClusterRecords(url));
    sets["tables/"] = await writeFeatures(url, "tables/", keepAlive);
    etcdAndJobs.push(await writeEtcdAndJobs(server, "tables/"));
    protocol17.push(await writeProtocol17(server, "tables/"));
    protocol18.push(await writeProtocol18(url, "tables/"));
    protocol19.push(await writeProtocol19(url, "tables/"));
    await command("vacuum");
    await untilHolds(() => command("backup", "full"));
    files = filesOf(new DenoDisk(), folder);
    const flushed = tables();
    equal(flushed.length >= shards, true, Object.keys(files).join("\n"));
    sets["log/"] = await writeFeatures(url, "log/", keepAlive);
    etcdAndJobs.push(await writeEtcdAndJobs(server, "log/"));
    protocol17.push(await writeProtocol17(server, "log/"));
    protocol18.push(await writeProtocol18(url, "log/"));
    protocol19.push(await writeProtocol19(url, "log/"));
    if (hasBulkDeletion) await writeBulkDeletion(server, "log/");
    await command("restore-point", "create", "end");
    files = filesOf(new DenoDisk(), folder);
    clearInterval(timer);
    await renew();
    deepEqual(tables().filter((path) => !flushed.includes(path)), [], "the second set was flushed");
  };
  if (hasSwitchover) {
    const primaryFlags = flagsOf(`${folder}/former`);
    await withNode(async (runOnPrimary, primary) => {
      const command = commandOf(runOnPrimary);
      await untilHolds(() => command("backup", "full"));
      await withNode(async (run, standby) => {
        former = { set: await writeEtcdAndJobs(primary, "former/"), successorUrl: standby.url };
        etcdAndJobs.push(former.set);
        protocol17.push(await writeProtocol17(primary, "former/"));
        await untilHolds(() => command("switchover", "--to", standby.url, "--dry-run"));
        await command("switchover", "--to", standby.url, "--yes");
        await write(run, standby);
      }, { ...flagsOf(folder), follow: primaryFlags.archive });
    }, primaryFlags);
  } else {
    const secret = "an-unnamed-root-token";
    await withNode(async (_, { url }) => {
      unnamedToken = { secret, id: await tokenIdOf(url, secret) };
    }, { ...flagsOf(folder), archive: undefined, accessToken: secret });
    await withNode(write, flagsOf(folder));
  }
  return {
    files: keptFiles(folder, files),
    sets,
    etcdAndJobs,
    protocol17,
    protocol18,
    protocol19,
    unnamedToken,
    former,
    writtenAtMicros: Date.now() * 1_000,
  };
}

/** Converts the result of `filesOf` for a folder to the form in which it is saved. */
export function keptFiles(folder: string, files: Record<string, string>): KeptRelease["files"] {
  const kept = Object.entries(files).filter(([path]) => !/\/(RESERVE|audit\/.*)$/.test(path))
    .map(([path, text]) => [path.slice(folder.length + 1), trimmed(Uint8Array.fromBase64(text))]);
  return Object.fromEntries(kept);
}

function commandOf(run: RunVerb): (...args: string[]) => Promise<void> {
  return async (...args) => {
    const { exitCode, stderr } = await run(args);
    equal(exitCode, 0, stderr);
  };
}

function trimmed(bytes: Uint8Array): KeptFile {
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  return { base64: bytes.subarray(0, end).toBase64(), sizeBytes: bytes.length };
}

if (import.meta.main) {
  const [name, shards, ...words] = Deno.args;
  await withFolder(async (folder) => {
    const options = {
      shards: Number(shards),
      isEncrypted: words.includes("encrypted"),
      hasSwitchover: words.includes("switchover"),
      hasBulkDeletion: words.includes("bulk"),
    };
    const packed = gzipSync(JSON.stringify(await writeRelease(folder, options)));
    await Deno.writeFile(new URL(`releases/${name}.json.gz`, import.meta.url), packed);
  });
}
