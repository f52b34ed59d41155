/**
 * Errors of the HTTP API: the table of stable codes, and the body of a problem (RFC 9457).
 *
 * Routes throw {@linkcode RequestError} for mistakes of the client and for limits, and let errors of the
 * rooms below pass. `problemOf` knows what each of those means to a client. Any other error is our own
 * fault: it is logged, and answered with 500 that never claims to be without effect.
 *
 * @module
 */
import { CodedError } from "../../storage/env/mod.ts";
import type { ShardErrorCode } from "../node/mod.ts";
import { ArchiveError, LinkError, ShardError } from "../node/definitions.ts";
import { oldestDetails, timeText } from "./times.ts";

/** Meaning of a code. */
export interface ProblemKind {
  readonly status: number;
  readonly title: string;
  /** Cause and remedy, in Markdown, for the error reference. */
  readonly description: string;
  /**
   * True if nothing was applied, and the same request may succeed later or on another node. Clients of every release
   * conclude from it that a write is not in doubt, so an idempotency key must not change it.
   */
  readonly isRetryable?: boolean;
}

/** Stable codes. Clients rely on them: never rename one, never change a status. */
export const problemKinds = {
  invalid_request: {
    status: 400,
    title: "Invalid request",
    description: "A `parameter`, `header` or body `field` is unknown, repeated or invalid.",
  },
  invalid_json: {
    status: 400,
    title: "Invalid JSON",
    description: "A value or a job has a JSON content type, but is not valid JSON in UTF-8.",
  },
  key_too_large: {
    status: 400,
    title: "Key too large",
    description: "A key or range bound exceeds `limit` bytes.",
  },
  query_too_large: {
    status: 400,
    title: "Query too large",
    description: "The query exceeds `limit`; `advice` suggests an index or a narrower range.",
  },
  unauthorized: {
    status: 401,
    title: "Authentication required",
    description: "The bearer token is missing, unknown, expired or revoked.",
  },
  forbidden: {
    status: 403,
    title: "Permission denied",
    description: "The token lacks the permission in `needs`, or the host or origin is not allowed.",
  },
  key_not_found: {
    status: 404,
    title: "Key not found",
    description: "The key has no value at the requested version.",
  },
  lease_not_found: {
    status: 404,
    title: "Lease not found",
    description:
      "The `lease` is unknown, expired or revoked. Nothing was written; grant a new one.",
  },
  not_found: {
    status: 404,
    title: "Not found",
    description: "The path, name or ID does not exist.",
  },
  method_not_allowed: {
    status: 405,
    title: "Method not allowed",
    description: "The `Allow` header lists the supported methods.",
  },
  not_acceptable: {
    status: 406,
    title: "Not acceptable",
    description: "The route supports none of the media types in `Accept`.",
  },
  request_timeout: {
    status: 408,
    title: "Request timeout",
    description: "The client sent the body or read the stream too slowly.",
    isRetryable: true,
  },
  check_failed: {
    status: 409,
    title: "Transaction check failed",
    description: "`failedChecks` lists the failed checks by index. Nothing was applied.",
  },
  job_not_waiting: {
    status: 409,
    title: "Job not waiting",
    description:
      "A cancellation was limited to waiting jobs, and its job is running, dead or, in a transaction, " +
      "gone. `failedCancels` lists a transaction's mutations by index. Nothing was applied.",
  },
  delivery_lost: {
    status: 409,
    title: "Delivery lost",
    description:
      "The `id` of an `ack` is no longer that of its job: the lease was extended, or the job was " +
      "redelivered, acknowledged or cancelled. `failedAcks` lists those mutations by index. Nothing was applied.",
  },
  lock_lost: {
    status: 409,
    title: "Lock or lease lost",
    description:
      "The caller no longer holds a lock or a lease that the transaction checks. Nothing was applied.",
  },
  patch_failed: {
    status: 409,
    title: "Patch does not apply",
    description:
      "`reason` is `test_failed`, `path_not_found`, `not_json`, `path_in_name` or `replaces_array`. Nothing was applied.",
  },
  not_unique: {
    status: 409,
    title: "Unique constraint violation",
    description:
      "Another `key` has the same value in the unique `field`. For several fields, `values` lists them, with integers beyond 2^53 as strings.",
  },
  not_home: {
    status: 409,
    title: "Not the home cluster",
    description: "Only the cluster `home`, at `url`, accepts writes to this key.",
  },
  conflicts_open: {
    status: 409,
    title: "Too many unresolved conflicts",
    description: "Resolve some of the key's conflicts before writing it.",
  },
  lease_exists: {
    status: 409,
    title: "Lease already exists",
    description: "A lease with that `etcdId` exists. Nothing was changed.",
  },
  lease_limit_exceeded: {
    status: 409,
    title: "Lease limit exceeded",
    description:
      "The lease would exceed `limit` keys or their size limits, or its shard or tenant `limit` leases.",
  },
  refused: {
    status: 409,
    title: "Operation refused",
    description:
      "The cluster's state or the stored value does not allow this change; see `reason`.",
  },
  changing: {
    status: 409,
    title: "Another change is in progress",
    description:
      "Nothing was changed, unless `reason` is `copying`. Retry when the other change completes.",
    isRetryable: true,
  },
  cursor_expired: {
    status: 410,
    title: "Cursor expired",
    description:
      "The cursor's version is not retained, or an operator released its snapshot. Restart the listing.",
  },
  version_vacuumed: {
    status: 410,
    title: "Version no longer retained",
    description: "`oldest` and `oldestTime` give the oldest readable version.",
  },
  version_abandoned: {
    status: 410,
    title: "Version discarded by a restore",
    description:
      "Start again without the old version, cursor or session. A linked cluster also returns it for a session of another site, or a versionstamp sent as one.",
  },
  length_required: {
    status: 411,
    title: "Length required",
    description:
      "The body cannot be told from a cancelled upload. Send `Content-Length`, or chunks over HTTP/1.1.",
  },
  precondition_failed: {
    status: 412,
    title: "Precondition failed",
    description:
      "A condition such as `If-Match` failed; `versionstamp` is the current version or null.",
  },
  request_too_large: {
    status: 413,
    title: "Request too large",
    description: "The body exceeds the route's size limit, or cannot fit the node's memory limit.",
  },
  value_too_large: {
    status: 413,
    title: "Value too large",
    description: "The value exceeds `--value-size-max`.",
  },
  unsupported_media_type: {
    status: 415,
    title: "Unsupported media type",
    description: "`Content-Type` is missing or unsupported, or the body has a `Content-Encoding`.",
  },
  idempotency_mismatch: {
    status: 422,
    title: "Idempotency key reused",
    description: "The `Idempotency-Key` was already used for a different request.",
  },
  patch_too_complex: {
    status: 422,
    title: "Patch too complex",
    description: "Its operations, nesting or work exceed `limit`. Nothing was applied.",
  },
  retry_scope_required: {
    status: 428,
    title: "Retry scope required",
    description:
      "The write has `Prefer: retry-scope`, and was not applied. Send it again with the response's `Ankylo-Retry-Scope`.",
  },
  overloaded: {
    status: 429,
    title: "Too many requests",
    description: "Load shedding, a rate limit or a resource limit rejected it. See `Retry-After`.",
    isRetryable: true,
  },
  cancelled: {
    status: 499,
    title: "Request cancelled",
    description: "An administrator cancelled the request or its cursor. Nothing was applied.",
  },
  storage_failed: {
    status: 500,
    title: "Storage failure",
    description: "The disk failed or its data is corrupt.",
  },
  internal_error: {
    status: 500,
    title: "Internal server error",
    description: "A write may or may not have been applied.",
  },
  archive_failed: {
    status: 502,
    title: "Archive unavailable",
    description: "The archive could not be read or written; see `detail`.",
    isRetryable: true,
  },
  no_leader: {
    status: 503,
    title: "No leader",
    description:
      "No leader was reachable before the deadline. With the `reason` `first_copy`, a new linked site lacks data; with `issuer_unreachable`, the node lacks the key of a JWT. Nothing was applied.",
    isRetryable: true,
  },
  standby: {
    status: 503,
    title: "Cluster is a standby",
    description: "The cluster is replaying an archive. Nothing was applied.",
    isRetryable: true,
  },
  retry_scope_changed: {
    status: 503,
    title: "Retry scope changed",
    description:
      "This attempt was not applied, but another cluster may have applied an earlier one. Adopt the new `Ankylo-Retry-Scope` only if no attempt is in doubt.",
    isRetryable: true,
  },
  read_only: {
    status: 503,
    title: "Cluster is read-only",
    description: "A switchover has fenced the cluster; `detail` names its successor. " +
      "Nothing was applied.",
    isRetryable: true,
  },
  upgrading: {
    status: 503,
    title: "Upgrade required",
    description: "A member runs a version without this feature. Nothing was applied.",
    isRetryable: true,
  },
  repairing: {
    status: 503,
    title: "Repair in progress",
    description: "The node is repairing corrupt data. Nothing was applied.",
    isRetryable: true,
  },
  contended: {
    status: 503,
    title: "Lock contention",
    description: "Other transactions locked a key until the deadline. Nothing was applied.",
    isRetryable: true,
  },
  removed: {
    status: 503,
    title: "Node removed from the cluster",
    description: "Nothing was applied. Send the request to another node.",
    isRetryable: true,
  },
  stopping: {
    status: 503,
    title: "Server shutting down",
    description: "Retry on another node, or after the restart.",
    isRetryable: true,
  },
  deadline_exceeded: {
    status: 504,
    title: "Deadline exceeded",
    description:
      "The request did not finish within `Ankylo-Timeout`, which allows up to `10m`. Nothing was applied.",
    isRetryable: true,
  },
  outcome_unknown: {
    status: 504,
    title: "Write outcome unknown",
    description: "The write may have been applied. Retry only with the same `Idempotency-Key`.",
  },
  disk_full: {
    status: 507,
    title: "Disk full",
    description: "Nothing was applied. Reads and deletes still work.",
    isRetryable: true,
  },
  quota_exceeded: {
    status: 507,
    title: "Quota exceeded",
    description:
      "`prefix` has more than `limit` bytes of `live` data, or more than twice that of `retained` old versions, or is a pattern with `too_many_instances`. Reads and deletes still work.",
    isRetryable: true,
  },
} as const satisfies Record<string, ProblemKind>;

