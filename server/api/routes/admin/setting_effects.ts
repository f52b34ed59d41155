/**
 * Checks a change of stored settings against the members' memory and other settings, and says what it would discard.
 *
 * @module
 */
import { formatValue } from "../../../config/config.ts";
import { etcdValueSizeBytesDefault } from "../../../config/fields.ts";
import { memoryPlan } from "../../../config/memory_plan.ts";
import { settingDefault } from "../../../config/settings.ts";
import { type StoredFieldName, storedFields } from "../../../config/stored_fields.ts";
import { formatSize } from "../../../config/values.ts";
import type { AppContext, SettingsView } from "../../../requests/context/context.ts";
import { type ClusterSettings, memberRoles } from "../../../node/mod.ts";
import { durationText } from "../../../formats/durations.ts";
import { described, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

export const discardedSchema = objectSchema("DiscardedHistory", {
  from: described("string", "The start of the current retention period"),
  to: described("string", "The start of the new one. Earlier times become unreadable"),
  sizeBytes: described(
    "integer",
    "An estimate of the space that is freed in the files of the responding data thread",
  ),
});

/** A proposed change. */
export interface Proposal {
  readonly context: Pick<AppContext, "cluster" | "config" | "node">;
  readonly settings: SettingsView;
  /** The settings that it names. */
  readonly names: readonly string[];
  /** The stored values after it. */
  readonly after: ClusterSettings;
}

const lowerLimitEffects: Partial<Record<StoredFieldName, string>> = {
  valueSizeMax: "larger values stay readable, but cannot be written again or edited",
  etcdHistoryMax: "the oldest revisions beyond that size are discarded",
  archiveBacklog: "an unreachable archive that is further behind gets a permanent gap",
  linkLogMax: "a linked cluster that is further behind needs a full copy",
  linkRetention: "a linked cluster that is unreachable for longer needs a full copy",
};

/** Returns why a member could not serve the new values; undefined if all can. */
export function whyUnfit(proposal: Proposal): string | undefined {
  const { names, after: { valueSizeMax } } = proposal;
  if (valueSizeMax === undefined || !names.includes("valueSizeMax")) return undefined;
  for (const { name, limitBytes = Infinity } of memoryLimits(proposal)) {
    const { resultBytes } = memoryPlan(limitBytes);
    if (valueSizeMax <= resultBytes) continue;
    return `the memory limit of ${name} allows values of up to ${resultBytes} bytes; ` +
      "raise that limit, or choose a smaller valueSizeMax";
  }
  return undefined;
}

/** Returns the history that a shorter retention gives up; undefined if it does not become shorter. */
export async function discardedHistory(
  proposal: Proposal,
): Promise<TypeOf<typeof discardedSchema> | undefined> {
  const { before, after } = valuesOf(proposal, "retention");
  if (after >= before) return undefined;
  const nowMicros = proposal.context.cluster.nowMicros();
  const [from, to] = [before, after].map((ms) => Math.max(0, nowMicros - ms * 1_000));
  return {
    from: new Date(from / 1_000).toISOString(),
    to: new Date(to / 1_000).toISOString(),
    sizeBytes: Math.round(await proposal.context.node.reclaimableBytes([from, to])),
  };
}

/** Returns the effects of a change that an operator may not expect. */
export function settingWarnings(proposal: Proposal): string[] {
  const { names, settings, context: { cluster } } = proposal;
  const warnings: string[] = [];
  for (const field of storedFields) {
    const effect = lowerLimitEffects[field.name];
    const { before, after } = valuesOf(proposal, field.name);
    if (effect === undefined || after >= before) continue;
    warnings.push(`${field.name} falls to ${formatValue(field, after)}: ${effect}`);
  }
  for (const { name } of storedFields.filter(({ name }) => names.includes(name))) {
    const isStored = proposal.after[name] !== undefined;
    const members = settings.memberValues(name);
    const unreported = members.filter(({ isReported }) => !isReported).map((one) => one.name);
    if (unreported.length > 0 && (name === "valueSizeMax" || !settings.effective(name).isKnown)) {
      warnings.push(`the effect of ${name} on ${unreported.join(", ")} is unknown: no report`);
    }
    const { source } = settings.effective(name, proposal.after);
    const isMixed = new Set(members.map(({ value }) => value)).size > 1;
    if (!isStored && source === "node" && isMixed) {
      warnings.push(`the members' own values of ${name} differ, and each will use its own`);
    }
  }
  const after = (name: StoredFieldName): number => valuesOf(proposal, name).after;
  const hasEtcd = cluster.members().some(({ etcdUrl }) => etcdUrl !== undefined);
  if (names.includes("valueSizeMax") && hasEtcd) {
    if (after("valueSizeMax") < etcdValueSizeBytesDefault) {
      warnings.push(`etcd clients expect values of up to ${formatSize(etcdValueSizeBytesDefault)}`);
    }
  }
  if (names.includes("retention") && after("etcdHistoryMax") > 0) {
    const [size, period] = [formatSize(after("etcdHistoryMax")), durationText(after("retention"))];
    warnings.push(`etcdHistoryMax keeps up to ${size} of versions that are older than ${period}`);
  }
  const tunesAutovacuum = names.includes("vacuumDeadRatio") || names.includes("autovacuum");
  if (tunesAutovacuum && !settings.effective("autovacuum", proposal.after).value) {
    warnings.push("autovacuum is off: dead versions may take space until `ankylo vacuum` runs");
  }
  return warnings;
}

function valuesOf(
  { settings, after }: Proposal,
  name: StoredFieldName,
): Readonly<Record<"before" | "after", number>> {
  return {
    before: Number(settings.effective(name).value ?? settingDefault(name)),
    after: Number(settings.effective(name, after).value ?? settingDefault(name)),
  };
}

/** Members without data serve requests too. Each reports its limit at startup. That of this node is current. */
function memoryLimits(
  { settings, context: { config } }: Proposal,
): { readonly name: string; readonly limitBytes: number | undefined }[] {
  const others = settings.memberValues("memoryLimit", memberRoles).filter(({ name }) =>
    name !== config.nodeName
  )
    .map(({ name, value }) => ({ name, limitBytes: value as number | undefined }));
  return [{ name: config.nodeName, limitBytes: config.memoryLimitBytes }, ...others];
}
