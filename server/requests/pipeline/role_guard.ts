/**
 * Applies the role table (`sharding/shard/api/role_table.ts`) to requests, so that a cluster which is not the primary
 * never passes its data off as current.
 *
 * The role is checked again after the read, because a lagging node may learn of a switchover only by reading.
 *
 * @module
 */
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import {
  describeRole,
  outcomeOf,
  type RequestKind,
  roleRefusal,
  type ServingRole,
  ShardError,
} from "../../node/mod.ts";
import { durationText } from "../../formats/durations.ts";
import { type ProblemBody, RequestError } from "../../formats/errors.ts";
import { checkRole, isSecondary, roleHeader, type SecondaryRole } from "../../formats/roles.ts";
import { sessionTagOf, sessionText } from "../../formats/sessions.ts";

type FormerPrimary = Extract<ServingRole, { name: "former-primary" }>;

const prefersPrimary = /(?:^|,)\s*role\s*=\s*"?primary"?\s*(?:[,;]|$)/i;
const namesVersion = /(?:^|&)(?:at|cursor)=/;
const namesSnapshot = /(?:^|&)at=/;
/** These report that a write was not applied because of the data, which may be stale. */
const dataDependentStatuses: readonly number[] = [404, 409, 410, 412];

/** Prepares a request on a cluster that is not the primary. Returns a promise if it must wait. @throws {RequestError} */
export function admitOnSecondary(
  route: RouteDescription,
  exchange: Exchange,
  role: SecondaryRole,
): Promise<void> | undefined {
  if (route.access === "open") return undefined;
  warnOfSuccessor(route, exchange, role);
  if (prefersPrimary.test(exchange.header("prefer") ?? "")) checkRole(exchange, "forPrimary");
  if (role.name !== "standby" || role.isChanging === true || !servesData(route)) return undefined;
  noteReplayLag(exchange);
  if (exchange.givenSession === 0) return undefined;
  const mayRead = exchange.isRead ||
    (route.method === "POST" && exchange.header("idempotency-key") === null);
  return mayRead ? awaitSession(exchange).then(() => noteReplayLag(exchange)) : undefined;
}

/** Returns the error that must replace a response, if any. Never rejects for an operational failure. */
export async function roleRefusalOf(
  route: RouteDescription,
  exchange: Exchange,
  response: Response,
): Promise<Error | undefined> {
  const { context: { database }, role: before, deadlineMs } = exchange;
  const { status } = response;
  if (!showsData(exchange, response) || !servesData(route)) return undefined;
  const kind = readKindOf(route, exchange);
  let { role } = database;
  if (outcomeOf(role, kind) === "confirm") {
    try {
      role = await database.confirmRole({ deadlineMs });
    } catch (error) {
      if (error instanceof ShardError) return error;
      throw error;
    }
  }
  // A restarted node passes through all earlier roles while it replays its log.
  if (before.name === "former-primary" || !isSecondary(role)) role = before;
  if (!isSecondary(role)) return undefined;
  exchange.role = role;
  const refusal = roleRefusal(role, kind);
  if (refusal !== undefined || role.name === "rehearsal") return refusal;
  if (role.name === "former-primary") {
    if (!isValidOn(role, exchange)) return new RequestError("read_only", describeRole(role));
    // Its later versions say nothing about the successor's data, and would have the next read here refused.
    if (exchange.response.sessionVersion > sessionMaxOn(role)) {
      const session = sessionText(sessionMaxOn(role), sessionTagOf(database.site));
      response.headers.set("ankylo-session", session);
    }
    return undefined;
  }
  // A read that names a version must have waited for its replay, which it does only if the role was settled.
  const hasSkippedReplay = (exchange.givenSession !== 0 || namesVersion.test(exchange.query)) &&
    status !== 410 &&
    (before.name !== "standby" || before.isChanging === true || role.isChanging === true);
  if (hasSkippedReplay) return new RequestError("standby", describeRole(role));
  return outcomeOf(role, kind) === "bounded" && status !== 410
    ? stalenessRefusal(exchange)
    : undefined;
}

/**
 * Names the header in a refusal of a request that prefers the primary. If a proxy has added it, this tells the client
 * that a retry at the same URL may succeed.
 */
