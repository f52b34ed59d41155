/**
 * The tags and response headers that a route can name, with their descriptions.
 *
 * @module
 */

/** Groups of routes, in the order of the documentation. */
export const tags = {
  Keys: "Reads, writes, range queries, version history and watches",
  Transactions: "Atomic transactions and non-atomic batches",
  Queues: "Work queues with at-least-once delivery",
  Leases: "Leases, whose keys are deleted together once renewals stop",
  Indexes: "Secondary indexes, planner statistics and partitions",
  Maintenance: "Version retention, vacuum, integrity checks and background jobs",
  Security: "Access tokens, quotas and the audit log",
  Backup: "Log archiving, backups, point-in-time recovery and standby clusters",
  Replication: "Asynchronous links between clusters, and their conflicts",
  Cluster: "Membership, leadership and shards",
  Monitoring: "Health checks, status and metrics",
  Documentation: "The dashboard and this reference",
} as const;

/** Name of a group of routes. */
export type Tag = keyof typeof tags;

/** Descriptions of the response headers. */
export const responseHeaders = {
  "Ankylo-Session": "Highest version that the session has seen; send it with the next request",
  "X-Request-Id": "Request ID; sent on errors, and if the request had one",
  "Ankylo-Node": "Node that served the request; sent with Ankylo-Explain",
  "Ankylo-Consistency": "Consistency level of the read; sent with Ankylo-Explain",
  "Ankylo-Shard": "Shards that served a data request; sent with Ankylo-Explain",
  "ETag": "Version of the resource, for If-Match and If-None-Match",
  "Last-Modified": "Commit time of the value",
  "Expires": "Expiration time of a value with a TTL, rounded up to a second",
  "Ankylo-Expires-At": "Expiration time of a value with a TTL, to the microsecond",
  "Ankylo-Lease": "ID of the lease that the key is attached to",
  "Ankylo-Conflicts": "1 if the key has unresolved replication conflicts",
  "Ankylo-Stored-Type": "The stored media type, if charset=utf-8 was added to Content-Type",
  "Ankylo-Cut": "true if the results were filtered by the token's permissions",
  "Ankylo-Retry-Scope": "The retry scope, if a write has asked for it or has named another",
  "Ankylo-Role": "standby, former-primary or rehearsal; a primary omits it",
  "Ankylo-Warning": "Advice about a correct result, as CODE: TEXT; may be repeated",
  "Preference-Applied": "return=representation if the body is the new document",
  "Location": "Path at which to poll the job",
  "Retry-After": "Seconds to wait before retrying",
  "WWW-Authenticate": "Authentication scheme: Bearer",
} as const;

/** Name of a documented response header. */
export type ResponseHeader = keyof typeof responseHeaders;
