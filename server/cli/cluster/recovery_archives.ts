/**
 * Opens the archives of a data directory for `recover-quorum`, to find the clusters that it will not fence.
 *
 * @module
 */
import { planRecovery, type RecoverRequest, type RecoveryPlan } from "../../node/lifecycle.ts";
import { ArchiveError, type ObjectStore } from "../../node/mod.ts";
import { ignoring, noKeyId, SystemClock } from "../../../storage/env/mod.ts";
import { openStore, type StoreAccess } from "../../object_stores/open_store.ts";
import { archiveUrls, splitUrls, withoutPolicy } from "../../config/archive_url.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { usageError } from "../support/cli_error.ts";
import { keyFileOf, type KeyOptions } from "../support/local_disk.ts";
import { shellWord } from "../support/output.ts";

/** The options with which the node reaches its archives. */
export interface RecoveryArchiveOptions extends KeyOptions {
  readonly archive?: readonly string[];
  readonly keyFile?: string;
}

/** Returns a plan for each archive. @throws {CliError} */
export async function planArchives(
  io: CliIo,
  options: RecoveryArchiveOptions,
  { archives, ownIds }: Parameters<NonNullable<RecoverRequest["beforeChange"]>>[0],
): Promise<RecoveryPlan[]> {
  const list = options.archive?.join(",") ?? io.environment("ANKYLO_ARCHIVE");
  const urls = list ? splitUrls(archiveUrls(list, (path) => givenPath(io, path))) : [];
  const targets = archives.map(({ target }) => target);
  // The environment may already have the archive of the recovered cluster.
  const unknown = options.archive && urls.map(targetOf).find((one) => !targets.includes(one));
  if (unknown !== undefined) {
    const known = targets.join(", ") || "none";
    throw usageError(`${unknown} is not an archive of this node, which has: ${known}`);
  }
  const keyFile = options.keyFile ?? io.environment("ANKYLO_ARCHIVE_KEY_FILE");
  const access: StoreAccess = {
    environment: (name) => io.environment(name),
    directory: givenPath(io, "."),
    keyFile: keyFile === undefined || keyFile === noKeyId ? keyFile : givenPath(io, keyFile),
    encryptionKeyFile: keyFileOf(io, options),
  };
  return await Promise.all(archives.map((archive) => {
    const given = urls.find((url) => targetOf(url) === archive.target);
    const url = withoutPolicy(given ?? archive.target.replaceAll(/[%?#]/g, encodeURIComponent));
    const open = (): ObjectStore => {
      // The directory does not record the endpoint of a bucket, and the default may be another service.
      if (given === undefined && url.startsWith("s3:")) {
        throw new ArchiveError("store_unavailable", "give its complete URL with --archive");
      }
      return openStore(url, access).store;
    };
    const place = `--from ${shellWord(url)}`;
    return planRecovery(open, { archive, ownIds, clock: new SystemClock(), place });
  }));
}

function targetOf(url: string): string {
  const place = url.split("?")[0].replace(/\/+$/, "");
  return ignoring(URIError, () => decodeURIComponent(place)) ?? place;
}