export function withRolePreference(exchange: Exchange, problem: ProblemBody): ProblemBody {
  const isRefusal = problem.code === "read_only" || problem.code === "standby";
  return isRefusal && prefersPrimary.test(exchange.header("prefer") ?? "")
    ? { ...problem, header: "Prefer" }
    : problem;
}

/** Adds the role to a response of a cluster that is not the primary. */
export function stateRole(exchange: Exchange, response: Response): void {
  const role = isSecondary(exchange.role) ? exchange.role : exchange.context.database.role;
  if (isSecondary(role)) response.headers.set(roleHeader, role.name);
}

/** Admin routes describe the cluster that they are sent to, whatever its role. */
export function servesData({ traits, path }: RouteDescription): boolean {
  return traits.servedBy !== "receiver" && !path.startsWith("/v1/admin/");
}

/** Tells whether a response depends on the stored data, and its request has changed nothing. */
export function showsData(exchange: Exchange, { status }: Response): boolean {
  return dataDependentStatuses.includes(status) ||
    (status < 400 && (exchange.isRead || exchange.hasOnlyRead));
}

function readKindOf({ hidesRole }: RouteDescription, exchange: Exchange): RequestKind {
  const isStale = exchange.stalenessMsMax === Infinity && exchange.givenSession === 0;
  if (hidesRole === true) return isStale ? "etcdStaleRead" : "etcdCall";
  return isStale ? "staleRead" : "read";
}

function warnOfSuccessor(route: RouteDescription, exchange: Exchange, role: SecondaryRole): void {
  if (role.name === "rehearsal") return;
  const changesTokens = role.successor !== undefined && route.method !== "GET" &&
    route.path.startsWith("/v1/admin/tokens");
  if (role.name !== "former-primary" && !changesTokens) return;
  const text = "This cluster is no longer the primary. Its data may be stale, and a " +
    `token revoked here stays valid on its successor ${role.successor}`;
  exchange.warn("former_primary", text);
}

async function awaitSession({ context, givenSession, deadlineMs }: Exchange): Promise<void> {
  try {
    await context.database.reach(givenSession, { deadlineMs });
  } catch (error) {
    if (!(error instanceof ShardError) || error.code !== "version_to_come") throw error;
    const message = "Cannot read yet: the cluster is a standby, and has not replayed all that " +
      "this session has seen; retry later, or use the primary";
    throw new RequestError("standby", message);
  }
}

/** Measures the lag before the read, which then sees at least this version. */
function noteReplayLag(exchange: Exchange): void {
  const { clock, database, node } = exchange.context;
  exchange.replayLagMs = ((node.agreedMicros() ?? clock.wallMicros()) - database.versionNow) /
    1_000;
}

/** Decides the outcome `bounded` on a standby. */
function stalenessRefusal(exchange: Exchange): RequestError | undefined {
  const { cursor, query, stalenessMsMax, replayLagMs } = exchange;
  if (cursor !== undefined || namesSnapshot.test(query)) return undefined;
  if (stalenessMsMax > 0 && replayLagMs <= stalenessMsMax) return undefined;
  const cause = stalenessMsMax > 0
    ? `its data may be older than ${durationText(stalenessMsMax)}`
    : "it cannot serve a linearizable read";
  return new RequestError(
    "standby",
    `The cluster is a standby, and ${cause}; use the primary, name a past time with at, or ` +
      "accept stale data with consistency=eventual, maxStaleness or --max-staleness",
  );
}

/** Decides the outcome `bounded` on a former primary. */
function isValidOn(role: FormerPrimary, exchange: Exchange): boolean {
  const { context, cursor, givenSession, stalenessMsMax, query, response } = exchange;
  if (givenSession > sessionMaxOn(role)) return false;
  // A later snapshot may be the successor's, unless its first page has passed this check.
  if (cursor !== undefined) return cursor.isOffTimeline ?? cursor.version <= role.lastVersion;
  if (namesSnapshot.test(query)) return response.sessionVersion <= role.lastVersion;
  return stalenessMsMax > 0 &&
    context.database.versionNow - role.lastVersion <= stalenessMsMax * 1_000;
}

/** A session that may have seen lost writes stays above the branch, so that the successor reports their loss. */
function sessionMaxOn({ lastVersion, hasDiverged }: FormerPrimary): number {
  return hasDiverged ? lastVersion + 1 : lastVersion;
}
