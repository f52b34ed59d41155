/**
 * The view of an operator on retention: snapshots, archives, links, the node's retention and the rules, each of
 * which keeps old versions from VACUUM.
 *
 * @module
 */
import { isDeclared, parsePattern } from "../../storage/mod.ts";
import type { Holder, RetentionView, SnapshotHolder } from "./api/database.ts";
import { userKeyOf } from "./model/key_codec.ts";
import { termOf } from "./model/retention_rules.ts";
import type { KeptHistory } from "./replica/horizon_drawing.ts";
import type { ReplicaView } from "./replica/replica_view.ts";

const retentionId = "retention";
const ruleIdStart = "rule:";
const archiveIdStart = "archive:";
const linkIdStart = "link:";

/** Returns everything that keeps old versions, oldest version first. */
export function holdersOf(
  replica: ReplicaView,
  nowMs: number,
  history?: KeptHistory,
): Holder[] {
  const { closedVersion, retentionMicros, watermark, holders, archives } = replica;
  const expired = Math.max(watermark, closedVersion - retentionMicros);
  const retained = Math.max(watermark, Math.min(expired, history?.version ?? Infinity));
  const reason = history?.isLimitUnknown ? "unreported settings" : "etcd history";
  const snapshots = holders.map((holder): Holder => ({
    id: String(holder.id),
    kind: holder.kind as SnapshotHolder["kind"],
    owner: holder.owner,
    version: holder.version,
    ageMs: nowMs - holder.heldSinceMs,
    isHoldingBack: false,
  }));
  const wide = holders.filter(({ isNarrow }) => !isNarrow).map(({ version }) => version);
  const wanted = Math.min(retained, ...wide, ...archives.map(({ position }) => position));
  // Followers report their narrow pins too. Nothing else explains a watermark that has stopped at one.
  const isAtNarrow = watermark < wanted && holders.some(({ version }) => version === watermark);
  const oldest = isAtNarrow ? watermark : wanted;
  const all: Holder[] = [
    ...snapshots.map((holder, index) => ({
      ...holder,
      isHoldingBack: (isAtNarrow || !holders[index].isNarrow) && holder.version === oldest &&
        oldest < retained,
    })),
    ...archives.map(({ target, position, isLink }): Holder => ({
      id: (isLink ? linkIdStart : archiveIdStart) + target,
      kind: isLink ? "link" : "backup",
      owner: target,
      version: position,
      ageMs: undefined,
      isHoldingBack: position === oldest && oldest < retained,
    })),
    {
      id: retentionId,
      kind: "retention",
      owner: retained < expired ? reason : "",
      version: retained,
      ageMs: undefined,
      isHoldingBack: oldest === retained,
    },
    ...replica.horizons.rules.map((rule): Holder => ({
      id: ruleIdStart + userKeyOf(rule.prefix),
      kind: "rule",
      owner: userKeyOf(rule.prefix),
      version: rule.version,
      ageMs: undefined,
      isHoldingBack: false,
    })),
  ];
  return all.sort((left, right) => left.version - right.version);
}

/** Returns the times for which versions are kept. */
export function retentionOf(replica: ReplicaView): RetentionView {
  const { horizons, retentionMicros, watermark } = replica;
  return {
    retentionMicros,
    oldestVersion: watermark,
    rules: horizons.rules.filter(isDeclared).map((rule) => {
      const prefix = userKeyOf(rule.prefix);
      const pattern = rule.pattern && parsePattern(prefix);
      return { prefix, ...pattern && { pattern }, term: termOf(rule), oldestVersion: rule.version };
    }),
  };
}
