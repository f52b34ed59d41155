/**
 * How responses state that a cluster is not the primary.
 *
 * @module
 */
import { type RequestKind, roleRefusal, type ServingRole } from "../node/mod.ts";

/** The roles that responses state. In the others, no cluster has taken this one's place. */
export const secondaryRoles = ["standby", "former-primary", "rehearsal"] as const;

/** The role of a cluster whose data may differ from the primary's. */
export type SecondaryRole = Extract<ServingRole, { name: typeof secondaryRoles[number] }>;

/** Has the name of a {@linkcode SecondaryRole}. A primary omits it. */
export const roleHeader = "ankylo-role";

/** Tells whether responses state a role. The role table decides what that role serves. */
export function isSecondary(role: ServingRole): role is SecondaryRole {
  return role.name !== "primary" && secondaryRoles.some((name) => name === role.name);
}

/** @throws {ShardError} `standby` or `read_only` if the role in which a request began refuses its kind. */
export function checkRole({ role }: { readonly role: ServingRole }, kind: RequestKind): void {
  const refusal = roleRefusal(role, kind);
  if (refusal !== undefined) throw refusal;
}

/** Tells whether an error code directs a client to another cluster, instead of reporting a failure of this one. */
export function isRoleRefusal(code: unknown): boolean {
  return code === "standby" || code === "read_only" || code === "retry_scope_changed";
}
