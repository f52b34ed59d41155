/**
 * Removes a tenant: revokes its tokens, waits for their writes, removes its rules, drops its keys and ends its leases.
 *
 * Each step can be repeated. The rules go before the keys, because the drop frees the name for the next tenant.
 *
 * @module
 */
import { randomBytes } from "node:crypto";
import { ignore } from "../../../../storage/env/mod.ts";
import {
  type AccessChange,
  type Command,
  type Database,
  type Drop,
  type MadeToken,
  ShardError,
} from "../../../node/mod.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import type { RunningRequest } from "../../../requests/pipeline/cluster_requests.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { RequestError } from "../../../formats/errors.ts";
import { committedOf } from "../keys/commands.ts";
import { declarePolicy } from "../keys/conflicts.ts";
import { removalDigest, type RemovalPlan, type TenantRule } from "./removal_plan.ts";

/** The result of a removal. */
export interface Removal {
  /** The revoked tokens. A sign-up may have added one since the plan. */
  readonly tokens: readonly MadeToken[];
  /** The version of the drop. */
  readonly version: number;
  readonly leaseCount: number;
  /** The members that have not confirmed that the writes of the revoked tokens have ended. */
  readonly missingNodes: readonly string[];
}

const refreshMsMax = 2_000;
const pollMs = 20;
const listedCountMax = 10_000;
const leasePageCount = 1_000;

/** Runs removals, and takes part in those of other members. */
export class TenantRemover {
  readonly #server: RequestServer;
  readonly #refreshes: NodeQuestion<null, boolean>;

  constructor(server: RequestServer) {
    const { cluster, clock } = server.context;
    this.#server = server;
    this.#refreshes = new NodeQuestion(server.context, {
      kind: "refresh_access",
      answer: async () =>
        await cluster.refreshAccess({ deadlineMs: clock.monotonicMs() + refreshMsMax })
          .then(() => true, ignore(ShardError)) ?? false,
    });
  }

  /** @throws {RequestError} @throws {ShardError} */
  async remove(exchange: MainExchange, plan: RemovalPlan): Promise<Removal> {
    const { prefix, rules } = plan;
    const reservation = await reserveName(exchange, prefix);
    const current = exchange.context.cluster.access.tokens.within(prefix);
    const byId = new Map([...plan.tokens, ...current].map((token) => [token.id, token]));
    const tokens = byId.values().filter(({ id }) => id !== reservation).toArray();
    const ids = new Set(tokens.map(({ id }) => id));
    for (const { id, makers } of tokens) {
      if (makers.some((maker) => ids.has(maker))) continue;
      await changeAccess(exchange, { step: "revoke", id, withMade: true });
    }
    const missingNodes = await this.#awaitWrites(exchange.deadlineMs);
    for (const rule of rules) await removeRule(exchange, rule);
    const declaration = { action: "drop", prefix } as const;
    const version = await run(exchange, { kind: "declare", declaration });
    if (exchange.context.node.protocol() >= 20) {
      await changeAccess(exchange, { step: "removal", digest: removalDigest(prefix, version) });
    }
    const isOvertaken = reservation !== undefined && await hasSignUp(exchange, { prefix, version });
    if (reservation !== undefined) {
      await changeAccess(exchange, { step: "revoke", id: reservation, withMade: false });
    }
    const leaseCount = await revokeLeases(exchange, ids);
    if (!isOvertaken) return { tokens, version, leaseCount, missingNodes };
    const again = await this.remove(exchange, { ...plan, tokens: [], rules: [] });
    return {
      ...again,
      tokens: tokens.concat(again.tokens),
      leaseCount: leaseCount + again.leaseCount,
    };
  }

  /** Waits for the writes that began with a token that has since ended. Returns the members that did not respond. */
  async #awaitWrites(deadlineMs: number): Promise<string[]> {
    const { allRunning, authenticator, context: { clock } } = this.#server;
    const refreshed = await this.#refreshes.ask(
      null,
      Math.min(deadlineMs, clock.monotonicMs() + refreshMsMax),
    );
    const stale = this.#refreshes.missingFrom(new Map([...refreshed].filter(([, is]) => is)));
    authenticator.look();
    const isOrphan = ({ isWrite, token, tokenName }: RunningRequest): boolean =>
      isWrite && token !== null && authenticator.named(tokenName ?? "")?.id !== token;
    let awaited: Set<string> | undefined;
    for (;;) {
      const { requests, missingNodes } = await allRunning.list(
        { kind: "request", limit: listedCountMax },
        deadlineMs,
      );
      // No later request can have a revoked token.
      const ids = new Set(requests.filter(isOrphan).map(({ id }) => id));
      awaited = awaited?.intersection(ids) ?? ids;
      if (awaited.size === 0) return [...new Set([...stale, ...missingNodes])];
      if (clock.monotonicMs() + pollMs >= deadlineMs) {
        const message = "The tenant's tokens are revoked, but their writes have not ended; retry";
        throw new ShardError("deadline_exceeded", message);
      }
      await clock.sleep(pollMs);
    }
  }
}

