/**
 * `db.queue()`, and the `enqueue` and `ack` of transactions.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { withChecks } from "../arguments/checked_calls.ts";
import { queueSignatures } from "../arguments/signatures.ts";
import { checkedJobId, checkedQueueName } from "../core/identifiers.ts";
import type { Write } from "../types/operation_types.ts";
import { jsonOf } from "../schemas/schema_writes.ts";
import { parse } from "../schemas/schemas.ts";
import type { CallQueue } from "../keys/call_queue.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { QueueCalls } from "./queue_calls.ts";
import { deliveries, Delivery } from "./queue_delivery.ts";
import { reasonOf } from "./queue_job.ts";
import { startWorker } from "./queue_worker.ts";
import type {
  Call,
  Cancelling,
  Enqueuing,
  Key,
  LeasedItem,
  Queue,
  Retrying,
  Taking,
} from "../types.ts";
import { writeOf } from "../keys/writes.ts";

type Named = { readonly id: string } | string;

/** What each queue object was made from, for `enqueue` and `ack`. */
const origins = new WeakMap<
  object,
  { readonly key: Key; readonly defaults: Retrying; readonly requests: QueueCalls }
>();

/** Returns a queue. Its name may carry a schema, as a key does. */
export function queueOf(
  { connection, calls }: { readonly connection: Connection; readonly calls: CallQueue },
  key: Key,
  defaults: Retrying = {},
): Queue {
  const name = checkedQueueName(key);
  const requests = new QueueCalls(connection, calls, name);
  const during = <Result>(call: () => Promise<Result>) =>
    connection.during(async () => await call());
  // If this fails too, the lease expires.
  const giveUp = ({ id }: LeasedItem, error: unknown) =>
    requests.release(id, { reason: reasonOf(error) }).catch(ignoreFailure);
  const take = async (options: Taking & { readonly limit?: number }) => {
    const { limit, lease, wait, signal, timeout } = options;
    const { items } = await requests.take(limit ?? 1, { lease, wait, signal, timeout });
    const valid: LeasedItem[] = [];
    let inexact: unknown;
    for (const item of items) {
      try {
        connection.json.exact(item.value, name);
      } catch (error) {
        inexact = error;
        await giveUp(item, error);
        continue;
      }
      await parse(key, item.value).then(
        (value) => {
          const parsed = { ...item, value };
          deliveries.set(parsed, new Delivery(requests, parsed));
          valid.push(parsed);
        },
        (error) => giveUp(item, error),
      );
    }
    if (inexact && valid.length === 0) throw inexact;
    return limit === undefined ? valid[0] : valid;
  };
  const add = (value: unknown, options: Enqueuing & Call = {}) =>
    connection.during(async () => {
      const operation = operationOf(key, value, { defaults, options });
      return await requests.add(jsonOf(operation, connection), options);
    });
  const queue: Queue = {
    name,
    get dead() {
      const dead = `${name}/dead`;
      return queueOf({ connection, calls }, typeof key === "string" ? dead : { ...key, key: dead });
    },
    add: (value, options) => add(value, options).then(({ id }) => id),
    addJob: add,
    take: (options = {}) => during(() => take(options)) as Promise<never>,
    ack: (item, options = {}) => during(() => deliveryOf(requests, item).ack(options)),
    release: (item, options = {}) => during(() => deliveryOf(requests, item).release(options)),
    extend: (item, lease, options = {}) =>
      during(() => deliveryOf(requests, item).extend(lease, options)),
    job: (jobId, options = {}) => during(() => requests.job(jobId, options)),
    cancel: (jobId, options = {}) => during(() => requests.cancel(jobId, options)),
    peek: (options = {}) =>
      during(async () => (await requests.inspect({ peek: options.limit ?? 100 }, options)).items),
    stats: (options = {}) =>
      during(async () => (await requests.inspect({ fresh: options.fresh }, options)).stats),
    redrive: (options = {}) => during(() => requests.redrive(options)),
    purge: (options = {}) => during(() => requests.purge(options)),
    adopt: (cluster, options = {}) => during(() => requests.adopt(cluster, options)),
    work: (handler, options = {}) => startWorker(requests, { key, handler, options }),
  };
  origins.set(queue, { key, defaults, requests });
  return withChecks(queue, "queue.", queueSignatures);
}

/** Returns the mutation behind `enqueue`. */
export function enqueueOf(
  target: Key | Queue<unknown, never>,
  value: unknown,
  options: Enqueuing = {},
): Write<"enqueue"> {
  const { key, defaults } = origins.get(target as object) ?? { key: target as Key, defaults: {} };
  return operationOf(key, value, { defaults, options });
}

/** Returns the mutation behind a commit's `cancel`. @throws {AnkyloError} `invalid`. */
export function cancelOf(
  target: Key | Queue<unknown, never>,
  jobId: string,
  options: Cancelling = {},
): Write<"cancel"> {
  const key = origins.get(target as object)?.key ?? target as Key;
  return writeOf({ op: "cancel", key, given: checkedJobId(jobId) }, options);
}

/** Returns the delivery behind the arguments of a commit's `ack`. @throws {AnkyloError} `invalid`. */
export function ackOf(target: object, item?: Named): Delivery {
  const requests = origins.get(target)?.requests;
  const delivery = requests
    ? item && deliveryOf(requests, item)
    : item === undefined && deliveries.get(target);
  if (delivery) return delivery;
  throw new AnkyloError(
    "invalid",
    "Cannot acknowledge: pass a handler's job, one from take(), or a queue and a job's current id",
  );
}

function deliveryOf(requests: QueueCalls, item: Named): Delivery {
  if (typeof item !== "object" || item === null) return new Delivery(requests, { id: item });
  const known = deliveries.get(item);
  // The forks of one connection have the same object.
  const isOwn = known?.calls.connection.endpoints === requests.connection.endpoints &&
    known.calls.name === requests.name;
  if (isOwn) return known;
  const delivery = new Delivery(requests, item);
  if (!known) deliveries.set(item, delivery);
  return delivery;
}

function operationOf(
  key: Key,
  given: unknown,
  { defaults, options }: { readonly defaults: Retrying; readonly options: Enqueuing },
): Write<"enqueue"> {
  const { attempts = defaults.attempts, backoff = defaults.backoff } = options;
  return writeOf({ op: "enqueue", key, given }, { ...options, attempts, backoff });
}
