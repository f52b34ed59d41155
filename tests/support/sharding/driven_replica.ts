/**
 * A replica over a model of a tree, driven as its group drives it, with nothing in between.
 *
 * @module
 */
import type { SetWriteFence } from "../../../sharding/shard/commands/write_fence.ts";
import { asClientResult } from "../../../sharding/shard/model/command_result.ts";
import type {
  ImportCommand,
  StepCommand,
  UpkeepCommand,
} from "../../../sharding/shard/commands/command.ts";
import type { Command, CommandResult } from "../../../sharding/shard/api/database.ts";
import {
  GivenVersions,
  type VersionGiver,
} from "../../../sharding/shard/replica/given_versions.ts";
import type { ArchivedLog } from "../../../sharding/shard/replica/horizon_drawing.ts";
import { Replica } from "../../../sharding/shard/replica/replica.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { VersionClock } from "../../../storage/mod.ts";
import { buildEntry } from "./entry_building.ts";
import { ModelEngine } from "./model_engine.ts";

/** A clock whose wall time stands still until a test sets it; all else is the host's. */
export class SetClock extends SystemClock {
  micros = 1_000_000_000;

  override wallMicros(): number {
    return this.micros;
  }
}

/** Returns an oracle for shards that share a clock. */
export function oracleOver(clock: SetClock): VersionGiver {
  return {
    known: 0,
    draw: (count, { above = 0 } = {}) => {
      const base = Math.max(clock.micros, above) + 1;
      clock.micros = base + count - 1;
      return base;
    },
  };
}

/** Start of a replica. */
export interface DrivenStart {
  readonly retentionMs?: number;
  /** Log entries behind the tree, applied before it leads. */
  readonly replayed?: readonly Uint8Array[];
  /** Set if it does not lead. */
  readonly isFollower?: boolean;
  /** Set if there are other shards. */
  readonly oracle?: VersionGiver;
  readonly archived?: ArchivedLog;
}

/** A replica with a group of its own. */
export class DrivenReplica {
  readonly clock: SetClock;
  readonly engine: ModelEngine;
  readonly replica: Replica;
  index: number;

  constructor(clock: SetClock, engine: ModelEngine = new ModelEngine(), start: DrivenStart = {}) {
    const { retentionMs = 0, replayed = [], isFollower = false, oracle, archived } = start;
    this.clock = clock;
    this.engine = engine;
    this.index = engine.applied.index;
    const versions = oracle === undefined
      ? new VersionClock(clock)
      : new GivenVersions(oracle, clock, () => 0);
    this.replica = new Replica({ engine, versions, retentionMs, archived });
    for (const payload of replayed) this.apply(payload);
    if (!isFollower) this.replica.lead(true);
  }

  /** Closes a batch. */
  seal(
    ...commands: readonly (Command | UpkeepCommand | StepCommand | ImportCommand)[]
  ): Uint8Array {
    const payload = buildEntry({ base: 0 }, commands.map((command) => ({ command })));
    this.replica.prepareHeader(commands.length)?.select();
    this.replica.sealHeader(payload, 0, commands.length);
    return payload;
  }

  /** The log holds it now. */
  apply(payload: Uint8Array): CommandResult[] {
    return this.replica.apply({ index: ++this.index, term: 1, payload }).map(asClientResult);
  }

  /** Closes a batch and has it applied. */
  run(
    ...commands: readonly (Command | UpkeepCommand | ImportCommand | SetWriteFence)[]
  ): CommandResult[] {
    return this.apply(this.seal(...commands));
  }

  /** Another process on the same tree: everything that was held is let go. */
  restarted(start: DrivenStart = {}): DrivenReplica {
    this.engine.loseHolds();
    return new DrivenReplica(this.clock, this.engine, start);
  }
}