/**
 * Issues a token without a secret, so that no sign-up takes the name before the drop. After a failure, the next
 * removal revokes it like any other.
 *
 * @returns Its ID, once this node has all earlier tokens; undefined if the cluster can have no sign-up service.
 */
async function reserveName(exchange: MainExchange, prefix: string): Promise<string | undefined> {
  const { context: { cluster, node }, caller, deadlineMs } = exchange;
  if (!cluster.access.isClosed || node.protocol() < 20) return undefined;
  const id = randomBytes(8).toString("hex");
  const token: MadeToken = {
    id,
    name: `removal-${id}`,
    rights: [{ prefix, can: "read" }],
    digest: randomBytes(32).toString("hex"),
    makers: [caller.id],
    tenant: id,
    createdAtMicros: Math.floor(cluster.nowMicros()),
  };
  await changeAccess(exchange, { step: "create", token, isReservation: true });
  await cluster.refreshAccess({ deadlineMs });
  return id;
}

/**
 * Tells whether a tenant has signed up before a drop, which may have taken its first writes. That happens if the
 * reservation was revoked early, as by a concurrent removal.
 */
async function hasSignUp(
  { context: { cluster }, deadlineMs }: MainExchange,
  { prefix, version }: Drop,
): Promise<boolean> {
  await cluster.refreshAccess({ deadlineMs });
  return cluster.access.tokens.within(prefix).some(({ claimedPrefix, historyFrom = 0 }) =>
    claimedPrefix?.startsWith(prefix) && historyFrom < version
  );
}

async function removeRule(
  exchange: MainExchange,
  { kind, prefix, fields = "", index }: TenantRule,
): Promise<unknown> {
  switch (kind) {
    case "index":
      return await run(exchange, {
        kind: "declare",
        declaration: { action: "drop_index", prefix, fields, ...index },
      });
    case "quota":
      return await changeAccess(exchange, { step: "quota", prefix });
    case "retention":
      return await run(exchange, { kind: "retention", prefix, rule: undefined });
    case "partition":
      return await run(exchange, {
        kind: "declare",
        declaration: { action: "unset_partitions", prefix },
      });
    case "conflictPolicy":
      return await declarePolicy(exchange, { prefix, kind: "none" });
  }
}

/** The plan has authorized it. `runCommand` would require `admin` on all keys. */
async function run(exchange: MainExchange, command: Command): Promise<number> {
  const { context: { database }, caller: { id: writer }, deadlineMs } = exchange;
  const result = await database.run(command, { deadlineMs, writer });
  return committedOf(exchange, command, result).version;
}

async function changeAccess(
  { context: { cluster }, deadlineMs }: MainExchange,
  change: AccessChange,
): Promise<void> {
  const outcome = await cluster.run({ kind: "access", change }, { deadlineMs });
  if (outcome.isDone) return;
  const message = `Cannot remove the tenant: ${outcome.reason}`;
  throw new RequestError("refused", message, { reason: outcome.code });
}

/** Returns the number of leases that it has revoked. */
async function revokeLeases(
  { context, caller, deadlineMs }: MainExchange,
  owners: ReadonlySet<string>,
): Promise<number> {
  // Leases belong to no key, so their owners select them instead of key permissions.
  const database = context.database as Pick<Database, "read" | "lease">;
  let count = 0;
  for (let after: string | undefined, hasMore = owners.size > 0; hasMore;) {
    const question = { range: {}, limit: leasePageCount, after };
    const page = await database.read("leases", question, { deadlineMs });
    const results = await Promise.all(
      page.leases.filter(({ owner }) => owners.has(owner)).map(({ id: lease }) =>
        database.lease({ op: "revoke", lease, token: caller.id, isAdmin: true }, { deadlineMs })
      ),
    );
    count += results.filter(({ outcome }) => outcome === "done").length;
    after = page.leases.at(-1)?.id;
    hasMore = page.hasMore;
  }
  return count;
}
