/**
 * The client of Ankylo. It imports nothing, and runs in Deno, Node 20, Bun and browsers.
 *
 * ```
 * get set delete add ─▶ CallQueue ─▶ /v1/batch ─┐
 * atomic transaction ──────────────▶ /v1/txn ───┼▶ Connection: tries node after node, until `timeout`
 * list count watch ─────────────────────────────┘
 * ```
 *
 * 1. What resolves has happened. Everything else rejects.
 * 2. A write keeps its `Idempotency-Key` and its bytes over all tries, so it happens once.
 * 3. Calls for one key take effect in the order in which they were made.
 * 4. A read never falls behind what this client has seen: each request carries the session.
 *
 * @module
 */

/** A time with its unit. */
export type Duration = `${number}${"ms" | "s" | "m" | "h" | "d"}`;

/** A schema of any library that follows https://standardschema.dev. */
export interface StandardSchemaV1<Input = unknown, Output = Input> {
  /** Its properties. */
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** Result of a schema: a value, or the reasons why there is none. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly { readonly message: string }[] };

/** A key whose value has a schema. */
export interface KeyOf<Schema extends StandardSchemaV1> {
  readonly key: string;
  readonly schema: Schema;
}

/** The keys behind a prefix. Call it with the rest of a key. */
export interface Keys<Schema extends StandardSchemaV1> {
  (rest: string): KeyOf<Schema>;
  readonly prefix: string;
  readonly schema: Schema;
}

/** A key: text, or `user("1")`. */
export type Key = string | KeyOf<StandardSchemaV1>;

/** A range of keys, in the order of their UTF-8 bytes. `start` is in, `end` is out. */
export type Range = Keys<StandardSchemaV1> | {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
};

/** Type of the values that are read from a key or a range. */
export type Value<Named> = Named extends
  { readonly schema: StandardSchemaV1<unknown, infer Output> } ? Output
  : unknown;

/** Type of the values that can be written to a key. */
export type Input<Named> = Named extends { readonly schema: StandardSchemaV1<infer Given, unknown> }
  ? Given
  : unknown;

/** Options of every call. */
export interface Call {
  /** Ends the call: it rejects with the signal's reason. */
  readonly signal?: AbortSignal;
  /** Time for the call with all its tries. */
  readonly timeout?: Duration;
}

/** Options of a read. */
export interface Reading extends Call {
  /** Lets any node answer that is no further behind. Left out, the read sees the newest. */
  readonly maxStaleness?: Duration;
}

/** A stored value. */
export interface Entry<Stored = unknown> {
  readonly key: string;
  readonly value: Stored;
  /** Version of the write. Later ones are greater, as text too. */
  readonly version: string;
  readonly expiresAt: Date | null;
}

/** Change of a key. */
export type Change<Stored = unknown> =
  | ({ readonly type: "set" } & Entry<Stored>)
  | { readonly type: "delete" | "expire"; readonly key: string; readonly version: string };

/** Entries of a range, page by page. */
export interface Entries<Stored> extends AsyncIterable<Entry<Stored>> {
  toArray(): Promise<Entry<Stored>[]>;
}

/** Values of a range, kept up to date. The keys do not have the prefix of the range. */
export interface Mirror<Stored> extends ReadonlyMap<string, Stored>, AsyncDisposable {
  /** Time at which a node was heard last: some seconds ago at most, unless none can be reached. */
  readonly heardAt: Date;
}

/** Writes that happen together or not at all. */
export interface Atomic {
  /** Requires a version of a key; null: no value. */
  check(key: Key, version: string | null): this;
  set<K extends Key>(key: K, value: Input<K>, options?: { readonly ttl?: Duration }): this;
  delete(key: Key): this;
  add(key: Key, n?: number): this;
  min(key: Key, n: number): this;
  max(key: Key, n: number): this;
  /** Returns the new version. */
  commit(options?: Call): Promise<string>;
}

/** One run of a transaction. It reads one version, and what it has written itself. */
export interface Transaction {
  get<K extends Key>(key: K): Promise<Value<K> | undefined>;
  set<K extends Key>(key: K, value: Input<K>, options?: { readonly ttl?: Duration }): this;
  delete(key: Key): this;
  add(key: Key, n?: number): this;
}

/** A lock that is held. */
export interface HeldLock {
  /** Grows with every holder. */
  readonly token: string;
  /** Aborts when the lock is lost, or the caller gives up. */
  readonly signal: AbortSignal;
}

/**
 * A connection to a node or a cluster. Disposing of it waits for the calls under way, but not for lists,
 * watches and locks.
 */
