/**
 * Many watchers of one prefix over etcd's gRPC API. Each must get every put exactly once and in order.
 *
 * The puts are sequential and their values count up, so a watcher needs only a counter.
 *
 * @module
 */
import { bytesFields, GrpcConnection, integerField } from "./grpc_connection.ts";
import { putRequest, varint } from "./grpc_messages.ts";

/** A load of watchers. */
export interface WatchLoad {
  /** The etcd ports. The first gets the puts, and the connections are spread over all. */
  readonly ports: readonly number[];
  readonly connectionCount: number;
  readonly watchCountPerConnection: number;
  readonly putCount: number;
}

/** Field numbers of etcd's WatchResponse, Event and KeyValue. */
const fields = { watchId: 2, created: 3, canceled: 4, events: 11, kv: 2, value: 5 } as const;
const timeoutMs = 120_000;
const digitCount = 8;

/**
 * Returns the milliseconds from the first put until every watcher has the last.
 *
 * @throws if an event is missing, repeated or out of order.
 */
export async function runWatchers(load: WatchLoad): Promise<number> {
  const { ports, connectionCount, watchCountPerConnection, putCount } = load;
  const watcherCount = connectionCount * watchCountPerConnection;
  const prefix = `watched/${crypto.randomUUID()}`;
  using stack = new DisposableStack();
  const failure = Promise.withResolvers<never>();
  // The streams also fail when they are closed at the end.
  failure.promise.catch(() => {});
  /** Confirmations of watches, and events. */
  let receivedCount = 0;
  let goal = { count: Infinity, resolve: (): void => {} };
  const whenAllHave = (eventCount: number): Promise<void> => {
    const { promise, resolve } = Promise.withResolvers<void>();
    goal = { count: watcherCount * (1 + eventCount), resolve };
    if (receivedCount >= goal.count) resolve();
    return Promise.race([promise, failure.promise]);
  };
  const timer = setTimeout(() => {
    failure.reject(new Error(`The watchers got only ${receivedCount} of ${goal.count} messages`));
  }, timeoutMs);
  stack.defer(() => clearTimeout(timer));

  // A WatchCreateRequest begins with two fields of bytes, like a PutRequest: here key and range end.
  const range = putRequest(`${prefix}/`, `${prefix}0`);
  const request = Uint8Array.of(0x0a, ...varint(range.length), ...range);
  const requests = Array.from({ length: watchCountPerConnection }, () => request);
  for (let index = 0; index < connectionCount; index++) {
    const nextEvents = new Map<number, number>();
    stack.use(new GrpcConnection(ports[index % ports.length]))
      .stream("Watch/Watch", requests, (message) => {
        receivedCount += checkResponse(message, nextEvents);
        if (receivedCount >= goal.count) goal.resolve();
      }).catch(failure.reject);
  }
  const writer = stack.use(new GrpcConnection(ports[0]));
  const put = (number: number): Promise<unknown> => {
    const text = String(number).padStart(digitCount, "0");
    return Promise.race([
      writer.call("KV/Put", putRequest(`${prefix}/${text}`, text)),
      failure.promise,
    ]);
  };

  await whenAllHave(0);
  const startMs = performance.now();
  for (let number = 0; number < putCount; number++) await put(number);
  await whenAllHave(putCount);
  const elapsedMs = performance.now() - startMs;
  // One more event exposes a repetition of the last.
  await put(putCount);
  await whenAllHave(putCount + 1);
  return elapsedMs;
}

/**
 * Checks a WatchResponse against the event that each watch of its stream expects next.
 *
 * @returns The number of its events, or 1 if it confirms a new watch.
 */
export function checkResponse(message: Uint8Array, nextEvents: Map<number, number>): number {
  const id = integerField(message, fields.watchId);
  let next = nextEvents.get(id);
  if (integerField(message, fields.canceled) !== 0) throw new Error(`Watch ${id} was canceled`);
  if (next === undefined) {
    if (integerField(message, fields.created) === 0) throw new Error(`Watch ${id} is unknown`);
    nextEvents.set(id, 0);
    return 1;
  }
  const events = bytesFields(message, fields.events);
  for (const event of events) {
    const [value] = bytesFields(bytesFields(event, fields.kv)[0], fields.value);
    const number = value.reduce((sum, digit) => 10 * sum + digit - 0x30, 0);
    if (number !== next) throw new Error(`Watch ${id} got event ${number} instead of ${next}`);
    next++;
  }
  nextEvents.set(id, next);
  return events.length;
}
