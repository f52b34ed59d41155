/**
 * Turns etcd's clients away from a cluster that is not the primary. They know no roles, and spread their calls over
 * all endpoints.
 *
 * @module
 */
import type { Exchange } from "../middleware/exchange.ts";
import type { ProblemBody } from "../wire/errors.ts";
import { roleRefusal } from "../node/mod.ts";
import { Grpc, type Status } from "./errors.ts";

/** Go's client repeats a Put, a DeleteRange or a Txn, even one that only reads, after this exact text. */
const notSent: Status = [Grpc.unavailable, "there is no connection available"];

/** Rewords a refusal for the cluster's role, so that Go's client sends the call to its next endpoint. */
export function asRedirect(exchange: Exchange, problem: ProblemBody): ProblemBody {
  const isRefused = problem.code === "standby" || problem.code === "read_only";
  // A large range is deleted in several commits.
  const hasNoEffect = roleRefusal(exchange.role, "etcdCall") !== undefined ||
    !exchange.path.endsWith("/DeleteRange");
  const isGoClient = exchange.header("client-api-version") !== null;
  return isRefused && hasNoEffect && isGoClient ? { ...problem, grpcStatus: notSent } : problem;
}
