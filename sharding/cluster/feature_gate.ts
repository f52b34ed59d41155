/**
 * Applies the rules of `feature_table.ts` to proposals and joins.
 *
 * @module
 */
import { type Feature, versionSupports } from "../../consensus/mod.ts";
import type { ClusterFeatures } from "../shard/api/features.ts";
import { ShardError } from "../shard/model/errors.ts";
import { isUncertain } from "../shard/model/failures.ts";
import { featureTable, type GateSources } from "./feature_table.ts";
import {
  hasSeenOlderMember,
  knownOlderMember,
  recordedProtocol,
  whyUnconfirmed,
} from "./features.ts";
import type { ClusterParts, MetaProposer } from "./parts.ts";

/** Returns whether this node knows that the cluster has used a feature. */
export function isInUse(sources: GateSources, feature: Feature): boolean {
  return featureTable[feature].uses.some((use) => use.isInUse?.(sources, feature));
}

/** Says which member prevents the use of a feature, and why; undefined if its policy allows the use. */
export function whyUnavailable(sources: GateSources, feature: Feature): string | undefined {
  switch (featureTable[feature].policy) {
    case "reachable":
      return whyOlder(sources, feature);
    // Without a particular receiver, any member may get the message.
    case "peer":
    case "all":
      return whyUnconfirmed(sources, feature);
    case "all_then_none":
      return isInUse(sources, feature) ? undefined : whyUnconfirmed(sources, feature);
    case "all_then_reachable": {
      const reason = whyUnconfirmed(sources, feature);
      if (reason === undefined || whyOlder(sources, feature) !== undefined) return reason;
      return isInUse(sources, feature) ? undefined : reason;
    }
    case "all_then_seen": {
      const reason = whyUnconfirmed(sources, feature);
      if (reason === undefined || hasSeenOlderMember(sources, feature)) return reason;
      return isInUse(sources, feature) ? undefined : reason;
    }
  }
}

/** Returns the error message for a feature that is not available. */
export function featureRefusal(sources: GateSources, feature: Feature): string | undefined {
  const reason = whyUnavailable(sources, feature);
  return reason && messageOf(feature, reason);
}

/**
 * Returns the error message for a node that is too old to join. It would become a voter, and then serve nothing or
 * stop at an entry that it cannot decode.
 */
export function joinRefusal(
  parts: ClusterParts,
  { name, protocolVersion }: { readonly name: string; readonly protocolVersion: number },
): string | undefined {
  const message = (reason: string) => `${name} runs an older version, ${reason}: upgrade it first`;
  for (const feature of Object.keys(featureTable) as Feature[]) {
    if (versionSupports(protocolVersion, feature)) continue;
    for (const use of featureTable[feature].uses) {
      if (use.joinRefusal === null) continue;
      if (use.isInUse?.(parts, feature) || use.mayBeInUse?.(parts)) return message(use.joinRefusal);
    }
  }
  const recorded = recordedProtocol(parts.machine.state);
  return protocolVersion < recorded
    ? message(`and this cluster requires peer protocol ${recorded}`)
    : undefined;
}

/** Decides on one node which features may be used, and records their first use. */
export class FeatureGate implements ClusterFeatures {
  readonly #sources: GateSources;
  readonly #proposer: MetaProposer;
  readonly #enabling = new Map<Feature, Promise<void>>();

  constructor(sources: GateSources, proposer: MetaProposer) {
    this.#sources = sources;
    this.#proposer = proposer;
  }

  isAvailable(feature: Feature): boolean {
    return whyUnavailable(this.#sources, feature) === undefined;
  }

  isInUse(feature: Feature): boolean {
    return isInUse(this.#sources, feature);
  }

  refusal(feature: Feature): string | undefined {
    return featureRefusal(this.#sources, feature);
  }

  commandRefusal(feature: Feature): string | undefined {
    const older = whyOlder(this.#sources, feature);
    if (older !== undefined) {
      return `Cannot write: ${older} that does not support this operation; upgrade it first`;
    }
    const { policy, isRecorded, isPreselected } = featureTable[feature];
    // `enable` has applied the policy of a recorded feature, and the record may not have reached this node yet.
    return policy === "reachable" || isRecorded || isPreselected
      ? undefined
      : this.refusal(feature);
  }

  olderMember(feature: Feature): string | undefined {
    return knownOlderMember(this.#sources, feature);
  }

  /** @param options.hasData Restored data has the feature, so an unreachable member needs it anyway. */
  enable(
    feature: Feature,
    deadlineMs: number,
    options?: { readonly hasData: boolean },
  ): Promise<void> | undefined {
    if (!featureTable[feature].isRecorded || this.isInUse(feature)) return undefined;
    const enabling = this.#enabling.get(feature) ??
      this.#record(feature, { deadlineMs, ...options })
        .finally(() => this.#enabling.delete(feature));
    this.#enabling.set(feature, enabling);
    return enabling;
  }

  /** Checks that a feature is in use, or that no reachable member lacks it. @throws {ShardError} `upgrading`. */
  checkReachable(feature: Feature): void {
    const reason = this.isInUse(feature) ? undefined : whyOlder(this.#sources, feature);
    if (reason !== undefined) throw new ShardError("upgrading", messageOf(feature, reason));
  }

  async #record(
    feature: Feature,
    { deadlineMs, hasData }: { readonly deadlineMs: number; readonly hasData?: boolean },
  ): Promise<void> {
    if (hasData) this.checkReachable(feature);
    const refusal = hasData ? undefined : this.refusal(feature);
    if (refusal !== undefined) throw new ShardError("upgrading", refusal);
    try {
      await this.#proposer.propose({ kind: "feature", feature }, { deadlineMs });
    } catch (error) {
      if (!isUncertain(error)) throw error;
      // The caller's own write has not begun.
      throw new ShardError("no_leader", "The cluster's metadata has no leader", { cause: error });
    }
  }
}

/** Says which reachable member lacks a feature. */
function whyOlder(sources: GateSources, feature: Feature): string | undefined {
  const older = knownOlderMember(sources, feature, featureTable[feature].exemptsSelf);
  return older && `${older} runs an older version`;
}

function messageOf(feature: Feature, reason: string): string {
  return featureTable[feature].message?.(reason) ??
    `Cannot use ${feature} until all members support it: ${reason}`;
}