export interface Client extends AsyncDisposable {
  get<K extends Key>(key: K, options?: Reading): Promise<Value<K> | undefined>;
  getEntry<K extends Key>(key: K, options?: Reading): Promise<Entry<Value<K>> | undefined>;
  /** Returns the new version. `ifVersion: null` writes only where there is no value. */
  set<K extends Key>(
    key: K,
    value: Input<K>,
    options?: Call & { readonly ttl?: Duration; readonly ifVersion?: string | null },
  ): Promise<string>;
  /** Tells whether there was a value. */
  delete(key: Key, options?: Call & { readonly ifVersion?: string }): Promise<boolean>;
  /** Returns the new number. `window` is a ttl that counts from the first `add`. */
  add(
    key: Key,
    n?: number,
    options?: Call & { readonly ttl?: Duration; readonly window?: Duration },
  ): Promise<number>;
  /** Gives a value another time to live. Tells whether there was one. */
  touch(key: Key, ttl: Duration, options?: Call): Promise<boolean>;
  /** Lists a range as it is at one moment. `after` is the last key of the page before. */
  list<R extends Range>(
    range: R,
    options?: Reading & {
      readonly limit?: number;
      readonly reverse?: boolean;
      readonly after?: string;
    },
  ): Entries<Value<R>>;
  count(range: Range, options?: Reading): Promise<number>;
  /** Returns the number of keys that were deleted. */
  deleteAll(range: Range, options?: Call): Promise<number>;
  /** Tells of every change after the version `from`; left out, from now on. */
  watch<R extends Range>(
    range: R,
    options?: Call & { readonly from?: string },
  ): AsyncIterable<Change<Value<R>>>;
  mirror<R extends Range>(range: R, options?: Call): Promise<Mirror<Value<R>>>;
  atomic(): Atomic;
  /** Runs until nobody else has changed what it read. */
  transaction<T>(run: (tx: Transaction) => T | Promise<T>, options?: Call): Promise<T>;
  /** Runs while it holds a lock. Without `wait` it waits for the lock as long as it takes. */
  lock<T>(
    name: string,
    run: (lock: HeldLock) => T | Promise<T>,
    options?: Call & { readonly lease?: Duration; readonly wait?: Duration },
  ): Promise<T>;
  /** Highest version that this client has seen, for `connect` in another place. */
  readonly session: string;
}

/** Options of {@linkcode connect}. */
export interface ConnectOptions {
  /** Access token. */
  readonly token?: string;
  /** Time for each call with all its tries; "10s" if left out. */
  readonly timeout?: Duration;
  /** Session of another client: reads see at least what that one saw. */
  readonly session?: string;
  /** Sends the requests: `memory()` in tests. */
  readonly fetch?: typeof fetch;
}

/** Reason why a call was not done. */
export type ErrorCode =
  /** A condition did not hold. */
  | "conflict"
  /** The call can never work as it is. A schema's issues are in `problem`. */
  | "invalid"
  /** The token is missing, or may not do this. */
  | "denied"
  /** That version is not kept any more. */
  | "gone"
  /** Nothing was applied, and every try until `timeout` failed. */
  | "unavailable"
  /** The write may have been applied. */
  | "unknown"
  /** The server is at fault. */
  | "failed";

/** The server's own words about an error, or a schema's. */
export interface Problem {
  readonly code: string;
  readonly [detail: string]: unknown;
}

/** Rejection of a call. */
export class AnkyloError extends Error {
  override readonly name = "AnkyloError";
  readonly code: ErrorCode;
  readonly problem?: Problem;

  constructor(code: ErrorCode, message: string, problem?: Problem, cause?: unknown) {
    super(message, { cause });
    this.code = code;
    this.problem = problem;
  }

  /** True if nothing was applied and the same call may succeed later. */
  get retryable(): boolean {
    return this.code === "unavailable";
  }
}

/** Connects to the nodes at some URLs: to one of them, and to the next if it does not answer. */
export function connect(urls: string | readonly string[], options: ConnectOptions = {}): Client {
  const connection = new Connection([urls].flat(), options);
  const queue = new CallQueue(connection);
  const db: Client = {
    get session() {
      return connection.session;
    },
    get: async (key, options) => (await db.getEntry(key, options))?.value,
    async getEntry(key, options = {}) {
      const { maxStaleness } = options;
      const found = await queue.add(
        { op: "get", key },
        options,
        maxStaleness && pathOf(batchPath, { maxStaleness }),
      );
      return found.status === 200 ? entryOf(key, found) : undefined;
    },
    async set(key, given, options = {}) {
      const { ttl, ifVersion } = options;
      const ifMatch = ifVersion ?? undefined;
      const ifNoneMatch = ifVersion === null ? "*" : undefined;
      return (await queue.add({ op: "set", key, given, ttl, ifMatch, ifNoneMatch }, options))
        .versionstamp;
    },
    async delete(key, options = {}) {
      const { deleted } = await queue.add(
        { op: "delete", key, ifMatch: options.ifVersion },
        options,
      );
      return deleted === true;
    },
    async add(key, value = 1, options = {}) {
      const { ttl, window } = options;
      return (await queue.add({ op: "add", key, value, ttl, window }, options)).value as number;
    },
    touch: async (key, ttl, options = {}) =>
      !!(await queue.add({ op: "touch", key, ttl }, options)).touched,
    list(range, options = {}) {
      const pages = pagesOf(connection, range, options);
      const entries = async function* () {
        for await (const page of pages) {
          for (const found of page.entries) if (found.key) yield await entryOf(range, found);
        }
      }();
      const toArray = async () => {
        const all = [];
        for await (const entry of entries) all.push(entry);
        return all;
      };
      return Object.assign(entries, { toArray });
    },
    count: (range, options = {}) =>
      connection.during(async () => {
        const { maxStaleness } = options;
        return (await ask(connection, { ...range, maxStaleness, count_only: true }, options)).count;
      }),
    deleteAll: (range, options = {}) =>
      connection.during(async () => {
        for (let count = 0;;) {
          const query = { ...range, limit: 10_000 };
          const { deleted, more } = await ask(connection, query, options, "DELETE");
          count += deleted;
          if (!more) return count;
        }
      }),
    async *watch(range, options = {}) {
      for await (const { changes } of follow(connection, range, options, options.from)) {
        for (const change of changes) {
          const { type, key, versionstamp: version } = change;
          yield type === "set" ? { type, ...await entryOf(range, change) } : { type, key, version };
        }
      }
    },
    mirror: (range, options) => mirrorOf(connection, range, options),
    atomic: () => changesOver(connection),
    transaction: (run, options) => connection.during(() => transact(connection, run, options)),
    lock: (name, run, options) => holdLock(db, name, run, options),
    async [Symbol.asyncDispose]() {
      while (!queue.isIdle || connection.callCount > 0) await pauseBefore(0);
      connection.closing.abort(new AnkyloError("invalid", "Cannot call a closed client"));
      await connection.search;
    },
  };
  return db;
}

