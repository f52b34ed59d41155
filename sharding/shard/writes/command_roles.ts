/**
 * Chooses the role in a command's writer, which its computed values get unless their mutations name another.
 *
 * @module
 */
import type { Command } from "../api/database.ts";
import { isComputed } from "../commands/mutation.ts";
import { type ItemRole, type ItemRoles, roleIn } from "../model/item_role.ts";

/** Returns the first role among the values that get the command's writer. */
export function sharedRoleOf(command: Command, roles: ItemRoles): ItemRole | undefined {
  return sharingKeysOf(command).map((key) => roleIn(roles, key)).find(Boolean);
}

function sharingKeysOf(command: Command): string[] {
  if (command.kind !== "transaction") return "key" in command ? [command.key] : [];
  return command.mutations.filter(isComputed).map(({ key }) => key);
}
