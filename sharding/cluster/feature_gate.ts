/**
 * The gate of a protocol feature that leaves data behind.
 *
 * The first use needs every member to be confirmed, and is recorded in the meta group. From then on older nodes
 * cannot join, so the feature works while members are down, also after a restart.
 *
 * @module
 */
import type { Feature } from "../../consensus/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import { isUncertain } from "../shard/model/failures.ts";
import { knownOlderMember, whyUnconfirmed } from "./features.ts";
import type { MetaProposer } from "./parts.ts";

/** Dependencies of a {@linkcode FeatureGate}. */
export interface FeatureGateConfig {
  readonly feature: Feature;
  /** The feature as error messages name it. */
  readonly title: string;
  readonly sources: Parameters<typeof whyUnconfirmed>[0];
  readonly proposer: MetaProposer;
}

/** Decides on one node whether a feature may be used. */
export class FeatureGate {
  readonly #config: FeatureGateConfig;
  #enabling: Promise<void> | undefined;

  constructor(config: FeatureGateConfig) {
    this.#config = config;
  }

  /**
   * Records that the feature is in use. Undefined if that is known.
   *
   * @param options.hasData Restored data has the feature, so an unreachable member needs it anyway.
   * @throws {ShardError} `upgrading` (rejected).
   */
  enable(deadlineMs: number, { hasData = false } = {}): Promise<void> | undefined {
    if (this.isEnabled) return undefined;
    return this.#enabling ??= this.#enable(deadlineMs, hasData).finally(() =>
      this.#enabling = undefined
    );
  }

  /** Checks that the feature is in use, or no reachable member lacks it. @throws {ShardError} `upgrading`. */
  check(): void {
    const { sources, feature } = this.#config;
    const older = this.isEnabled ? undefined : knownOlderMember(sources, feature);
    if (older !== undefined) throw this.#upgrading(`${older} runs an older version`);
  }

  /** True if the feature is in use, or all members are known to support it. */
  get isAvailable(): boolean {
    const { sources, feature } = this.#config;
    return this.isEnabled || whyUnconfirmed(sources, feature) === undefined;
  }

  /** True if this node knows that the feature is in use. */
  get isEnabled(): boolean {
    const { sources, feature } = this.#config;
    return sources.machine.state.features?.includes(feature) === true;
  }

  async #enable(deadlineMs: number, hasData: boolean): Promise<void> {
    const { sources, feature, proposer } = this.#config;
    if (hasData) this.check();
    const reason = hasData ? undefined : whyUnconfirmed(sources, feature);
    if (reason !== undefined) throw this.#upgrading(reason);
    try {
      await proposer.propose({ kind: "feature", feature }, { deadlineMs });
    } catch (error) {
      if (!isUncertain(error)) throw error;
      // The caller's own write has not begun.
      throw new ShardError("no_leader", "The cluster's metadata has no leader", { cause: error });
    }
  }

  #upgrading(reason: string): ShardError {
    const message = `Cannot use ${this.#config.title} until all members support it: ${reason}`;
    return new ShardError("upgrading", message);
  }
}
