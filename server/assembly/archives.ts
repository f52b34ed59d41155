/**
 * Opens the object stores of the archives that the settings name.
 *
 * @module
 */
import { dirname } from "node:path";
import {
  DenoDisk,
  errorText,
  ignoring,
  inheritOwner,
  noKeyId,
  ServingClock,
} from "../../storage/env/mod.ts";
import { pathOfTarget } from "../config/file_urls.ts";
import { openStore, type StoreAccess } from "../object_stores/open_store.ts";
import { type ArchiveSetup, checkTargets } from "../config/archive_settings.ts";
import { ConfigError, type ServerConfig } from "../config/config.ts";
import { permissionAdvice } from "../config/permission_advice.ts";
import type { ArchiveTarget, FollowedArchive } from "../node/mod.ts";
import type { AssembleOptions } from "./options.ts";

/** An archive's settings with its open store. */
export type ConfiguredArchive = ArchiveTarget & ArchiveSetup & { requireRoot?(): Promise<void> };

/** Opens every `--archive`. @throws {ArchiveError} @throws {ConfigError} */
export function openArchives(
  options: AssembleOptions,
): readonly ConfiguredArchive[] {
  const { config } = options;
  const archives = options.archives.map((archive) => openArchive(archive, config));
  checkTargets(archives);
  return archives;
}

/** Creates the directories of archives whose stores cannot, because they lack the permission to sync the parent. */
export function makeConfinedFolders(archives: readonly ConfiguredArchive[]): void {
  for (const path of archives.flatMap(({ target }) => pathOfTarget(target) ?? [])) {
    if (maySyncParent(path)) continue;
    // An unavailable archive must not stop the node. Its store reports the error later.
    ignoring(Error, () => Deno.mkdirSync(path, { recursive: true, mode: 0o700 }));
  }
}

/** Returns the archive of `--follow`, if any. */
export function followedArchive(config: ServerConfig): FollowedArchive | undefined {
  const url = config.text("follow");
  return url === undefined ? undefined : { url, delayMs: config.number("delay") };
}

/** Returns whether this node encrypts what it uploads. */
export function encryptsArchives(config: ServerConfig): boolean {
  const keyFile = config.text("archiveKeyFile") ?? config.text("encryptionKeyFile");
  return keyFile !== undefined && keyFile !== noKeyId;
}

/** Returns the means to open an archive: credentials come from the environment. */
export function storeAccess(config: ServerConfig): StoreAccess {
  return {
    environment: (name) => Deno.env.get(name),
    clock: new ServingClock(),
    directory: config.workingDirectory,
    keyFile: config.text("archiveKeyFile"),
    encryptionKeyFile: config.text("encryptionKeyFile"),
  };
}

/** Opens the store of an archive. @throws {ArchiveError} @throws {ConfigError} without the permission to use it. */
function openArchive(setup: ArchiveSetup, config: ServerConfig): ConfiguredArchive {
  const { store, target, url } = openStore(setup.url, storeAccess(config));
  const path = pathOfTarget(target);
  for (const name of path === undefined ? [] : ["read", "write"] as const) {
    if (Deno.permissions.querySync({ name, path }).state === "granted") continue;
    const advice = permissionAdvice(`--allow-${name}=${path}`);
    const message =
      `Cannot use archive=${target}: the process lacks ${name} permission for it; ${advice}`;
    throw new ConfigError("invalid_config", message);
  }
  const requireRoot = path === undefined ? undefined : () => createRoot(path);
  return { ...setup, store, target, url, requireRoot };
}

/**
 * Creates an archive's directory, but none of its parents. If its volume is not mounted, the parent is missing or
 * belongs to another user, so this fails.
 */
async function createRoot(path: string): Promise<void> {
  const disk = new DenoDisk();
  if (disk.exists(path)) return;
  try {
    Deno.mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another node may have been faster.
    if (disk.exists(path)) return;
    throw new Error(`its directory is missing: is the volume mounted? ${errorText(error)}`);
  }
  inheritOwner(path);
  if (maySyncParent(path)) await disk.syncDirectory(dirname(path));
}

function maySyncParent(path: string): boolean {
  return Deno.permissions.querySync({ name: "read", path: `${path}/..` }).state === "granted";
}
