/**
 * The command `rejoin`, with which a shard of a demoted primary begins to follow its successor, keeping its data.
 *
 * ```
 * u64 ID of the switchover | u64 branch version | u64 worker
 * ```
 *
 * It replaces the write fence in one step, so the shard never accepts a client's write in between. Only the fence of
 * that very switchover gives way, so a repeated or late command has no effect.
 *
 * @module
 */
import { isWriteFenced } from "../model/write_fence.ts";
import { noKeys } from "./footprint.ts";
import type { CommandKind } from "./kind.ts";
import { policies } from "./policies.ts";

/** Turns a fenced shard into one that takes imports. */
export interface Rejoin {
  readonly kind: "rejoin";
  readonly id: number;
  /** The shard has every write up to this version, and none above. */
  readonly version: number;
  /** Imports of earlier workers do nothing. */
  readonly worker: number;
}

export const rejoin: CommandKind<Rejoin> = {
  code: 0x8c,
  policy: policies.switchover,

  encode(out, { id, version, worker }) {
    for (const value of [id, version, worker]) out.u64(value);
  },

  decode(reader) {
    const fields = { id: reader.u64(), version: reader.u64(), worker: reader.u64() };
    reader.expectEnd();
    return { kind: "rejoin", ...fields };
  },

  footprint: () => ({ reads: noKeys, writes: noKeys }),

  apply({ id, version, worker }, commit) {
    const { lifecycle, abandoned, horizons } = commit;
    if (!isWriteFenced(lifecycle) || lifecycle.writeFence?.id !== id) return commit.committed();
    // Imports at or below a horizon could not maintain the indexes.
    if (horizons.userVersion > version) return commit.committed();
    // A transaction that met the fence must be settled first.
    if (commit.locks.size > 0) return { outcome: "blocked" };
    commit.lifecycle = { ...lifecycle, writeFence: { id, successor: "" } };
    commit.following = {
      whole: version,
      position: version,
      target: version,
      worker,
      importCount: 0,
      historyFrom: abandoned && abandoned.before > abandoned.after + 1 ? abandoned.before : 0,
    };
    return commit.committed();
  },
};
