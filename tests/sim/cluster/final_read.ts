/**
 * The reads with which checkers fetch the final state of a recovered cluster.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { ShardError } from "../../../server/node/mod.ts";
import type { Database } from "../../../sharding/shard/api/database.ts";
import type { ShardErrorCode } from "../../../sharding/shard/model/errors.ts";
import type { Deadline } from "../../../storage/env/mod.ts";
import type { SimMember } from "./sim_member.ts";

const limitMs = 20_000;
const retryMs = 200;
/** Buggify points still cause elections and Raft snapshots, which end snapshot pins, and a repair may be running. */
const transientCodes: readonly ShardErrorCode[] = [
  "no_leader",
  "overloaded",
  "repairing",
  "version_vacuumed",
];

/** Reads the current state through one member, which must serve it within the limit, including any retries. */
export async function finalRead<Result>(
  member: SimMember,
  read: (database: Database, deadline: Deadline) => Promise<Result>,
): Promise<Result> {
  const deadline = member.deadline(limitMs);
  for (;;) {
    const { node, name, world } = member;
    ok(node !== undefined, `${name} is down`);
    try {
      return await read(node.database, deadline);
    } catch (error) {
      const isTransient = error instanceof ShardError && transientCodes.includes(error.code);
      if (!isTransient || member.deadline(retryMs).deadlineMs >= deadline.deadlineMs) throw error;
    }
    await new Promise<void>((resolve) => world.scheduler.after(retryMs, resolve));
  }
}
