/**
 * Errors as etcd's clients expect them. They compare the texts exactly, so never reword one that starts with
 * `etcdserver:`.
 *
 * Go's client (`retry.go`, `watch.go` and `lease.go` in `client/v3`) decides as follows:
 *
 * - It repeats a read or a lease call only after UNAVAILABLE. A text that it knows overrides the code.
 * - It repeats no Put, DeleteRange or Txn that has reached a server, except after the text of `notSent`.
 * - It resumes watches only after UNAVAILABLE or INTERNAL, and never after "etcdserver: no leader". That text also ends
 *   the keep-alives that require a leader.
 * - It logs in again before each stream. There, any text that it knows ends its watches.
 *
 * @module
 */
import { type ProblemBody, type ProblemCode, RequestError } from "../../formats/errors.ts";

/** The gRPC status codes in use. */
export const Grpc = {
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const;

/** A gRPC status. */
export type Status = readonly [code: number, message: string];

const compacted: Status = [
  Grpc.outOfRange,
  "etcdserver: mvcc: required revision has been compacted",
];
const noLeader: Status = [Grpc.unavailable, "etcdserver: no leader"];
const timedOut: Status = [Grpc.unavailable, "etcdserver: request timed out"];
/** Makes Go's client send a write to its next endpoint. */
export const notSent: Status = [Grpc.unavailable, "there is no connection available"];
const noSpace: Status = [Grpc.resourceExhausted, "etcdserver: mvcc: database space exceeded"];

/** The errors that have no equivalent in Ankylo's own API. */
const ownStatuses = {
  emptyKey: [Grpc.invalidArgument, "etcdserver: key is not provided"],
  keyNotFound: [Grpc.invalidArgument, "etcdserver: key not found"],
  valueProvided: [Grpc.invalidArgument, "etcdserver: value is provided"],
  leaseProvided: [Grpc.invalidArgument, "etcdserver: lease is provided"],
  tooManyOperations: [Grpc.invalidArgument, "etcdserver: too many operations in txn request"],
  duplicateKey: [Grpc.invalidArgument, "etcdserver: duplicate key given in txn request"],
  invalidSort: [Grpc.invalidArgument, "etcdserver: invalid sort option"],
  compacted,
  futureRevision: [Grpc.outOfRange, "etcdserver: mvcc: required revision is a future revision"],
  ttlTooLarge: [Grpc.outOfRange, "etcdserver: too large lease TTL"],
  authNotEnabled: [Grpc.failedPrecondition, "etcdserver: authentication is not enabled"],
  sessionExpired: [Grpc.unknown, "mutex: session is expired"],
  notElected: [Grpc.unknown, "election: not leader"],
  noneElected: [Grpc.unknown, "election: no leader"],
  missingLeaderKey: [Grpc.unknown, '"leader" field must be provided'],
} as const satisfies Record<string, Status>;

/** A status with the text of etcd, or only a code, which keeps Ankylo's own text. */
const statuses: Partial<Record<ProblemCode, Status | number>> = {
  unauthorized: [Grpc.unauthenticated, "etcdserver: invalid auth token"],
  forbidden: [Grpc.permissionDenied, "etcdserver: permission denied"],
  lease_not_found: [Grpc.notFound, "etcdserver: requested lease not found"],
  lease_exists: [Grpc.failedPrecondition, "etcdserver: lease already exists"],
  version_vacuumed: compacted,
  version_abandoned: compacted,
  value_too_large: [Grpc.invalidArgument, "etcdserver: request is too large"],
  overloaded: [Grpc.resourceExhausted, "etcdserver: too many requests"],
  no_leader: noLeader,
  stopping: [Grpc.unavailable, "etcdserver: server stopped"],
  contended: timedOut,
  deadline_exceeded: timedOut,
  outcome_unknown: timedOut,
  disk_full: noSpace,
  quota_exceeded: noSpace,
  // Go's client repeats any call after CANCELLED, even a write.
  cancelled: Grpc.aborted,
  request_too_large: Grpc.resourceExhausted,
  lease_limit_exceeded: Grpc.resourceExhausted,
};

/** By the HTTP status of the remaining problems. */
const fallbackCodes: Readonly<Record<number, number>> = {
  400: Grpc.invalidArgument,
  404: Grpc.unimplemented,
  405: Grpc.unimplemented,
  409: Grpc.failedPrecondition,
  415: Grpc.invalidArgument,
  503: Grpc.unavailable,
};

/** The HTTP statuses of the gateway, by gRPC code. */
const gatewayStatuses: Readonly<Record<number, number>> = {
  [Grpc.invalidArgument]: 400,
  [Grpc.deadlineExceeded]: 408,
  [Grpc.notFound]: 404,
  [Grpc.permissionDenied]: 403,
  [Grpc.resourceExhausted]: 429,
  [Grpc.failedPrecondition]: 412,
  [Grpc.aborted]: 409,
  [Grpc.outOfRange]: 400,
  [Grpc.unimplemented]: 501,
  [Grpc.unavailable]: 503,
  [Grpc.unauthenticated]: 401,
};

/** Returns one of etcd's own errors. */
export function etcdError(name: keyof typeof ownStatuses): RequestError {
  return statusError(
    name === "compacted" ? "version_vacuumed" : "invalid_request",
    ownStatuses[name],
  );
}

/** Returns an error with a given status. Metrics and the audit log record it under `code`. */
export function statusError(code: ProblemCode, grpcStatus: Status): RequestError {
  return new RequestError(code, grpcStatus[1], { grpcStatus });
}

/** Returns the gRPC status of a problem. */
export function statusOf({ grpcStatus, code, status, detail, retryable }: ProblemBody): Status {
  const known = grpcStatus as Status | undefined ?? statuses[code] ??
    (retryable ? Grpc.unavailable : fallbackCodes[status] ?? Grpc.internal);
  return typeof known === "number" ? [known, detail] : known;
}

/** Returns the error for a call that has asked not to wait for a leader. */
export function noLeaderError(): RequestError {
  return statusError("no_leader", noLeader);
}

/**
 * Rewords a transient problem whose usual status would make a client give up.
 *
 * @param isResumed Set for a stream, or its login, that the client should repeat even while there is no leader.
 */
export function asRetryable(problem: ProblemBody, isResumed: boolean): ProblemBody {
  const { code, detail, grpcStatus } = problem;
  const isFinal = code === "overloaded" || (isResumed && statusOf(problem)[0] === Grpc.unavailable);
  if (!isFinal || grpcStatus !== undefined) return problem;
  const text = code === "overloaded" ? `too many requests: ${detail}` : detail;
  return { ...problem, grpcStatus: [Grpc.unavailable, text] };
}

/** Returns the HTTP status with which the gateway reports a gRPC code. */
export function gatewayStatusOf(code: number): number {
  return gatewayStatuses[code] ?? 500;
}
