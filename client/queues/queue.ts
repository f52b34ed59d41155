/**
 * `db.queue()`, and the `enqueue` and `ack` of transactions.
 *
 * @module
 */
import { checkedJobId, checkedQueueName } from "../core/identifiers.ts";
import type { Write } from "../types/operation_types.ts";
import { optionNamesOf } from "../keys/operations.ts";
import { jsonOf } from "../schemas/schema_writes.ts";
import { parse } from "../schemas/schemas.ts";
import type { CallQueue } from "../keys/call_queue.ts";
import { enqueueOptionsOf } from "../keys/write_arguments.ts";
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
  Purging,
  Queue,
  Retrying,
  Taking,
} from "../types.ts";
import { checkOnly, checkOptions, warnOnce } from "../core/warnings.ts";
import { writeOf } from "../keys/writes.ts";

type Named = { readonly id: string } | string;

const retryOptions = ["attempts", "backoff"];
const enqueueOptions = optionNamesOf("enqueue");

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
  checkOnly("queue", defaults, retryOptions);
  const name = checkedQueueName(key);
  const requests = new QueueCalls(connection, calls, name);
  const during = <Result>(
    [method, ...known]: readonly string[],
    options: Call,
    call: () => Promise<Result>,
  ) =>
    connection.during(async () => {
      checkOptions(`queue.${method}`, options, known);
      return await call();
    });
  const take = async (options: Taking & { readonly limit?: number }) => {
    const { limit, lease, wait, signal, timeout } = options;
    const { items } = await requests.take(limit ?? 1, { lease, wait, signal, timeout });
    const valid: LeasedItem[] = [];
    for (const item of items) {
      await parse(key, item.value).then(
        (value) => {
          const parsed = { ...item, value };
          deliveries.set(parsed, new Delivery(requests, parsed));
          valid.push(parsed);
        },
        // If this fails too, the lease expires.
        (error) => requests.release(item.id, { reason: reasonOf(error) }).catch(() => {}),
      );
    }
    return limit === undefined ? valid[0] : valid;
  };
  const add = (method: string, value: unknown, rest: [options?: Enqueuing & Call]) =>
    connection.during(async () => {
      const options =
        enqueueOptionsOf(`queue.${method}`, rest, { payload: value, known: enqueueOptions }) ?? {};
      checkOptions(`queue.${method}`, options, enqueueOptions);
      const operation = operationOf(key, value, { defaults, options });
      return await requests.add(jsonOf(operation, connection), options);
    });
  const queue: Queue = {
    name,
    get dead() {
      const dead = `${name}/dead`;
      return queueOf({ connection, calls }, typeof key === "string" ? dead : { ...key, key: dead });
    },
    add: (value, ...rest) => add("add", value, rest).then(({ id }) => id),
    addJob: (value, ...rest) => add("addJob", value, rest),
    take: (options = {}) =>
      during(["take", "lease", "wait", "limit"], options, () => take(options)) as Promise<never>,
    ack: (item, options = {}) =>
      during(["ack"], options, () => deliveryOf(requests, item).ack(options)),
    release: (item, options = {}) =>
      during(
        ["release", "reason", "delay", "dead", "interrupted", "refused"],
        options,
        () => deliveryOf(requests, item).release(options),
      ),
    extend: (item, lease, options = {}) =>
      during(["extend"], options, () => deliveryOf(requests, item).extend(lease, options)),
    job: (jobId, options = {}) => during(["job"], options, () => requests.job(jobId, options)),
    cancel: (jobId, options = {}) =>
      during(["cancel", "state"], options, () => requests.cancel(jobId, checkedCancel(options))),
    peek: (options = {}) =>
      during(
        ["peek", "limit"],
        options,
        async () => (await requests.inspect({ peek: options.limit ?? 100 }, options)).items,
      ),
    stats: (options = {}) =>
      during(
        ["stats", "fresh"],
        options,
        async () => (await requests.inspect({ fresh: options.fresh }, options)).stats,
      ),
    redrive: (options = {}) =>
      during(["redrive", "limit", "id"], options, () => requests.redrive(options)),
    purge: (options = {}) =>
      connection.during(async () => await requests.purge(checkedPurge(options))),
    adopt: (cluster, options = {}) =>
      during(["adopt", "force"], options, () => requests.adopt(cluster, options)),
    work(handler, options = {}) {
      checkOnly("queue.work", options, ["concurrency", "lease", "signal", "onError"]);
      return startWorker(requests, { key, handler, options });
    },
  };
  origins.set(queue, { key, defaults, requests });
  return queue;
}

/** Returns the mutation behind `enqueue`. @param owner Names the builder in warnings. */
export function enqueueOf(
  target: Key | Queue<unknown, never>,
  value: unknown,
  { owner, rest }: { readonly owner: string; readonly rest: [options?: Enqueuing] },
): Write<"enqueue"> {
  const options =
    enqueueOptionsOf(`${owner}.enqueue`, rest, { payload: value, known: enqueueOptions }) ?? {};
  checkOnly(`${owner}.enqueue`, options, enqueueOptions);
  const { key, defaults } = origins.get(target as object) ?? { key: target as Key, defaults: {} };
  return operationOf(key, value, { defaults, options });
}

/** Returns the mutation behind a commit's `cancel`. @throws {AnkyloError} `invalid`. */
export function cancelOf(
  target: Key | Queue<unknown, never>,
  jobId: string,
  options: Cancelling = {},
): Write<"cancel"> {
  checkOnly("cancel", options, ["state"]);
  const key = origins.get(target as object)?.key ?? target as Key;
  return writeOf({ op: "cancel", key, given: checkedJobId(jobId) }, checkedCancel(options));
}

/** Returns the delivery behind the arguments of a commit's `ack`. @throws {AnkyloError} `invalid`. */
export function ackOf(target: object, item?: Named): Delivery {
  const requests = origins.get(target)?.requests;
  const delivery = requests ? item && deliveryOf(requests, item) : deliveries.get(target);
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

/** Ignoring a job's state would cancel a running job. Any other `state` may be that of a request context. */
function checkedCancel<Options extends Cancelling>(options: Options): Options {
  const state: unknown = options?.state;
  if (state === "waiting") return options;
  const advice = 'the only condition is { state: "waiting" }';
  const jobState = /^(wait(ing)?|ready|delayed|pending|queued|leased|running|active|dead|failed)$/i;
  if ([options, state].flat().some((one) => typeof one === "string" && jobState.test(one))) {
    throw new AnkyloError("invalid", `Cannot cancel: ${advice}`);
  }
  if (state === undefined) return options;
  warnOnce(`cancel() ignores an unknown state: ${advice}`);
  return { ...options, state: undefined };
}

/** Ignoring an option would delete other jobs than the caller meant. */
function checkedPurge(options: Purging & Call): Purging & Call {
  const known = ["state", "limit", "signal", "timeout", "onCut"];
  const isValid = typeof options === "object" &&
    Object.entries(options).every(([name, value]) => value === undefined || known.includes(name));
  if (isValid) return options;
  throw new AnkyloError("invalid", "Cannot purge: jobs are selected only by { state, limit }");
}

function operationOf(
  key: Key,
  given: unknown,
  { defaults, options }: { readonly defaults: Retrying; readonly options: Enqueuing },
): Write<"enqueue"> {
  const { attempts = defaults.attempts, backoff = defaults.backoff } = options;
  return writeOf({ op: "enqueue", key, given }, { ...options, attempts, backoff });
}