/** Names the keys behind a prefix, and the schema of their values. */
export function keys<Schema extends StandardSchemaV1>(
  prefix: string,
  schema: Schema,
): Keys<Schema> {
  return Object.assign((rest: string) => ({ key: prefix + rest, schema }), { prefix, schema });
}

/** Milliseconds that only grow. */
const now = () => performance.now();

function millisecondsOf(duration: Duration): number {
  const unitsMs: Record<string, number> = { ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
  const durationMs = parseInt(duration) * unitsMs[duration.replace(/^\d+/, "")];
  if (durationMs >= 0) return durationMs;
  throw new AnkyloError("invalid", `Cannot read the time ${duration}`);
}

/** Pauses before another try: longer each time, and not as long as others do. */
function pauseBefore(tryCount: number, pauseMsMax = Infinity): Promise<void> {
  return new Promise((resolve) => {
    const pauseMs = Math.random() * Math.min(250, 20 * 2 ** tryCount);
    setTimeout(resolve, Math.min(pauseMs, Math.max(0, pauseMsMax + 1)));
  });
}

/** A controller that aborts by itself after a time, or with other signals. `clear` lets go of them. */
type Alarm = AbortController & { clear(): void };

function alarm(delayMs: number, ...others: (AbortSignal | undefined)[]): Alarm {
  const controller = new AbortController();
  const ring = () => controller.abort(others.find((other) => other?.aborted)?.reason);
  // A timer cannot wait for longer.
  const timer = delayMs < 2 ** 31 ? setTimeout(ring, delayMs) : undefined;
  for (const other of others) {
    other?.addEventListener("abort", ring);
    if (other?.aborted) ring();
  }
  return Object.assign(controller, {
    clear() {
      clearTimeout(timer);
      for (const other of others) other?.removeEventListener("abort", ring);
    },
  });
}

/** An entry, the result of an operation, an event or a problem, as the server writes it. */
interface Shown {
  readonly status: number;
  readonly code?: string;
  readonly detail?: string;
  readonly retryable?: boolean;
  readonly key: string;
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly versionstamp: string;
  readonly expiresAt: string | null;
  readonly deleted?: boolean;
  readonly touched?: boolean;
}

/** Returns the error that a problem of the server stands for. */
function errorOf(problem: Shown, isWrite?: boolean): AnkyloError {
  const { status, code = "", detail = `Status ${status}`, retryable } = problem;
  const finalCodes: Record<number, ErrorCode> = {
    401: "denied",
    403: "denied",
    409: "conflict",
    410: "gone",
    412: "conflict",
  };
  const own = status < 500 && status !== 408 && status !== 429
    ? finalCodes[status] ?? "invalid"
    : isWrite && !retryable
    ? "unknown"
    : status === 500
    ? "failed"
    : "unavailable";
  return new AnkyloError(own, detail, { ...problem, code });
}

/** Tells whether another try would change nothing: conflict, invalid, denied, gone. */
function isFinal(error: unknown): boolean {
  // The host's own errors have no code, or one in capitals.
  return /^[cidg]/.test((error as AnkyloError).code);
}

function isConflict(error: unknown): error is AnkyloError {
  return error instanceof AnkyloError && error.code === "conflict";
}

/** Options with the time at which a call ends. */
export type Timed = Call & { readonly endsAt?: number };

/** A request for a route of the HTTP API, with all its tries. */
export interface RouteRequest<Answer> {
  /** Path and query. */
  readonly path: string;
  /** POST with a body and GET without, if left out. */
  readonly method?: string;
  /** Headers in lower case, in place of those for JSON. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** Gives the request an `Idempotency-Key`, unless it has one. */
  readonly isWrite?: boolean;
  /** Asks this node and no other. */
  readonly url?: string;
  readonly options: Timed;
  /**
   * Reads the answer; the JSON in it by default. If that fails, there is another try. `doubt` is the failure of an
   * earlier try that may have been applied.
   */
  readonly read?: (answer: Response, doubt: unknown) => Answer | Promise<Answer>;
  /**
   * Ends the tries, in place of `timeout`. Such a request goes as it is to the URLs that were given:
   * without a time limit, a session or a search for the leader.
   */
  readonly isLast?: (failure: AnkyloError, tryCount: number) => boolean;
}

/** A part of the answer to `GET /v1/cluster`. */
interface ClusterView {
  readonly clusterId: string;
  readonly node: string;
  readonly dataLeader: string | null;
  readonly members: readonly { readonly name: string; readonly url: string | null }[];
}

const jsonHeaders = {
  "content-type": "application/json",
  // Programs are near: to compress takes longer than to send. Browsers do not let this through.
  "accept-encoding": "identity",
};

/** Time for the tries of a write. The cluster forgets an `Idempotency-Key` after twice as long. */
const writeMsMax = 300_000;

/** The session of a client that has seen nothing. */
const noSession = "0".repeat(20);

/** The nodes, and all that a client knows of them. Tools call any route through it. */
export class Connection {
  /** Highest version seen. */
  session: string;
  /** Aborted when the client is closed. */
  readonly closing = new AbortController();
  /** Search for the leader, which nobody waits for but at the end. */
  search: Promise<void> | undefined;
  /** Number of calls that run in `during`. */
  callCount = 0;
  readonly #options: ConnectOptions;
  readonly #urls: readonly string[];
  /** Number of failures: each moves on to the next URL. */
  #failureCount = 0;
  /** URL of the leader, if it is known and can be reached. */
  #leader: string | undefined;
  /** Time from which the leader is looked for again. A short program need not know it. */
  #searchAt = now() + 1_000;
  /** Beginning of the idempotency keys. */
  readonly #name = crypto.getRandomValues(new Uint32Array(4)).join("-");
  #writeCount = 0;

  constructor(urls: readonly string[], options: ConnectOptions) {
    this.#urls = urls.map((url) => url.replace(/\/$/, ""));
    this.#options = options;
    this.session = options.session ?? noSession;
  }

  get #nextUrl(): string {
    return this.#urls[this.#failureCount % this.#urls.length];
  }

  /** Returns the time at which a call ends. */
  endOf({ timeout = this.#options.timeout, endsAt }: Timed): number {
    return endsAt ?? now() + (timeout ? millisecondsOf(timeout) : 10_000);
  }

  /** Runs a call for which the end of the client waits. */
  during<Result>(call: () => Promise<Result>): Promise<Result> {
    this.callCount++;
    return call().finally(() => this.callCount--);
  }

  /** Notes a version that the client has seen. */
  saw(version: string | null): void {
    if (version && version > this.session) this.session = version;
  }

  /** Sends a request to node after node, until one answers or the time is over. */
  async send<Answer>(request: RouteRequest<Answer>): Promise<Answer> {
    const { path, body, method = body && "POST", isWrite, read, options, isLast } = request;
    // Any node can answer these as well as the leader.
    const isStale = isLast || /consistency|watch|cluster/.test(path);
    const { signal } = options;
    const endsAt = Math.min(
      isLast ? Infinity : this.endOf(options),
      isWrite ? now() + writeMsMax : Infinity,
    );
    const { token, fetch = globalThis.fetch } = this.#options;
    const headers: Record<string, string> = { ...request.headers ?? jsonHeaders };
    if (token) headers.authorization = `Bearer ${token}`;
    if (isWrite) headers["idempotency-key"] ??= `${this.#name}-${this.#writeCount++}`;
    if (!isStale && now() > this.#searchAt) {
      this.#searchAt = now() + 10_000;
      this.search = this.#findLeader().catch(() => {});
    }
    let doubt: unknown;
    for (let tryCount = 0;; tryCount++) {
      this.closing.signal.throwIfAborted();
      const url = request.url || (!isStale && !tryCount && this.#leader) || this.#nextUrl;
      // A node that is gone must not take all the time, nor a slow line end each try.
      const tryMs = Math.max(1, Math.min(endsAt - now(), 1_000 * 2 ** tryCount, 6e5));
      const late = alarm(isLast ? Infinity : tryMs, signal);
      if (!isLast) {
        headers["ankylo-session"] = this.session;
        // The node gives up first, and can tell that nothing was applied.
        headers["ankylo-timeout"] = `${Math.ceil(tryMs * 0.9)}ms`;
      }
      try {
        const answer = await fetch(url + path, {
          method,
          headers,
          body,
          signal: late.signal,
        });
        this.saw(answer.headers.get("ankylo-session"));
        if (answer.ok) return await (read ? read(answer, doubt) : answer.json());
        const problem = await answer.json().catch(() => {});
        // The cluster was restored to before what this client has seen. The program hears of it once.
        if (answer.status === 410 && problem?.header) this.session = noSession;
        throw errorOf({ ...problem, status: answer.status }, isWrite);
      } catch (cause) {
        signal?.throwIfAborted();
        const error = cause instanceof AnkyloError ? cause : new AnkyloError(
          isWrite ? "unknown" : "unavailable",
          `Cannot reach ${url}: ${(cause as Error).cause ?? cause}`,
          undefined,
          cause,
        );
        // A node that checks the token, or a proxy, refuses without a look at earlier tries.
        const isBlind = error.code === "denied" ||
          (error.code === "invalid" && !error.problem?.code);
        if (isFinal(error)) throw isBlind && doubt || error;
        if (error.code === "unknown") doubt ??= error;
        // Several requests may have failed at the same node.
        if (url === this.#nextUrl) this.#failureCount++;
        this.#leader = undefined;
        // The holder of a lock must hear of the failure when its lease ends, not later.
        await pauseBefore(tryCount, endsAt - now());
        if (now() >= endsAt || isLast?.(error, tryCount + 1)) throw doubt ?? error;
      } finally {
        late.clear();
      }
    }
  }

  /** Notes the URL of the leader if it can be reached. Any other node only takes a step more. */
  async #findLeader(): Promise<void> {
    const view = (url: string) =>
      this.send<ClusterView>({
        path: "/v1/cluster",
        url,
        options: { timeout: "1s" },
      });
    const own = this.#nextUrl;
    const { clusterId, dataLeader, members } = await view(own);
    const url = members.find(({ name }) => name === dataLeader)?.url;
    // The token stays on lines like the one that it was given for: http or https.
    if (!url?.startsWith(own.slice(0, 5))) return;
    // The address may be known to other nodes only, and belong to somebody else here.
    const seen = await view(url);
    if (seen.clusterId === clusterId && seen.node === dataLeader) this.#leader = url;
  }
}

const batchPath = "/v1/batch";
const inFlightCountMax = 4;
/** Bounds of a batch. */
const callCountMax = 64;
const lengthMax = 65_536;
/** Number of calls from which a batch is chosen. To look at all for each batch would stall a long queue. */
const frontCountMax = 1_024;

/** A call about one key, on its way into a batch. */
interface KeyCall {
  readonly key: string;
  readonly isWrite: boolean;
  /** Path of the batch: it says how fresh the reads are. */
  readonly path: string;
  readonly signal?: AbortSignal;
  /** Time at which the caller gives up. */
  endsAt: number;
  /** Operation of the batch. Missing while a schema still looks at the value. */
  json?: string;
  resolve(result: Shown): void;
  reject(error: unknown): void;
}

/**
 * Gathers calls into batches.
 *
 * A call goes once no earlier call of its key waits or is on the way. The node keeps the order within
 * a batch.
 */
class CallQueue {
  readonly #connection: Connection;
  #waiting: KeyCall[] = [];
  /** Keys on the way. */
  readonly #busy = new Set<string>();
  #batchCount = 0;
  #isPlanned = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Puts a call at its place. */
  add(operation: Operation, options: Timed, path = batchPath): Promise<Shown> {
    const { signal } = options;
    let giveUp: () => void;
    const result = new Promise<Shown>((resolve, reject) => {
      signal?.throwIfAborted();
      const call: KeyCall = {
        key: nameOf(operation.key),
        isWrite: operation.op !== "get",
        path,
        signal,
        endsAt: this.#connection.endOf(options),
        resolve,
        reject,
      };
      this.#waiting.push(call);
      giveUp = () => reject(signal?.reason);
      signal?.addEventListener("abort", giveUp);
      jsonOf(operation).then((json) => {
        call.json = json;
        this.#plan();
      }, (error) => {
        call.endsAt = 0;
        reject(error);
        this.#plan();
      });
    });
    return signal ? result.finally(() => signal.removeEventListener("abort", giveUp)) : result;
  }

  /** True if no call waits or is on the way. */
  get isIdle(): boolean {
    return this.#waiting.length + this.#batchCount === 0;
  }

  /** Sends what waits once this turn's calls are all there. */
  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    queueMicrotask(() => this.#flush());
  }

  #flush(): void {
    this.#isPlanned = false;
    while (this.#waiting.length > 0 && this.#batchCount < inFlightCountMax && this.#sendNext());
    if (this.#waiting.length > 0) {
      this.#timer ??= setTimeout(() => this.#sweep(), 100);
    } else {
      clearTimeout(this.#timer);
      this.#timer = undefined;
    }
  }

  /** Ends the calls that are over, wherever they wait. */
  #sweep(): void {
    const time = now();
    this.#timer = undefined;
    this.#waiting = this.#waiting.filter((call) => goesOn(call, time));
    this.#flush();
  }

  /** Sends the next batch. @returns False if there is none. */
  #sendNext(): boolean {
    const calls: KeyCall[] = [];
    const blocked = new Set(this.#busy);
    const time = now();
    let length = 0;
    const left = this.#waiting.splice(0, frontCountMax).filter((call) => {
      if (calls.length >= callCountMax) return true;
      if (!goesOn(call, time)) return false;
      const { key, isWrite, path, json, endsAt } = call;
      const first = calls[0] ?? call;
      const isNext = json && !blocked.has(key) && path === first.path &&
        isWrite === first.isWrite && Math.abs(endsAt - first.endsAt) < 100 &&
        length < lengthMax;
      if (!isNext) return blocked.add(key);
      length += json.length;
      this.#busy.add(key);
      return !calls.push(call);
    });
    this.#waiting.unshift(...left);
    if (calls.length === 0) return false;
    const [{ path, isWrite, endsAt }] = calls;
    const end = () => {
      this.#batchCount--;
      for (const { key } of calls) this.#busy.delete(key);
      this.#plan();
    };
    this.#batchCount++;
    this.#connection.send({
      path,
      body: `{"operations":[${calls.map(({ json }) => json)}]}`,
      isWrite,
      options: { endsAt },
      read: async (answer, doubt) => settle(calls, (await answer.json()).results, doubt),
    }).then(end, (error) => {
      for (const { reject } of calls) reject(error);
      end();
    });
    return true;
  }
}

