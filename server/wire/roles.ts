/**
 * How responses state that a cluster is not the primary.
 *
 * @module
 */
import type { ServingRole } from "../node/mod.ts";
import { RequestError } from "./errors.ts";

/** The role of a cluster whose data may be stale. */
export type SecondaryRole = Extract<ServingRole, { name: "standby" | "former-primary" }>;

/** Has the name of a {@linkcode SecondaryRole}. A primary omits it. */
export const roleHeader = "ankylo-role";

/** Tells whether another cluster may have newer data. */
export function isSecondary(role: ServingRole): role is SecondaryRole {
  return role.name === "standby" || role.name === "former-primary";
}

/** Returns the error for a request that only the primary can serve. */
export function notPrimaryError({ name, successor }: SecondaryRole): RequestError {
  const advice = successor ? `its successor is ${successor}` : "use the primary";
  return name === "standby"
    ? new RequestError("standby", `The cluster is a standby; ${advice}`)
    : new RequestError(
      "read_only",
      `The cluster is read-only and no longer the primary; ${advice}`,
    );
}
