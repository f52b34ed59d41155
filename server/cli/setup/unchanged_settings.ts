/**
 * Refuses options of `ankylo gen cluster` that contradict the nodes of earlier runs, whose settings it never replaces.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { isPath, type Setting } from "../../config/config.ts";
import { flagOf } from "../../config/field.ts";
import { readTextFile } from "../../config/text_file.ts";
import { usageError } from "../support/cli_error.ts";
import type { GivenSettings } from "./given_settings.ts";
import { environmentFile, type NodeSetup, parseNode, settingsFile } from "./node_settings.ts";

/**
 * Checks the options against an existing node. A local setting concerns it only if the command lists its host.
 *
 * @throws {CliError} `invalid_usage`.
 */
export function checkUnchanged(
  node: NodeSetup,
  given: GivenSettings,
  { isListed, zone }: { readonly isListed: boolean; readonly zone?: string },
): void {
  const settings = { ...given.settings, ...zone !== undefined && { zone } };
  const { config } = parseNode(node.directory, JSON.stringify({ ...node.settings, ...settings }));
  const changed = config.settings.find((wanted, index) =>
    wanted.field.name in settings && (isListed || wanted.field.scope !== "local") &&
    !isSame(wanted, node.config.settings[index], given)
  );
  if (changed !== undefined) {
    const { scope, isBackupPolicy } = changed.field;
    const remedy = scope !== "stored"
      ? "edit the settings of each node, here and on its machine"
      : `run \`ankylo ${isBackupPolicy ? "backup policy set" : "cluster-settings"}\``;
    const path = join(node.directory, settingsFile);
    throw usageError(`${flagOf(changed.field)} differs from ${path}: to change it, ${remedy}`);
  }
  if (!isListed || given.variables.length === 0) return;
  const path = join(node.directory, environmentFile);
  const lines = readTextFile(path).split(/\r?\n/);
  if (given.variables.every((line) => lines.includes(line))) return;
  throw usageError(`--env differs from ${path}: edit that file, here and on the node's machine`);
}

function isSame(wanted: Setting, present: Setting, { files }: GivenSettings): boolean {
  if (wanted.field.shape !== "FILE" || !isPath(wanted)) return wanted.value === present.value;
  const path = String(present.value);
  return isPath(present) && existsSync(path) &&
    Buffer.from(files[basename(String(wanted.value))]).equals(Deno.readFileSync(path));
}