/** Tells whether a call that waits is still wanted. Rejects it if not. */
function goesOn({ signal, endsAt, reject }: KeyCall, time: number): boolean {
  const isOver = signal?.aborted || endsAt < time;
  if (isOver) reject(new AnkyloError("unavailable", "Cannot call in time"));
  return !isOver;
}

/** Settles the calls of a batch. @throws {AnkyloError} if some are worth another try. */
function settle(calls: readonly KeyCall[], results: readonly Shown[], doubt: unknown): void {
  let failure: AnkyloError | undefined;
  const overtaken = overtakenOf(calls, results);
  const open = calls.filter(({ isWrite, resolve, reject }, at) => {
    const result = results[at];
    if (overtaken.has(at)) return reject(new AnkyloError("unknown", "Cannot write in order"));
    if (result.status === 200 || result.code === "key_not_found") return resolve(result);
    const error = errorOf(result, isWrite);
    if (isFinal(error)) return reject(error);
    // All get the same error, so it must not say that nothing was applied.
    if (failure?.code !== "unknown") failure = error;
    return true;
  });
  if (!failure) return;
  const keyCount = new Set(calls.map(({ key }) => key)).size;
  if (open.length === calls.length || keyCount === calls.length) throw failure;
  // Another try could bring a write behind a later one of its key.
  for (const { reject } of open) reject(doubt ?? failure);
}

