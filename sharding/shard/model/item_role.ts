/**
 * What a value under the name of a queue item is. `server/queues/item_roles.ts` decides it for each written key.
 *
 * The role is stored as leading spaces in the value's writer, which replicas, archives and links copy without
 * interpreting it. No node name starts with a space. Release 0.5.0 reads a copy as a receipt, and earlier releases
 * read both as jobs.
 *
 * @module
 */

/** The index is the number of spaces, and the code in the log. On disk: never reorder. */
export const itemRoles = ["job", "receipt", "copy"] as const;

/** A take delivers a `job` and a `copy`. Only a `job` is purged, or makes its prefix a queue. */
export type ItemRole = typeof itemRoles[number];

/** By key. */
export type ItemRoles = Readonly<Partial<Record<string, ItemRole>>>;

/** A role as the entries of a scan carry it between peers. */
export interface RoleFlags {
  /** Set for a receipt and a copy, from peer protocol 18 on. */
  readonly isPlain?: true;
  /** Set for a copy, from peer protocol 19 on. */
  readonly isCopy?: true;
}

/** Returns the role of a key, which may be the name of any property of `Object`. */
export function roleIn(roles: ItemRoles, key: string): ItemRole | undefined {
  return Object.hasOwn(roles, key) ? roles[key] : undefined;
}

/** Returns a writer with another role. That of a job has only the names. */
export function writerWithRole(writer: string, role: ItemRole): string {
  return writer.replace(/^ */, " ".repeat(itemRoles.indexOf(role)));
}

/** Returns the role in a writer; undefined for a job. */
export function roleFlagsOf(writer: string): RoleFlags | undefined {
  if (!writer.startsWith(" ")) return undefined;
  return writer.startsWith("  ") ? { isPlain: true, isCopy: true } : { isPlain: true };
}
