/**
 * Chooses the versions of reads in a cluster that may follow an archive.
 *
 * While it does, all reads look at the last version up to which all shards have everything, however fresh they ask to
 * be: so nobody sees a part of a transaction. Once it does not follow any more, the gate behind this one chooses.
 *
 * A node may hear late that the cluster was promoted, and clients may have written by then. So a read that is not
 * `eventual` first has the leader of the first shard say that it still follows.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { GateOptions, ReadGate } from "./read_gate.ts";
import type { ReplicaView } from "./replica_view.ts";

/** Dependencies of a {@linkcode StandbyGate}. */
export interface StandbyGateConfig {
  readonly gate: Pick<ReadGate, "version" | "versionNow" | "reach">;
  /** All data on this node. */
  readonly replica: Pick<ReplicaView, "isFollowing" | "closedVersion" | "watermark" | "abandoned">;
  /** The first shard. Clients write only once all shards are released. */
  readonly first: {
    readonly gate: Pick<ReadGate, "version">;
    readonly replica: Pick<ReplicaView, "isFollowing">;
  };
  readonly clock: Clock;
  /** Returns true from the decision to follow an archive until the cluster is on its own. */
  isStandby(): boolean;
  /** Tells whether the cluster is a former primary with shards that have yet to follow. */
  isRejoining?(): boolean;
  /** Tells whether all shards here have replayed enough for an eventual read. */
  isReplayed?(scope: GateOptions): boolean;
}

const lookMs = 20;
/** A node learns of a promotion shard by shard, usually within a heartbeat. */
const releaseMsMax = 500;

/** A gate for a cluster that may follow an archive. */
export class StandbyGate implements Pick<ReadGate, "version" | "versionNow" | "reach"> {
  readonly #config: StandbyGateConfig;

  constructor(config: StandbyGateConfig) {
    this.#config = config;
  }

  version(options: GateOptions, key?: string): number | Promise<number> {
    const { gate } = this.#config;
    return this.#isStandby ? this.#whole(options, key) : gate.version(options, key);
  }

  versionNow(key: string): number | undefined {
    const { gate } = this.#config;
    return this.#isStandby ? undefined : gate.versionNow(key);
  }

  /** Resolves once a version is closed here. @throws {ShardError} `version_to_come` if the time runs out. */
  async reach(version: number, options: GateOptions): Promise<void> {
    const { gate, replica, clock } = this.#config;
    while (replica.isFollowing && replica.closedVersion < version) {
      if (clock.monotonicMs() + lookMs >= options.deadlineMs) {
        throw new ShardError(
          "version_to_come",
          `Cannot read at version ${version}: the cluster is a standby, and has replicated ` +
            `up to ${replica.closedVersion}`,
        );
      }
      await clock.sleep(lookMs);
    }
    if (!replica.isFollowing) await gate.reach(version, options);
  }

  /** True from the decision to follow until all shards are released here. */
  get #isStandby(): boolean {
    const { replica, isStandby } = this.#config;
    return replica.isFollowing ||
      (isStandby() && (replica.abandoned === undefined || this.#isRejoining));
  }

  get #isRejoining(): boolean {
    return this.#config.isRejoining?.() === true;
  }

  /** Waits briefly while the shards change their role. */
  async #waitWhile(isChanging: () => boolean, { deadlineMs }: GateOptions): Promise<void> {
    const { clock } = this.#config;
    const endMs = Math.min(deadlineMs, clock.monotonicMs() + releaseMsMax);
    while (isChanging() && clock.monotonicMs() + lookMs < endMs) {
      await clock.sleep(lookMs);
    }
  }

  async #whole(options: GateOptions, key: string | undefined): Promise<number> {
    const { gate, first, replica } = this.#config;
    const { kind, sessionVersion = 0 } = options.freshness ?? {};
    if (this.#isRejoining) await this.#waitWhile(() => this.#isRejoining, options);
    if (this.#isRejoining) {
      throw new ShardError("standby", "Cannot read yet: the cluster is becoming a standby");
    }
    if (!replica.isFollowing) throw nothingYet();
    if (kind !== "eventual") {
      // For one key, because it would wait until all that was imported is whole.
      await first.gate.version({ deadlineMs: options.deadlineMs }, key ?? "");
      if (replica.isFollowing && !first.replica.isFollowing) {
        await this.#waitWhile(() => replica.isFollowing, options);
      }
      if (!replica.isFollowing) return await gate.version(options, key);
      if (!first.replica.isFollowing) {
        throw new ShardError("standby", "Cannot read yet: the cluster is being promoted");
      }
    }
    const scope = key === undefined ? options : { ...options, keys: [key] };
    if (kind === "eventual" && this.#config.isReplayed?.(scope) === false) {
      throw new ShardError("no_leader", "Cannot read yet: the node has not caught up");
    }
    if (replica.closedVersion < sessionVersion) await this.reach(sessionVersion, options);
    const { closedVersion, watermark } = replica;
    if (closedVersion === 0) throw nothingYet();
    if (closedVersion >= watermark) return closedVersion;
    throw new ShardError(
      "standby",
      "Cannot read yet: the cluster is loading an archive and has reached " +
        `${closedVersion}; it becomes readable at ${watermark}`,
    );
  }
}

function nothingYet(): ShardError {
  const message = "Cannot read yet: the cluster is loading an archive and has no data yet";
  return new ShardError("standby", message);
}