/**
 * Returns the places of the writes that came behind a later one of their key: a try refused them and
 * applied the later one, and its answer got lost.
 */
function overtakenOf(calls: readonly KeyCall[], results: readonly Shown[]): Set<number> {
  const overtaken = new Set<number>();
  const laterVersions = new Map<string, string>();
  for (let at = calls.length; calls[0].isWrite && at-- > 0;) {
    const { key } = calls[at];
    const { status, versionstamp } = results[at];
    if (status !== 200) continue;
    if (versionstamp > (laterVersions.get(key) ?? versionstamp)) overtaken.add(at);
    else laterVersions.set(key, versionstamp);
  }
  return overtaken;
}

function nameOf(key: Key): string {
  return (key as Partial<KeyOf<StandardSchemaV1>>).key ?? key as string;
}

/** Returns what a schema makes of a value; without one, the value. */
async function parse(named: unknown, value: unknown): Promise<unknown> {
  const { schema } = named as { readonly schema?: StandardSchemaV1 };
  if (!schema) return value;
  const result = await schema["~standard"].validate(value);
  if (!result.issues) return result.value;
  const { issues } = result;
  throw new AnkyloError("invalid", issues[0].message, { code: "schema", issues });
}

/** Returns a value as a field of a body. @throws {AnkyloError} if JSON would change it. */
function valueJson(value: unknown): string {
  if (typeof value === "string") return `"value":${JSON.stringify(value)}`;
  if (value instanceof Uint8Array) {
    const text = Array.from(value, (byte) => String.fromCharCode(byte)).join("");
    return `"valueBase64":"${btoa(text)}"`;
  }
  const json = JSON.stringify(value, function (this: Record<string, unknown>, name, shown) {
    const given = this[name];
    const isKept = given === undefined
      // Such a field can be left out.
      ? name && !Array.isArray(this)
      : given === null || Number.isFinite(given) ||
        /^(Object|Array|String|Boolean|undefined)$/.test(
          `${Object.getPrototypeOf(given)?.constructor?.name}`,
        );
    if (isKept) return shown;
    throw new AnkyloError("invalid", `Cannot store ${String(given)}: JSON would change it`);
  });
  return `"value":${json}`;
}

