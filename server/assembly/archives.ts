/**
 * Opens the object stores of the archives that the settings name.
 *
 * @module
 */
import { ignoring, noKeyId, ServingClock } from "../../storage/env/mod.ts";
import { openStore, type StoreAccess } from "../archive/open_store.ts";
import { type ArchiveSetup, checkTargets } from "../config/archive_settings.ts";
import { ConfigError, type ServerConfig } from "../config/config.ts";
import { permissionAdvice } from "../config/permission_advice.ts";
import type { ArchiveTarget, FollowedArchive } from "../node/mod.ts";
import type { AssembleOptions } from "./options.ts";

/** An archive's settings with its open store. */
export type ConfiguredArchive = ArchiveTarget & ArchiveSetup;

/** Opens every `--archive`. @throws {ArchiveError} @throws {ConfigError} */
export function openArchives(
  options: AssembleOptions,
): readonly ConfiguredArchive[] {
  const { config } = options;
  const archives = options.archives.map((archive) => openArchive(archive, config));
  checkTargets(archives);
  return archives;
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
  const path = target.startsWith("file://") ? target.slice("file://".length) : undefined;
  for (const name of path === undefined ? [] : ["read", "write"] as const) {
    if (Deno.permissions.querySync({ name, path }).state === "granted") continue;
    const advice = permissionAdvice(`--allow-${name}=${path}`);
    const message =
      `Cannot use archive=${target}: the process lacks ${name} permission for it; ${advice}`;
    throw new ConfigError("invalid_config", message);
  }
  if (path !== undefined) makeConfinedFolder(path);
  return { ...setup, store, target, url };
}

/** Creates an archive's directory if the store cannot, because it lacks the permission to sync the parent. */
function makeConfinedFolder(path: string): void {
  if (Deno.permissions.querySync({ name: "read", path: `${path}/..` }).state === "granted") return;
  // An unavailable archive must not stop the node. Its store reports the error later.
  ignoring(Error, () => Deno.mkdirSync(path, { recursive: true, mode: 0o700 }));
}