/** One of the stable codes. */
export type ProblemCode = keyof typeof problemKinds;

/** Facts for programs beside the text: a key, a limit, a field. */
export type ProblemDetails = Readonly<Record<string, unknown>>;

/** An error that is the answer to a request. */
export class RequestError extends CodedError<ProblemCode> {
  override readonly name = "RequestError";
  readonly details: ProblemDetails | undefined;

  constructor(code: ProblemCode, message: string, details?: ProblemDetails) {
    super(code, message);
    this.details = details;
  }
}

/** Body of a problem. */
export interface ProblemBody {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  readonly code: ProblemCode;
  readonly retryable: boolean;
  readonly [detail: string]: unknown;
}

/** A message that quotes much of the request keeps this much of its start, and of its end. */
const detailPartLength = 4_096;

/** Returns the body of a problem. */
export function problemBody(
  code: ProblemCode,
  detail: string,
  details?: ProblemDetails,
): ProblemBody {
  const { title, status, isRetryable = false }: ProblemKind = problemKinds[code];
  // The end of a message has its reason, or its remedy.
  if (detail.length > 2 * detailPartLength) {
    detail = `${detail.slice(0, detailPartLength)}...${detail.slice(-detailPartLength)}`;
  }
  return { type: `/docs#${code}`, title, status, detail, code, retryable: isRetryable, ...details };
}

