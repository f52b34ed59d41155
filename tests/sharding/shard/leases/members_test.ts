import { deepEqual } from "node:assert/strict";
import type { Command, CommandResult } from "../../../../sharding/shard/api/database.ts";
import { onLease } from "../../../../sharding/shard/commands/lease_mutation.ts";
import { removeLeases } from "../../../../sharding/shard/leases/members.ts";
import { leaseIdOfEtcd, recordEntryOf } from "../../../../sharding/shard/model/lease.ts";
import { SystemClock } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { transaction } from "../../../support/sharding/entry_building.ts";

Deno.test("removeLeases() skips an ID that is free, or was granted again before it began", async () => {
  const driven = new DrivenReplica(new SetClock());
  const { replica } = driven;
  const run = (command: Command): Promise<CommandResult> => Promise.resolve(driven.run(command)[0]);
  const leases = [1n, 2n, 3n].map(leaseIdOfEtcd);
  const [, open, closed] = leases;
  for (
    const [action, lease] of [["grant_id", open], ["grant_id", closed], ["close", closed]] as const
  ) {
    await run(transaction({ mutations: [onLease({ action, lease, ttlMs: 1_000 })] }));
  }
  const database = { run, getMany: () => Promise.reject(new Error("A removal reads no values")) };
  await removeLeases(leases, {
    replica,
    database,
    clock: new SystemClock(),
    limitMs: Infinity,
    isStopped: () => false,
  });
  deepEqual(
    leases.filter((lease) => replica.store.get(recordEntryOf(lease), replica.lastVersion)),
    [open],
  );
});