/** Returns the value that an answer shows. */
function valueOf({ value, valueBase64 }: Partial<Shown>): unknown {
  return valueBase64 === undefined
    ? value
    : Uint8Array.from(atob(valueBase64), (character) => character.charCodeAt(0));
}

/** A change of a key, as JSON writes it; `given` is the value of a `set`. */
interface Operation {
  readonly op: string;
  readonly key: Key;
  readonly given?: unknown;
  readonly [field: string]: unknown;
}

/** Returns an operation as JSON, once its schema has let the value pass. */
async function jsonOf(operation: Operation): Promise<string> {
  const { op, key, given } = operation;
  const json = JSON.stringify({ ...operation, key: nameOf(key), given: undefined });
  if (op !== "set") return json;
  const whole = `${json.slice(0, -1)},${valueJson(given)}}`;
  await parse(key, given);
  return whole;
}

/** Returns a way to write together. */
function changesOver(connection: Connection): Changes {
  const checks: object[] = [];
  const mutations: Promise<string>[] = [];
  const change = (operation: Operation) => {
    const mutation = jsonOf(operation);
    // The commit tells of a failure.
    mutation.catch(() => {});
    mutations.push(mutation);
    return changes;
  };
  const changes: Changes = {
    check(key, versionstamp) {
      checks.push({ key: nameOf(key), versionstamp });
      return changes;
    },
    set: (key, given, { ttl } = {}) => change({ op: "set", key, given, ttl }),
    delete: (key) => change({ op: "delete", key }),
    add: (key, value = 1) => change({ op: "add", key, value }),
    min: (key, value) => change({ op: "min", key, value }),
    max: (key, value) => change({ op: "max", key, value }),
    commit: (options) =>
      connection.during(async () => (await changes.send([], options)).versionstamp),
    async send(reads, options = {}) {
      const parts = await Promise.all(mutations);
      return connection.send({
        path: "/v1/txn",
        body: `{"mutations":[${parts}],${JSON.stringify({ checks, reads }).slice(1)}`,
        isWrite: parts.length > 0,
        options,
      });
    },
  };
  return changes;
}

/** Writes of one commit. */
interface Changes extends Atomic {
  /** Commits, and reads some keys as they were before. */
  send(
    reads: readonly string[],
    options?: Timed,
  ): Promise<{ readonly versionstamp: string; readonly reads: readonly (Shown | null)[] }>;
}

/** Runs a transaction until nobody else has changed what it read. */
async function transact<T>(
  connection: Connection,
  run: (tx: Transaction) => T | Promise<T>,
  { signal, timeout }: Call = {},
): Promise<T> {
  const endsAt = connection.endOf({ timeout });
  for (let tryCount = 0;; tryCount++) {
    signal?.throwIfAborted();
    const { tx, commit } = attempt(connection, { signal, endsAt });
    try {
      const result = await run(tx);
      await commit();
      return result;
    } catch (error) {
      if (!isConflict(error) || now() > endsAt) throw error;
    }
    await pauseBefore(tryCount);
  }
}

