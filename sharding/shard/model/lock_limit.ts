/**
 * The size limit of a transaction, shared by the lock table and by unique indexes.
 *
 * @module
 */

/**
 * Most keys that one transaction may hold in a shard. The largest ones of the HTTP API name
 * 12,000 keys, 10,000 of them twice, or delete a range of 20,000.
 */
export const lockCountMax = 22_000;

/** The same for a bulk deletion, whose locks have no values. Replicas must agree on it. */
export const bulkLockCountMax = 300_000;
