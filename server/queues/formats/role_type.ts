/**
 * Carries the role of a value (`queues/item_roles.ts`) through exports and live restores, as a parameter of the content
 * type, which every file format has. The parameter is removed again before the value is written.
 *
 * @module
 */
import type { ItemRole, StoredEntry } from "../../node/mod.ts";
import { itemRoleOf } from "./queue_item.ts";

/** In exported files: never change. */
const parameters = { receipt: ";ankylo-plain", copy: ";ankylo-copy" };

/** Returns an entry with a parameter if it is a receipt or a copy. */
export function withRoleType(entry: StoredEntry): StoredEntry {
  const role = itemRoleOf(entry) ?? "job";
  return role === "job" ? entry : { ...entry, contentType: entry.contentType + parameters[role] };
}

/** Returns the role that a value or an operation is to have under the name of an item. */
export function roleInType(value: object): ItemRole {
  const type = "contentType" in value ? String(value.contentType) : "";
  if (type.endsWith(parameters.receipt)) return "receipt";
  return type.endsWith(parameters.copy) ? "copy" : "job";
}

/** Tells whether a value or an operation has a parameter. */
export function hasRoleType(value: object): boolean {
  return roleInType(value) !== "job";
}

/** Returns a value or an operation as it is to be written. */
export function withoutRoleType<Value extends object>(value: Value): Value {
  const role = roleInType(value);
  if (!("contentType" in value) || role === "job") return value;
  return { ...value, contentType: String(value.contentType).slice(0, -parameters[role].length) };
}
