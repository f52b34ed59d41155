/**
 * Writes the data directory and the archive of a real server with the features of `features.ts`, packed in one file:
 *
 * ```
 * deno run -A --no-check tests/compat/write_release.ts NAME SHARDS [encrypted]
 * ```
 *
 * The set `tables/` is in sstables and in the full backup. The set `log/` is only in the Raft log and in the archived
 * log, because the directory is copied while the node still runs.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { DenoDisk } from "../../storage/env/mod.ts";
import { untilHolds } from "../cluster/cluster_life.ts";
import { withNode } from "../server/cli/harness.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { type FeatureIds, writeFeatures, type WrittenFeatures } from "./features.ts";
import { filesOf } from "./write_folder.ts";

/** The files of a release, and what is in them. */
export interface KeptRelease extends WrittenFeatures {
  /** By relative path: `data/…`, `archive/…` and, if they are encrypted, `keys`. */
  readonly files: Readonly<Record<string, KeptFile>>;
}

/** A file without the zeros at its end, which fill most of a log segment. */
export interface KeptFile {
  readonly base64: string;
  readonly sizeBytes: number;
}

async function writeRelease(
  folder: string,
  { shards, isEncrypted }: { readonly shards: number; readonly isEncrypted: boolean },
): Promise<KeptRelease> {
  const encryptionKeyFile = isEncrypted ? `${folder}/keys` : undefined;
  if (encryptionKeyFile) Deno.writeTextFileSync(encryptionKeyFile, `k1:${"1a".repeat(32)}\n`);
  const sets: Record<string, FeatureIds> = {};
  let files: Record<string, string> = {};
  const tables = () => Object.keys(files).filter((path) => /\/groups\/.*\.sst$/.test(path));
  const places = { dataDir: `${folder}/data`, archive: `file://${folder}/archive` };
  await withNode(async (run, { url }) => {
    const command = async (...args: string[]) => {
      const { exitCode, stderr } = await run(args);
      equal(exitCode, 0, stderr);
    };
    const leases: string[] = [];
    const keepAlive = (lease: string) => void leases.push(lease);
    // A renewal that fails ends the script.
    const renew = () => Promise.all(leases.map((lease) => command("lease", "renew", lease)));
    const timer = setInterval(renew, 400);
    await untilHolds(() => command("restore-point", "create", "empty"));
    sets["tables/"] = await writeFeatures(url, "tables/", keepAlive);
    await command("vacuum");
    await untilHolds(() => command("backup", "full"));
    files = filesOf(new DenoDisk(), folder);
    const flushed = tables();
    equal(flushed.length >= shards, true, Object.keys(files).join("\n"));
    sets["log/"] = await writeFeatures(url, "log/", keepAlive);
    await command("restore-point", "create", "end");
    files = filesOf(new DenoDisk(), folder);
    clearInterval(timer);
    await renew();
    deepEqual(tables().filter((path) => !flushed.includes(path)), [], "the second set was flushed");
  }, { ...places, shards, autovacuum: false, encryptionKeyFile });
  const kept = Object.entries(files).filter(([path]) => !/\/(RESERVE|audit\/.*)$/.test(path))
    .map(([path, text]) => [path.slice(folder.length + 1), trimmed(Uint8Array.fromBase64(text))]);
  return { files: Object.fromEntries(kept), sets, writtenAtMicros: Date.now() * 1_000 };
}

function trimmed(bytes: Uint8Array): KeptFile {
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  return { base64: bytes.subarray(0, end).toBase64(), sizeBytes: bytes.length };
}

if (import.meta.main) {
  const [name, shards, encrypted] = Deno.args;
  await withFolder(async (folder) => {
    const options = { shards: Number(shards), isEncrypted: encrypted === "encrypted" };
    const packed = gzipSync(JSON.stringify(await writeRelease(folder, options)));
    await Deno.writeFile(new URL(`releases/${name}.json.gz`, import.meta.url), packed);
  });
}
