/**
 * Queues under links: `POST /v1/queues/{queue}/adopt`, and what other routes do about the jobs of another cluster.
 *
 * @module
 */
import type { Exchange, MainExchange } from "../../../requests/exchange/exchange.ts";
import { keyWriteProblems, route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { type Command, linksOf, policyOf, ShardError, traitsOf } from "../../../node/mod.ts";
import { adopt, isItemId, readWithOwner, requireLocal } from "../../../queues/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  flag,
  integerText,
  nonEmptyText,
  required,
  text,
  unreadable,
} from "../../../formats/fields.ts";
import { keyShown } from "../../../formats/keys.ts";
import { queueItemCountMax } from "../../../formats/limits.ts";
import { itemRoleOf, parseItemName } from "../../../queues/formats/queue_item.ts";
import { described, objectSchema } from "../../../formats/schemas.ts";
import { excerpt, type Write } from "../../../formats/warnings.ts";
import { explainOutage } from "./queue_outage.ts";
import { prefixInPath } from "./queue_requests.ts";
import { storeOf } from "./queue_store.ts";

const readCountAtOnce = 256;

/** The route that adopts jobs. */
export const adoptRoute = route({
  method: "POST",
  path: "/v1/queues/{queue}/adopt",
  operation: "adoptItems",
  traits: traits.dataWrite,
  workload: "batch",
  access: "token",
  summary: "Take over the jobs of a cluster that is lost or no longer linked",
  parameters: {
    from: "Name of the cluster that runs the jobs",
    limit: `Most jobs to adopt; ${queueItemCountMax} by default`,
    after: "Continue after this job",
    force: "Adopt even if that cluster may still be running its jobs",
  },
  query: {
    from: required(nonEmptyText),
    limit: integerText(1, queueItemCountMax),
    after: text,
    force: flag,
  },
  answer: objectSchema("Adopted", {
    adopted: "integer",
    more: described("boolean", "True if further jobs may match"),
    after: described("string|null", "Pass it back, to skip the jobs that were examined"),
  }),
  problems: [...keyWriteProblems, "refused", "key_too_large"],
  async handle(exchange, { from, limit = queueItemCountMax, after, force: isForced = false }) {
    const prefix = prefixInPath(exchange, { ending: "/adopt" });
    if (after !== undefined && !isItemId(after)) {
      throw unreadable({ parameter: "after" }, "it must come from the previous response");
    }
    await checkAdoption(exchange, { prefix, from, isForced });
    const page = await adopt(storeOf(exchange), prefix, { from, limit, after })
      .catch(explainOutage(exchange, prefix));
    exchange.resources.chargeOperations(page.count);
    if (page.count > 0) exchange.wroteKey(page.version, prefix);
    else warnOfRemoteJobs(exchange, prefix, page.otherOwner);
    const more = page.after !== undefined;
    return exchange.answerObject({ adopted: page.count, more, after: page.after ?? null });
  },
});

/** Warns a request that found no job of its own, if another cluster has some. */
export function warnOfRemoteJobs(
  exchange: Exchange,
  prefix: string,
  owner: string | undefined,
): void {
  if (owner === undefined) return;
  exchange.warn(
    "remote_jobs",
    `${excerpt(keyShown(prefix.slice(0, -1)))} has jobs that only the cluster ${owner} runs; ` +
      "use that cluster, or adopt them if it is lost or no longer linked",
  );
}

/**
 * Refuses edits of a job that another cluster runs, since writing its item would adopt it. Returns undefined at once if
 * no item is edited.
 */
export function checkJobEdits(
  exchange: Exchange,
  writes: readonly Write[],
): Promise<void> | undefined {
  return writes.some(isItemEdit) ? checkOwners(exchange, writes.filter(isItemEdit)) : undefined;
}

/**
 * As {@linkcode checkJobEdits}, for a batch. Returns its `refusalOf`, which fails only those edits. They stay in the
 * batch, because the request identity of each operation depends on its position.
 */
export function refusingJobEdits(
  exchange: Exchange,
  operations: readonly Write[],
): Promise<(command: Command) => Error | undefined> | undefined {
  if (!operations.some(isItemEdit)) return undefined;
  // One unavailable shard must leave time for the operations on the others.
  const deadlineMs = (exchange.context.clock.monotonicMs() + exchange.deadlineMs) / 2;
  return findRefusals(exchange, operations.filter(isItemEdit), deadlineMs).then(
    (refusals) => (command) => {
      const writes: readonly Write[] = command.kind === "transaction" ? command.mutations : [];
      const edit = writes.length === 1 ? writes.find(isItemEdit) : undefined;
      return (edit && refusals.get(edit.key)) ?? exchange.quotas.refusalOf?.(command);
    },
  );
}

/** Tells whether a write changes the current value of a key that is named like an item. */
export function isItemEdit(write: Write): write is Required<Write> {
  const { key } = write;
  return key !== undefined && traitsOf(write)?.reads === "value" &&
    parseItemName(key.slice(key.lastIndexOf("/") + 1)) !== undefined;
}

async function checkOwners(exchange: Exchange, edits: readonly Required<Write>[]): Promise<void> {
  const [refusal] = (await findRefusals(exchange, edits, exchange.deadlineMs)).values();
  if (refusal !== undefined) throw refusal;
}

/** Returns an error for each key whose job is remote or cannot be read. */
async function findRefusals(
  exchange: Exchange,
  edits: readonly Required<Write>[],
  deadlineMs: number,
): Promise<Map<string, Error>> {
  const store = storeOf(exchange);
  const refusals = new Map<string, Error>();
  const check = async (key: string): Promise<void> => {
    try {
      const entry = await readWithOwner(store.database, key, { deadlineMs });
      if (entry !== undefined && itemRoleOf(entry) === "job") requireLocal(store, entry);
    } catch (error) {
      if (!(error instanceof RequestError || error instanceof ShardError)) throw error;
      refusals.set(key, error);
    }
  };
  // The write itself reports a missing permission.
  const keys = [...new Set(edits.map(({ key }) => key))]
    .filter((key) => exchange.caller.rights.has("read", key));
  for (let start = 0; start < keys.length; start += readCountAtOnce) {
    if (start > 0) await store.clock.yield();
    await Promise.all(keys.slice(start, start + readCountAtOnce).map(check));
  }
  return refusals;
}

async function checkAdoption(
  { context: { database, node }, deadlineMs }: MainExchange,
  { prefix, from, isForced }: {
    readonly prefix: string;
    readonly from: string;
    readonly isForced: boolean;
  },
): Promise<void> {
  const refusal = (reason: string, why: string): RequestError =>
    new RequestError("refused", `Cannot adopt the jobs of ${from}: ${why}`, { reason });
  const settings = linksOf(await database.catalog({ deadlineMs }), database.abandoned);
  if (!settings?.name) throw refusal("not_linked", "this cluster has never had a link");
  if (from === settings.name) throw unreadable({ parameter: "from" }, "it names this cluster");
  const policy = policyOf(settings, `${prefix}0`);
  if (policy?.kind === "home") {
    throw refusal("has_home", `the home ${policy.home} runs all jobs; reassign it instead`);
  }
  if (isForced) return;
  const { links, clusters } = await node.links.list({ deadlineMs });
  const state = links.find(({ name }) => name === from)?.state;
  // The state of a cluster behind a relay is unknown.
  const isGone = state === "down" || !clusters.some(({ name }) => name === from) && !state;
  if (isGone) return;
  const link = state === undefined
    ? "it is linked through another cluster"
    : `its link is ${state}`;
  throw refusal("still_linked", `${link}, so both could run them; use force if it runs no workers`);
}
