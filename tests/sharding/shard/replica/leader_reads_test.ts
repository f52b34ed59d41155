import { deepEqual, equal } from "node:assert/strict";
import {
  LeaderReads,
  type LeaderReadsConfig,
} from "../../../../sharding/shard/replica/leader_reads.ts";

function open() {
  const group = {
    isLeader: true,
    isCaughtUp: true,
    hasLease: true,
    holdsLease: () => group.hasLease,
  };
  const replica = {
    ...{ isCurrent: true, isFollowing: false, versionLimit: Infinity, lifecycle: { cededAt: 0 } },
    ...{ appliedIndex: 3, newestVersion: 7, closedVersion: 7 },
    locks: { isWritten: () => false },
    closeVersion: (version: number) => replica.newestVersion = replica.closedVersion = version,
  };
  const config = { group, replica, calls: { handle() {} }, isShared: true };
  return { group, replica, reads: new LeaderReads(config as unknown as LeaderReadsConfig) };
}

Deno.test("LeaderReads.readIndexNow() answers for a key and closes a version under a lease", () => {
  const { reads } = open();
  deepEqual(reads.readIndexNow("key"), { mark: 7, index: 3 });
  deepEqual(reads.readIndexNow(9), { mark: 9, index: 3 });
});

Deno.test("LeaderReads.readIndexNow() answers and promises nothing without a lease", () => {
  const { reads, group, replica } = open();
  group.hasLease = false;
  for (const target of ["key", 5, 9]) equal(reads.readIndexNow(target), undefined);
  equal(replica.closedVersion, 7);
});