/** Begins one run of a transaction: every read also checks that the earlier ones still hold. */
function attempt(
  connection: Connection,
  options: Timed,
): { tx: Transaction; commit(): Promise<void> } {
  const seen = changesOver(connection);
  const changes = changesOver(connection);
  // Values as this run leaves them, by key.
  const values = new Map<string, () => unknown>();
  // Keys that are read next, together.
  let wanted: string[] = [];
  let reads: Promise<readonly (Shown | null)[]> = Promise.resolve([]);

  const readNext = async () => {
    const keys = wanted;
    wanted = [];
    const { reads } = await seen.send(keys, options);
    keys.forEach((key, at) => {
      for (const one of [seen, changes]) one.check(key, reads[at]?.versionstamp ?? null);
    });
    return reads;
  };
  const read = (key: string) => {
    const at = wanted.push(key) - 1;
    if (at === 0) reads = reads.then(readNext);
    return reads.then((found) => valueOf(found[at] ?? {}));
  };
  /** Returns a function that reads the value as it is now, once. */
  const valueAt = (key: Key) => {
    const name = nameOf(key);
    let value: Promise<unknown> | undefined;
    const current = values.get(name) ?? (() => value ??= read(name));
    values.set(name, current);
    return current;
  };
  let isWrite = false;
  const keep = (key: Key, value: () => unknown) => {
    isWrite = true;
    values.set(nameOf(key), value);
    return tx;
  };
  const tx: Transaction = {
    async get<K extends Key>(key: K) {
      const value = await valueAt(key)();
      return (value === undefined ? value : await parse(key, value)) as Value<K> | undefined;
    },
    set(key, value, options) {
      changes.set(key, value, options);
      return keep(key, () => value);
    },
    delete(key) {
      changes.delete(key);
      return keep(key, () => undefined);
    },
    add(key, n = 1) {
      const before = valueAt(key);
      changes.add(key, n);
      return keep(key, async () => Number(await before() ?? 0) + n);
    },
  };
  return {
    tx,
    // What was only read has been true together at the last read.
    async commit() {
      await reads;
      if (isWrite) await changes.send([], options);
    },
  };
}

/** Options of a list. */
type Listing = Reading & {
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly after?: string;
};

/** An answer about a range: of a list, a count or a delete. */
interface RangeAnswer {
  readonly entries: readonly Shown[];
  readonly cursor: string | null;
  readonly versionstamp: string;
  readonly count: number;
  readonly deleted: number;
  /** Set if a delete has left some. */
  readonly more: boolean;
}

