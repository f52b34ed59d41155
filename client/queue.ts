/**
 * `db.queue()`, and the `enqueue` of transactions.
 *
 * @module
 */
import type { CallQueue } from "./call_queue.ts";
import type { Connection } from "./connection.ts";
import { AnkyloError } from "./errors.ts";
import { QueueCalls } from "./queue_calls.ts";
import { reasonOf, startWorker } from "./queue_worker.ts";
import type { Call, Enqueuing, Key, LeasedItem, Queue, Retrying, Taking } from "./types.ts";
import { checkOnly, checkOptions } from "./warnings.ts";
import { jsonOf, nameOf, type Operation, parse } from "./wire.ts";

type Named = { readonly id: string } | string;

const retryOptions = ["attempts", "backoff"];
const enqueueOptions = ["delay", ...retryOptions];

/** The name and the defaults of each queue object, for `enqueue`. */
const origins = new WeakMap<object, { readonly key: Key; readonly defaults: Retrying }>();

/** Returns a queue. Its name may carry a schema, as a key does. */
export function queueOf(
  { connection, calls }: { readonly connection: Connection; readonly calls: CallQueue },
  key: Key,
  defaults: Retrying = {},
): Queue {
  checkOnly("queue", defaults, retryOptions);
  const name = checkedName(key);
  const requests = new QueueCalls(connection, calls, name);
  const during = <Result>(
    [method, ...known]: readonly string[],
    options: Call,
    call: () => Promise<Result>,
  ) => {
    checkOptions(`queue.${method}`, options, known);
    return connection.during(async () => await call());
  };
  const take = async (options: Taking & { readonly limit?: number }) => {
    const valid: LeasedItem[] = [];
    for (const item of await requests.take(options.limit ?? 1, options)) {
      await parse(key, item.value).then(
        (value) => valid.push({ ...item, value }),
        // If this fails too, the lease expires.
        (error) => requests.release(item.id, { reason: reasonOf(error) }).catch(() => {}),
      );
    }
    return options.limit === undefined ? valid[0] : valid;
  };
  const queue: Queue = {
    name,
    get dead() {
      const dead = `${name}/dead`;
      return queueOf({ connection, calls }, typeof key === "string" ? dead : { ...key, key: dead });
    },
    add: (value, options = {}) =>
      during(["add", ...enqueueOptions], options, () => {
        const operation = operationOf(key, value, { defaults, options });
        return requests.add(jsonOf(operation, connection.json), options);
      }),
    take: (options = {}) =>
      during(["take", "lease", "wait", "limit"], options, () => take(options)) as Promise<never>,
    ack: (item, options = {}) => during(["ack"], options, () => requests.ack(idOf(item), options)),
    release: (item, options = {}) =>
      during(
        ["release", "reason", "delay", "dead"],
        options,
        async () => await requests.release(idOf(item), options) !== undefined,
      ),
    extend: (item, lease, options = {}) =>
      during(["extend"], options, async () => {
        const kept = await requests.extend(idOf(item), lease, options);
        if (typeof item === "object" && !Object.isFrozen(item)) Object.assign(item, kept);
        return kept.id;
      }),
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
    work(handler, options = {}) {
      checkOnly("queue.work", options, ["concurrency", "lease", "signal", "onError"]);
      return startWorker(requests, { key, handler, options });
    },
  };
  origins.set(queue, { key, defaults });
  return queue;
}

/** Returns the mutation behind `enqueue`. @param owner Names the builder in warnings. */
export function enqueueOf(
  target: Key | Queue<unknown, never>,
  value: unknown,
  { owner, options = {} }: { readonly owner: string; readonly options?: Enqueuing },
): Operation {
  checkOnly(`${owner}.enqueue`, options, enqueueOptions);
  const { key, defaults } = origins.get(target as object) ?? { key: target as Key, defaults: {} };
  return operationOf(key, value, { defaults, options });
}

function operationOf(
  key: Key,
  given: unknown,
  { defaults, options }: { readonly defaults: Retrying; readonly options: Enqueuing },
): Operation {
  const { delay, attempts = defaults.attempts, backoff = defaults.backoff } = options;
  return { op: "enqueue", key, queue: checkedName(key), given, delay, attempts, backoff };
}

function checkedName(key: Key): string {
  const name = key && nameOf(key);
  // URLs cannot carry the segments `.` and `..`. The server drops one more final slash.
  if (typeof name === "string" && !/^\.{0,2}\/?$|\/\/$|\p{Cs}/u.test(name)) {
    return name.replace(/\/$/, "");
  }
  throw new AnkyloError("invalid", `Cannot use ${JSON.stringify(name)} as the name of a queue`);
}

function idOf(item: Named): string {
  return typeof item === "string" ? item : item?.id;
}
