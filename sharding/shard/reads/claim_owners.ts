/**
 * Looks up the owners of claims in unique indexes. An owner may have given up its value since.
 *
 * @module
 */
import { Slices } from "../../../storage/env/mod.ts";
import { claimSpace, ReadTask } from "../../../storage/mod.ts";
import type { RangeRequest, RangeResult } from "../api/database.ts";
import { contains } from "../commands/range_check.ts";
import { ownerIn } from "../indexes/claims.ts";
import { checkDeadline } from "../model/failures.ts";
import { waitForDisk } from "./cold_reads.ts";
import { type RangeAt, type RangeRead, rangeRead } from "./range_read.ts";

type Owners = RangeResult<"claimOwners">;

const namesPerPause = 64;

/** Returns the owners that lie in a key range. */
export const claimOwnersRead: RangeRead<RangeRequest<"claimOwners"> & RangeAt, Owners> = rangeRead({
  name: "claim_owners",
  async read({ names, range, at }, { replica: { store }, clock, deadlineMs }): Promise<Owners> {
    using task = new ReadTask({
      slices: new Slices(clock),
      limitWait: (wait: Promise<unknown>) => waitForDisk(wait, { clock, deadlineMs }),
      check: () => checkDeadline(clock.monotonicMs(), deadlineMs),
    });
    const owners: [string, string][] = [];
    for (const [place, name] of names.entries()) {
      if (place % namesPerPause === 0) await task.pause();
      for (const tree of store.shards ?? [store]) {
        const owner = await task.lookup(() => {
          const found = tree.get(claimSpace + name, at);
          return found && ownerIn(found);
        });
        if (owner !== undefined && contains(range, owner)) owners.push([name, owner]);
      }
    }
    return owners;
  },
  merge: (parts): Owners => parts.flat(),
});
