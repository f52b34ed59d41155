/**
 * The reads of a database. `dispatcher.ts` describes how to add one.
 *
 * @module
 */
import type { RangeReadName, RangeRequest, RangeResult } from "../api/database.ts";
import { catalogRead } from "./catalog.ts";
import { claimOwnersRead } from "./claim_owners.ts";
import { conflictsRead } from "./conflicts.ts";
import type { ShardCall } from "./dispatcher.ts";
import { getCall, historyRead, recordRead, remembersRead } from "./key.ts";
import { rangeChangesRead } from "./range_changes.ts";
import type { RangeAt, RangeRead } from "./range_read.ts";
import { countRead, scanRead } from "./scan.ts";
import { sizesCall } from "./sizes.ts";
import { valuesRead } from "./values.ts";
import { leasesRead } from "./leases.ts";
import { commitsRead, writesRead } from "./past_writes.ts";

/** The reads that `Database.read` runs by name. */
export const rangeReads: {
  readonly [Name in RangeReadName]: RangeRead<RangeRequest<Name> & RangeAt, RangeResult<Name>>;
} = {
  conflicts: conflictsRead,
  leases: leasesRead,
  writes: writesRead,
  commits: commitsRead,
  claimOwners: claimOwnersRead,
};

/** The reads that have a method of their own. */
const methodReads = [
  historyRead,
  recordRead,
  remembersRead,
  scanRead,
  countRead,
  valuesRead,
  catalogRead,
  rangeChangesRead,
];

/** The peer calls that every node serves for these reads. */
export const readCalls: readonly ShardCall<never, unknown>[] = [
  getCall,
  sizesCall,
  ...[...methodReads, ...Object.values(rangeReads)].map(({ call }) => call),
];
