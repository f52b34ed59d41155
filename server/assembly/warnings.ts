/**
 * Startup warnings about settings and data that are permitted, but probably unintended or unsafe.
 *
 * @module
 */
import type { Disk, Logger } from "../../storage/env/mod.ts";
import type { ServerConfig } from "../config/config.ts";
import { warnOfKeyFile } from "../config/key_file.ts";
import type { Node } from "../node/lifecycle.ts";
import { archiveKeyIdOf } from "../node/mod.ts";
import type { AssembleOptions } from "./options.ts";

/** Warns of settings that were adjusted. */
export function warnOfSettings({ settings }: ServerConfig, logger: Logger): void {
  for (const { field: { name: setting }, source, notice } of settings) {
    if (notice !== undefined) {
      logger.log("warn", "setting_adjusted", { setting, source, reason: notice });
    }
  }
}

/** Warns of the settings that are meant to last for one rolling restart. */
export function warnOfTransitions({ credentials, config }: AssembleOptions, logger: Logger): void {
  if (credentials.previousClusterSecret !== undefined) {
    const advice = "once all members run with the new secret, delete " +
      `${config.word("previousClusterSecretFile")} and restart them again`;
    logger.log("warn", "previous_cluster_secret_accepted", { advice });
  }
  if (config.text("peerTlsMode") === "optional") {
    const advice = "peers can connect in plaintext; once all members run in this mode, " +
      "restart them with --peer-tls-mode required, or without peer TLS";
    logger.log("warn", "peer_tls_optional", { advice });
  }
}

/** Logs how the open data directory is protected, and where it is not. */
export function logDataProtection(
  { config, parts }: AssembleOptions,
  node: Node,
  directory: DataDirectory,
): void {
  const keyFile = config.text("encryptionKeyFile");
  if (parts?.disk === undefined) warnIfReadableByOthers(directory);
  if (keyFile !== undefined) logEncryptionKeys(keyFile, node, directory);
}

interface DataDirectory {
  readonly disk: Disk;
  readonly dataDirectory: string;
  readonly logger: Logger;
}

/**
 * Warns if other users of the machine can read the data, as in a folder of an older version. The modes are left
 * alone: somebody may have chosen them, for a backup.
 */
function warnIfReadableByOthers({ dataDirectory, logger }: DataDirectory): void {
  // Windows has access control lists, and reports the same mode for every directory.
  if (Deno.build.os === "windows") return;
  const isOpen = (path: string) => ((Deno.statSync(path).mode ?? 0) & 0o077) !== 0;
  const folders = ["log", "groups"].map((name) => `${dataDirectory}/${name}`);
  if (!isOpen(dataDirectory) || !folders.some(isOpen)) return;
  logger.log("warn", "data_folder_readable", {
    dataDirectory,
    advice: `chmod -R go= ${dataDirectory}`,
  });
}

/** Logs the keys with their fingerprints, and warns of data that they do not protect. */
function logEncryptionKeys(path: string, node: Node, directory: DataDirectory): void {
  const { disk, dataDirectory, logger } = directory;
  const keys = disk.keys?.list().map(({ id, bytes }) => `${id} (${archiveKeyIdOf(bytes)})`);
  logger.log("info", "encryption_keys", { keys: keys?.join(", ") });
  warnOfKeyFile(path, directory);
  if (node.statistics().damage.keptCount === 0) return;
  const advice =
    `it still has its previous encryption key, or none: once \`ankylo check\` passes and ` +
    `no data is missing, remove ${dataDirectory}/*.damaged-*`;
  logger.log("warn", "damaged_data_not_reencrypted", { advice });
}