const codeOfShardError: Record<ShardErrorCode, ProblemCode> = {
  no_leader: "no_leader",
  overloaded: "overloaded",
  contended: "contended",
  disk_full: "disk_full",
  request_too_large: "request_too_large",
  invalid_request: "invalid_request",
  deadline_exceeded: "deadline_exceeded",
  outcome_unknown: "outcome_unknown",
  version_vacuumed: "version_vacuumed",
  version_abandoned: "version_abandoned",
  version_to_come: "invalid_request",
  standby: "standby",
  read_only: "read_only",
  retry_scope_changed: "retry_scope_changed",
  upgrading: "upgrading",
  repairing: "repairing",
  storage_failed: "storage_failed",
  not_archiver: "refused",
  no_shard: "refused",
  stopped: "stopping",
};

/**
 * Returns the problem that an error is to a client.
 *
 * @returns `isOurs` for a failure that belongs into the log.
 */
export function problemOf(error: unknown): { problem: ProblemBody; isOurs: boolean } {
  if (error instanceof RequestError) {
    const { code, message, details } = error;
    return { problem: problemBody(code, withAdvice(code, message), details), isOurs: false };
  }
  if (error instanceof ShardError) {
    const code = codeOfShardError[error.code];
    const details = oldestDetails(error.oldestVersion);
    const problem = problemBody(code, withAdvice(code, withTimes(error.message)), details);
    return { problem, isOurs: error.code === "storage_failed" };
  }
  if (error instanceof ArchiveError) {
    return { problem: problemBody("archive_failed", error.message), isOurs: false };
  }
  if (error instanceof LinkError) return { problem: problemOfLink(error), isOurs: false };
  const detail = "The server failed unexpectedly; a write may or may not have happened";
  return { problem: problemBody("internal_error", detail), isOurs: true };
}

function problemOfLink({ code, message, reason }: LinkError): ProblemBody {
  const detail = withTimes(message);
  if (code === "invalid") return problemBody("invalid_request", detail, { field: reason });
  if (code === "not_found") return problemBody("not_found", detail);
  return problemBody("refused", detail, { reason: reason ?? code });
}

/**
 * Shows versions as times, which `at=` takes. The rooms below know only numbers of microseconds. Names of log
 * segments have sixteen digits as well, and begin with zeros.
 */
export function withTimes(message: string): string {
  return message.replace(/\b[1-9]\d{15}\b/g, (digits) => timeText(Number(digits)));
}

function withAdvice(code: ProblemCode, message: string): string {
  if (code === "deadline_exceeded") {
    return `${message}; to allow more time, send a header such as Ankylo-Timeout: 10m (the maximum)`;
  }
  if (code === "version_vacuumed") {
    return `${message}; start again from the current state, or keep versions longer with \`ankylo retention\``;
  }
  return code === "outcome_unknown"
    ? `${message}; it may or may not have happened; with an Idempotency-Key a write can safely be ` +
      "sent again"
    : message;
}