/** Returns a path with a query: what is undefined is left out. */
function pathOf(
  path: string,
  { schema: _, maxStaleness, ...fields }: Record<string, unknown>,
): string {
  const query = Object.entries({
    ...fields,
    consistency: maxStaleness && "bounded",
    max_staleness: maxStaleness,
  }).filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${encodeURIComponent(`${value}`)}`).join("&");
  return query ? `${path}?${query}` : path;
}

/** Sends a request about a range. */
function ask(
  connection: Connection,
  query: Record<string, unknown>,
  options: Call,
  method?: string,
): Promise<RangeAnswer> {
  return connection.send({
    path: pathOf("/v1/kv", query),
    method,
    isWrite: !!method,
    options,
  });
}

/** Lists a range page by page. All pages show one version. */
async function* pagesOf(
  connection: Connection,
  range: Range,
  options: Listing,
): AsyncGenerator<RangeAnswer> {
  const { limit = Infinity, reverse, after, maxStaleness } = options;
  const rest = after === undefined ? {} : reverse ? { end: after } : { start: `${after}\0` };
  let query: Record<string, unknown> = { ...range, ...rest, maxStaleness, reverse };
  let left = limit;
  let size = 100;
  while (left > 0) {
    const page = await ask(connection, { ...query, limit: Math.min(left, size) }, options);
    const from = now();
    yield page;
    if (!page.cursor) return;
    query = { cursor: page.cursor };
    left -= page.entries.length;
    // A cursor lasts for a minute: who takes long over an entry gets fewer of them.
    size = Math.min(1_000, Math.ceil(size * 20_000 / (now() - from)));
  }
}

/** An event of a watch. */
interface WatchEvent extends Shown {
  readonly type: "set" | "delete" | "expire";
}

/** Changes of one commit, if any; or all entries, for a mirror that begins anew. */
interface News {
  readonly changes: readonly WatchEvent[];
  readonly isWhole?: boolean;
}

/**
 * Follows the changes of a range from node to node, until the client is closed.
 *
 * @param from Version to begin after; null for all entries first, also where too much was missed.
 */
async function* follow(
  connection: Connection,
  range: Range,
  options: Call,
  from: string | null | undefined,
): AsyncGenerator<News> {
  const ending = alarm(Infinity, connection.closing.signal, options.signal);
  const { signal } = ending;
  let version = from;
  let isOpen = false;
  try {
    for (;;) {
      try {
        let isWhole = version === null;
        const start = isWhole ? { initial: true } : { from: version };
        const answer = await connection.send({
          path: pathOf("/v1/watch", { ...range, ...start }),
          options: { ...options, signal },
          read: (answer) => answer,
        });
        isOpen = true;
        for await (const { id, events } of commitsOf(answer, signal)) {
          const changes = events.map(({ type, data }) => ({ ...JSON.parse(data), type })).filter((
            { key },
          ) => key);
          version = id;
          // News that there was none is nothing that reads could fall behind.
          if (changes.length > 0) connection.saw(id);
          yield { changes, isWhole };
          isWhole = false;
        }
      } catch (error) {
        options.signal?.throwIfAborted();
        if (signal.aborted) return;
        if (!isOpen || (isFinal(error) && from !== null)) throw error;
        if (isFinal(error)) version = null;
      }
      await pauseBefore(4);
    }
  } finally {
    ending.clear();
  }
}

/** Events of one commit, or of the state with which a watch begins; none if nothing has changed. */
export interface Commit {
  /** Version after which the watch can go on. */
  readonly id: string;
  /** `data` is JSON as it came. */
  readonly events: readonly {
    readonly type: string;
    readonly id?: string;
    readonly data: string;
  }[];
}

/**
 * Reads the answer of `/v1/watch`. Ends if nothing comes for long: the node may be gone unheard.
 *
 * @throws {AnkyloError} after a reset, with its reason as the code of the problem.
 */
export async function* commitsOf({ body }: Response, signal: AbortSignal): AsyncGenerator<Commit> {
  const reader = (body as ReadableStream<Uint8Array>).getReader();
  const events = [];
  const decoder = new TextDecoder();
  const end = () => void reader.cancel().catch(() => {});
  signal.addEventListener("abort", end);
  try {
    for (let text = ""; !signal.aborted;) {
      // There is news every 5 s, if only that there is none.
      const timer = setTimeout(end, 15_000);
      const { done, value } = await reader.read().finally(() => clearTimeout(timer));
      if (done) return;
      text += decoder.decode(value, { stream: true });
      const parts = text.split("\n\n");
      text = parts.pop() ?? "";
      for (const part of parts) {
        const [, type, id, data] = /event: (\w+)\n(?:id: (\w+)\n)?data: (.+)/s.exec(part) ?? [];
        if (type === "reset") {
          const { reason: code, ...fields } = JSON.parse(data);
          throw errorOf({ ...fields, code, status: code === "vacuumed" ? 410 : 503 });
        }
        if (type && type !== "progress") events.push({ type, id, data });
        // Only the last event of a commit has an id: what is cut comes again whole.
        if (id) yield { id, events: events.splice(0) };
      }
    }
  } finally {
    signal.removeEventListener("abort", end);
    end();
  }
}

async function mirrorOf<R extends Range>(
  connection: Connection,
  range: R,
  options: Call = {},
): Promise<Mirror<Value<R>>> {
  const ending = alarm(Infinity, options.signal);
  const news = follow(connection, range, { ...options, signal: ending.signal }, null);
  const values = new Map<string, Value<R>>();
  const next = async () => {
    const { done, value } = await news.next();
    if (done) return false;
    // A value that its schema refuses is none: the others must not wait for it.
    const entries = await Promise.all(
      value.changes.map((change) => entryOf(range, change).catch(() => undefined)),
    );
    if (value.isWhole) values.clear();
    value.changes.forEach(({ type, key }, at) => {
      const name = key.slice(range.prefix?.length);
      const entry = entries[at];
      if (type === "set" && entry) values.set(name, entry.value);
      else values.delete(name);
    });
    mirror.heardAt = new Date();
    return true;
  };
  const mirror = Object.assign(values, {
    heardAt: new Date(),
    async [Symbol.asyncDispose]() {
      ending.abort();
      ending.clear();
      await running;
    },
  });
  await next();
  const run = async () => {
    while (await next());
  };
  const running = run().catch(() => {});
  return mirror;
}

/** Runs a function while it holds a lock: a key that nobody else can write until its ttl is over. */
async function holdLock<T>(
  db: Client,
  name: string,
  run: (lock: HeldLock) => T | Promise<T>,
  options: Call & { readonly lease?: Duration; readonly wait?: Duration } = {},
): Promise<T> {
  const { lease = "30s", wait, signal, timeout } = options;
  const key = `lock/${name}`;
  const leaseMs = millisecondsOf(lease);
  const waitsUntil = now() + (wait ? millisecondsOf(wait) : Infinity);
  const take = (ifVersion: string | null, call: Timed) =>
    db.set(key, "held", { ...call, ttl: lease, ifVersion });
  let heldFrom = 0;
  let version = "";
  while (!version) {
    heldFrom = now();
    try {
      version = await take(null, { signal, timeout });
    } catch (error) {
      if (!isConflict(error) || heldFrom > waitsUntil) throw error;
      const from = error.problem?.versionstamp as string;
      const late = alarm(waitsUntil - now(), signal);
      const range = { start: key, end: `${key}\0` };
      const changes = db.watch(range, { from, signal: late.signal })[Symbol.asyncIterator]();
      await changes.next().catch(() => pauseBefore(9));
      await changes.return?.();
      late.clear();
    }
  }
  const token = version;
  const lost = alarm(Infinity, signal);
  let renewing = Promise.resolve();
  const timer = setInterval(() => {
    renewing = renewing.then(async () => {
      const from = now();
      version = await take(version, { endsAt: heldFrom + leaseMs });
      heldFrom = from;
    }).catch((error) => lost.abort(error));
  }, leaseMs / 3);
  try {
    return await run({ token, signal: lost.signal });
  } finally {
    clearInterval(timer);
    lost.clear();
    await renewing;
    // If that fails, the lease ends it.
    await db.delete(key, { ifVersion: version }).catch(() => {});
  }
}

async function entryOf<K extends Key | Range>(named: K, found: Shown): Promise<Entry<Value<K>>> {
  const { key, versionstamp, expiresAt } = found;
  return {
    key,
    value: await parse(named, valueOf(found)) as Value<K>,
    version: versionstamp,
    expiresAt: expiresAt === null ? null : new Date(expiresAt),
  };
}
