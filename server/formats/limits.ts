/**
 * Limits that clients meet, as the API reference states them. Those that an operator may change are in
 * `context.ts`.
 *
 * @module
 */

const mebibyte = 1_048_576;
const dayMs = 86_400_000;

/** Largest key, in bytes. */
export const keySizeBytesMax = 2_048;
/** Largest bound of a range: one byte more, so that a bound can stand right after any key. */
export const boundSizeBytesMax = 2_049;
/** Longest media type, in characters. */
export const contentTypeLengthMax = 255;
/** Largest body of an order, which carries no value, in bytes. */
export const orderSizeBytesMax = 65_536;

/** Entries of a page by default. */
export const pageEntryCountDefault = 100;
/** Most entries of a page. */
export const pageEntryCountMax = 10_000;
/** Most bytes of a page of a query, or of the values of its groups. */
export const pageSizeBytesMax = 16 * mebibyte;
/** Most conditions of a query. */
export const conditionCountMax = 16;
/** Most bytes of the conditions and fields of a query together. Its cursors contain them. */
export const querySizeBytesMax = 8_192;
/** Most results of a query with an order, on all its pages. */
export const orderedCountMax = 10_000;
/** Large pages may exceed that, up to this many pages: the cost of an order is one scan for each page. */
export const orderedPageCountMin = 10;
/** Time for which a cursor holds its version after its last page. */
export const cursorLeaseMs = 60_000;
/** Most keys that one range delete removes. */
export const rangeDeleteKeyCountMax = 10_000;
/** Versions on a page of a key's history by default. */
export const historyVersionCountDefault = 100;
/** Most versions on a page of a key's history. */
export const historyVersionCountMax = 10_000;
/** Most conflicts on a page. */
export const conflictCountMax = 1_000;

/** Most range checks of a transaction. */
export const transactionRangeCountMax = 100;
/** Most bytes of all conditions of a transaction. They are parsed without a pause. */
export const transactionConditionsSizeBytesMax = 262_144;
/** Most checks of a transaction. */
export const transactionCheckCountMax = 1_000;
/** Most reads of a transaction. */
export const transactionReadCountMax = 1_000;
/** Most mutations of a transaction. */
export const transactionMutationCountMax = 10_000;
/** Largest body of a transaction, in bytes. */
export const transactionSizeBytesMax = 16 * mebibyte;
/** Most operations of a batch. */
export const batchOperationCountMax = 10_000;
/** Largest body of a batch, in bytes. */
export const batchSizeBytesMax = 64 * mebibyte;
/** Most bytes of values in the answer to a batch. */
export const batchAnswerSizeBytesMax = 64 * mebibyte;

/** Largest message between linked clusters, in bytes. */
export const linkMessageSizeBytesMax = 64 * mebibyte;
/** Most prefixes of a link. */
export const linkPrefixCountMax = 64;
/** Longest prefix of a link, in bytes. */
export const linkPrefixSizeBytesMax = 256;

/** Shortest time to live. */
export const ttlMsMin = 1;
/** Longest time to live: a hundred years. */
export const ttlMsMax = 36_500 * dayMs;
/** Longest retention of a rule. */
export const ruleRetentionMsMax = 3_650 * dayMs;
/** Most versions of a key that a rule keeps. */
export const ruleVersionCountMax = 10_000;
/** Longest time for which a rule keeps partitions. */
export const partitionKeepMsMax = 36_500 * dayMs;
/** Partitions of a rule in one answer, unless the client asks for another number. */
export const partitionCountDefault = 100;
/** Most partitions of a rule in one answer. */
export const partitionCountMax = 1_000;
/** Lowest I/O limit of VACUUM, in bytes a second: with less it would never end. */
export const vacuumIoBytesMin = 65_536;
/** Highest I/O limit of VACUUM: more than any disk can do. */
export const vacuumIoBytesMax = 1e12;

/** Time that a request has by default. */
export const timeoutMsDefault = 5_000;
/** Added to the default for each further shard, if a request works on all of them. */
export const timeoutMsPerShard = 25;
/** Longest time that a request may have. */
export const timeoutMsMax = 600_000;
/** Longest time that a read waits for a change. */
export const waitMsMax = 300_000;
/** Longest delay of an item in a queue. */
export const queueDelayMsMax = 3_650 * dayMs;
/** The same for a message of Deno KV. */
export const kvDelayMsMax = 30 * dayMs;
/** Longest time for which a worker has an item. */
export const queueHoldMsMax = dayMs;
/** Most pauses in the terms of an item. */
export const queuePauseCountMax = 10;
/** Longest pause in the terms of an item. */
export const queuePauseMsMax = 3_600_000;
/** Most delivery attempts of an item. Its name has two digits for them. */
export const queueAttemptCountMax = 99;
/** Longest backoff between two attempts. */
export const queueBackoffMsMax = dayMs;
/** Longest stored reason of a release, in UTF-16 code units. */
export const queueReasonLengthMax = 1_000;
/** Most items that one request takes, shows or redrives. */
export const queueItemCountMax = 1_000;
/** Most keys that get the value of an item after its last try. */
export const queueUndeliveredCountMax = 10;
/** Longest ID that a client can give a job. */
export const jobIdSizeBytesMax = 128;
/** Staleness of a bounded read that names none. */
export const stalenessMsDefault = 5_000;

/** Ends the message of a `value_too_large`. */
export const valueSizeAdvice = "split the value, or raise --value-size-max (at most 16MiB)";
