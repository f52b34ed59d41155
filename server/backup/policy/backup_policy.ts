/**
 * The backup policy of an archive, and the order in which its sources apply.
 *
 * Each field comes from the first of these that has it:
 *
 *  1. A parameter in the archive's URL.
 *  2. `ankylo backup policy set`, on this cluster or a predecessor.
 *  3. An explicit flag of the archiver's node. The limits of expiry take the members' largest (`safest_flags.ts`).
 *  4. The value last in effect, on this cluster or a predecessor. For a new cluster, that is the default.
 *
 * A node or a successor without flags therefore never changes the policy.
 *
 * @module
 */
import type { BackupPolicy, PolicyField, StoredPolicy } from "../../../sharding/backup/mod.ts";

/** The policy settings of one node for one archive. Defaults are left out. */
export interface NodePolicy {
  readonly flags: Partial<BackupPolicy>;
  readonly urlParameters?: Partial<BackupPolicy>;
}

/** Where the value of a field comes from. */
export type PolicySource = "url" | "command" | "flag" | "stored" | "default";

/** An operator's change. A field that is reset returns to its flag, or else to its default. */
export interface PolicyChange {
  readonly set: Partial<BackupPolicy>;
  readonly reset: readonly PolicyField[];
}

const dayMs = 86_400_000;

export const defaultPolicy: BackupPolicy & { readonly keepMs: number } = {
  keepMs: 30 * dayMs,
  keepFullCount: 1,
  full: "0 3 * * 0",
  differential: "never",
  incremental: "0 3 * * *",
  drill: "never",
};

/** The default of `--archive-backlog`. It depends on a node's disk, and is not part of the policy. */
export const backlogBytesDefault: number = 8 * 1_073_741_824;

/** The name of each field in commands. Its flag is `--backup-NAME`. */
export const policyFieldNames: Readonly<Record<PolicyField, string>> = {
  keepMs: "keep",
  keepFullCount: "keep-full",
  full: "full",
  differential: "differential",
  incremental: "incremental",
  drill: "drill",
};

export const policyFields = Object.keys(policyFieldNames) as readonly PolicyField[];

/** Applies a node's settings to a stored policy. */
export function resolvePolicy(stored: StoredPolicy, node: NodePolicy): StoredPolicy {
  const { inEffect, setByCommand } = stored;
  return {
    inEffect: { ...inEffect, ...node.flags, ...setByCommand, ...node.urlParameters },
    setByCommand,
  };
}

/** Applies an operator's change. The result must still be resolved. */
export function withChange(stored: StoredPolicy, { set, reset }: PolicyChange): StoredPolicy {
  const defaults = Object.fromEntries(reset.map((field) => [field, defaultPolicy[field]]));
  const setByCommand = { ...stored.setByCommand, ...set };
  for (const field of reset) delete setByCommand[field];
  return { inEffect: { ...stored.inEffect, ...defaults }, setByCommand };
}

/** Returns the source of a field of a resolved policy. */
export function sourceOf(field: PolicyField, policy: StoredPolicy & NodePolicy): PolicySource {
  if (policy.urlParameters?.[field] !== undefined) return "url";
  if (field in policy.setByCommand) return "command";
  if (field in policy.flags) return "flag";
  return policy.inEffect[field] === defaultPolicy[field] ? "default" : "stored";
}

/** Tells whether expiry may delete more under `next` than under `previous`. */
export function keepsLess(next: BackupPolicy, previous: BackupPolicy): boolean {
  return (next.keepMs ?? Infinity) < (previous.keepMs ?? Infinity) ||
    next.keepFullCount < previous.keepFullCount;
}

/** Formats a field as an operator would type it. */
export function policyValueText(policy: BackupPolicy, field: PolicyField): string {
  const { keepMs } = policy;
  if (field !== "keepMs") return String(policy[field]);
  if (keepMs === null) return "unknown";
  const units = Object.entries({ d: dayMs, h: 3_600_000, min: 60_000, s: 1_000 });
  const [unit, unitMs] = units.find(([, unitMs]) => keepMs % unitMs === 0) ?? ["ms", 1];
  return `${keepMs / unitMs}${unit}`;
}
