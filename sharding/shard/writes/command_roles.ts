/**
 * Chooses the role in a command's writer, which its computed values get unless their mutations name another.
 *
 * @module
 */
import type { Command } from "../api/database.ts";
import { isComputed } from "../commands/mutation.ts";
import { type ItemRole, type ItemRoles, roleIn } from "../model/item_role.ts";

/** Returns the distinct roles of the values that get the command's writer. Several need the feature `itemRoles`. */
export function sharedRolesOf(command: Command, roles: ItemRoles): ItemRole[] {
  return [...new Set(sharingKeysOf(command).flatMap((key) => roleIn(roles, key) ?? []))];
}

/**
 * Gives all those values one role, for a cluster without that feature. They become receipts, as on release 0.5.0, so
 * that no take consumes a result. If one is a job, they become copies, which are delivered but never purged.
 */
export function withOneSharedRole(command: Command, roles: ItemRoles): ItemRoles {
  const role = sharedRolesOf(command, roles).includes("job") ? "copy" : "receipt";
  const result = { ...roles };
  for (const key of sharingKeysOf(command)) if (roleIn(roles, key)) result[key] = role;
  return result;
}

function sharingKeysOf(command: Command): string[] {
  if (command.kind !== "transaction") return "key" in command ? [command.key] : [];
  return command.mutations.filter(isComputed).map(({ key }) => key);
}
