/**
 * A `fetch` that answers as a node does, from memory, for tests of programs.
 *
 * It knows the routes that the client uses: lists, counts and deletes of ranges, batches, transactions
 * and watches, but no queries. Each `memory()` is a database of its own.
 *
 * @module
 */
import { MemoryLeases } from "./memory_leases.ts";
import { parseDuration } from "./time.ts";
import { inOrder } from "./wire.ts";
import { decimalSum, JsonCodec } from "./numbers.ts";

/** Options of {@linkcode memory}. */
export interface MemoryOptions {
  /**
   * Share of the answers that get lost on their way back, from 0 to 1. What was asked for has happened
   * then, as with a real node whose connection breaks.
   */
  readonly loseAnswers?: number;
}

/** Returns a `fetch` for `connect(url, { fetch: memory() })`. */
export function memory({ loseAnswers = 0 }: MemoryOptions = {}): typeof fetch {
  const store = new MemoryStore();
  return async (input, init) => {
    const request = new Request(input, init);
    const body = await request.text();
    const signal = init?.signal ?? request.signal;
    signal.throwIfAborted();
    const answer = store.answer(request, body, signal);
    if (Math.random() >= loseAnswers) return answer;
    await answer.body?.cancel();
    throw new TypeError("The connection closed before the response arrived");
  };
}

type Fields = Readonly<Record<string, unknown>>;

/** A value with all that is stored with it, as an answer shows it. */
interface Stored extends Fields {
  readonly versionstamp: string;
  readonly expiresAt: string | null;
}

/** A change of a key: its new value, or the reason why it has none. */
type Change = readonly [key: string, after: Stored | "delete" | "expire"];

/** All changes of one version. */
interface Commit {
  readonly version: string;
  readonly changes: readonly Change[];
}

/** Most commits, answers and cursors that are remembered. */
const rememberedCountMax = 10_000;

/** Reason why a request, or one operation of it, is not done. */
class RefusalError extends Error {
  readonly problem: Fields;

  constructor(status: number, code: string, detail: string, facts: Fields = {}) {
    super(detail);
    this.problem = { status, code, detail, retryable: false, ...facts };
  }
}

/** A database in memory. Nothing in it waits, so that each request sees one state. */
class MemoryStore {
  readonly #json = new JsonCodec(true);
  readonly #values = new Map<string, Stored>();
  readonly #commits: Commit[] = [];
  readonly #watches = new Set<(commit: Commit) => void>();
  /** Answers to writes, by their `Idempotency-Key`. */
  readonly #answers = new Map<string, unknown>();
  /** Rests of lists, by cursor. */
  readonly #rests = new Map<string, readonly Fields[]>();
  readonly #leases = new MemoryLeases({
    values: this.#values,
    remove: (keys) => this.#commit(() => keys.map((key) => [key, "delete"])),
    refusal: (status, code, detail) => new RefusalError(status, code, detail),
  });
  #lastMicros = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  answer({ url, method, headers }: Request, body: string, signal: AbortSignal): Response {
    const { pathname, searchParams } = new URL(url);
    const query = Object.fromEntries(searchParams);
    const name = headers.get("idempotency-key");
    this.#expire();
    if (pathname === "/v1/watch") return this.#watch(query, signal);
    const route = `${method} ${pathname}`;
    try {
      const known = name === null ? undefined : this.#answers.get(name);
      const answer = known ?? this.#leases.answer(route, body) ?? this.#run(route, query, body);
      if (pathname === "/v1/leases") this.#plan();
      if (name !== null) remember(this.#answers, name, answer);
      return new Response(this.#json.stringify(answer), {
        headers: { "content-type": "application/json", "ankylo-session": this.#version },
      });
    } catch (error) {
      if (!(error instanceof RefusalError)) throw error;
      return Response.json(error.problem, { status: Number(error.problem.status) });
    }
  }

  /** Version of the last commit. */
  get #version(): string {
    return `${this.#lastMicros.toString(16).padStart(16, "0")}0000`;
  }

  #run(route: string, query: Fields, body: string): unknown {
    switch (route) {
      case "GET /v1/kv":
        return this.#list(query);
      case "DELETE /v1/kv": {
        if (query.prefix === undefined && query.start === undefined && query.end === undefined) {
          throw new RefusalError(400, "invalid_request", "Cannot delete without a range");
        }
        const all = this.#keysIn(query);
        const keys = all.slice(0, Number(query.limit ?? Infinity));
        const versionstamp = this.#commit(() => keys.map((key) => [key, "delete"]));
        const more = query.limit === undefined ? undefined : all.length > keys.length;
        return { deleted: keys.length, more, versionstamp };
      }
      case "GET /v1/conflicts":
        return { conflicts: [], cursor: null };
      case "POST /v1/batch":
        return {
          results: this.#json.parse<{ operations: Fields[] }>(body).operations.map((one) =>
            this.#operate(one)
          ),
        };
      case "POST /v1/txn":
        return this.#transact(this.#json.parse(body));
      default:
        throw new RefusalError(404, "not_found", `The in-memory client does not support ${route}`);
    }
  }

  #list(query: Fields): Fields {
    const parameter = ["where", "order", "select", "group", "sum", "avg", "min", "max", "explain"]
      .find((name) => name in query);
    if (parameter !== undefined) {
      const detail =
        `The in-memory client does not support ${parameter}: test queries with openServer()`;
      throw new RefusalError(400, "invalid_request", detail, { parameter });
    }
    const versionstamp = this.#version;
    const rest = this.#rests.get(String(query.cursor));
    if (query.cursor !== undefined && rest === undefined) {
      throw new RefusalError(410, "cursor_expired", "Cannot continue: the cursor is too old");
    }
    const keys = this.#keysIn(query);
    if (query.count_only !== undefined) return { count: keys.length, versionstamp };
    if (query.reverse === "true") keys.reverse();
    const entries = rest ?? keys.map((key) => ({ key, ...this.#values.get(key) }));
    const limit = Number(query.limit ?? 100);
    const cursor = entries.length > limit ? crypto.randomUUID() : null;
    if (cursor !== null) remember(this.#rests, cursor, entries.slice(limit));
    return { entries: entries.slice(0, limit), cursor, versionstamp };
  }

  /** Runs an operation of a batch. Its failure is its own. */
  #operate(operation: Fields): Fields {
    const { op, ifMatch, ifNoneMatch } = operation;
    const key = String(operation.key);
    const before = this.#values.get(key);
    const found = before?.versionstamp ?? null;
    if (op === "get") {
      return before === undefined
        ? { status: 404, code: "key_not_found", detail: "The key does not exist" }
        : { status: 200, key, ...before };
    }
    const isMet = (ifNoneMatch === undefined || found === null) &&
      (ifMatch === undefined || ifMatch === found || (ifMatch === "*" && found !== null));
    try {
      if (!isMet) {
        const facts = { key, versionstamp: found };
        throw new RefusalError(412, "precondition_failed", "Cannot write: it has changed", facts);
      }
      const versionstamp = this.#commit((
        version,
      ) => [[key, this.#changed(operation, before, version)]]);
      const value = this.#values.get(key)?.value;
      return op === "delete"
        ? { status: 200, deleted: found !== null, versionstamp }
        : op === "touch"
        ? { status: 200, touched: found !== null, versionstamp }
        : { status: 200, versionstamp, value: op === "set" ? undefined : value };
    } catch (error) {
      if (error instanceof RefusalError) return error.problem;
      throw error;
    }
  }

  #transact({ checks = [], reads = [], mutations = [] }: Record<string, Fields[]>): Fields {
    const failedChecks = checks.flatMap(({ key, versionstamp }, at) =>
      (this.#values.get(String(key))?.versionstamp ?? null) === versionstamp ? [] : [at]
    );
    if (failedChecks.length > 0) {
      const detail = `Cannot commit: ${failedChecks.length} of the checks failed`;
      throw new RefusalError(409, "check_failed", detail, { ok: false, failedChecks });
    }
    const found = reads.map(String).map((key) => {
      const value = this.#values.get(key);
      return value === undefined ? null : { key, ...value };
    });
    const results: unknown[] = [];
    const versionstamp = this.#commit((version) => {
      const after = new Map<string, Change[1]>();
      for (const mutation of mutations) {
        const key = String(mutation.key);
        const current = after.get(key) ?? this.#values.get(key);
        const now = this.#changed(
          mutation,
          typeof current === "string" ? undefined : current,
          version,
        );
        after.set(key, now);
        if (mutation.op === "touch") results.push(now !== "delete");
        else if (/^(add|min|max)$/.test(String(mutation.op))) results.push((now as Stored).value);
      }
      return [...after];
    });
    const answer = { ok: true, versionstamp, reads: found };
    return results.length === 0 ? answer : { ...answer, results };
  }

  #changed(operation: Fields, before: Stored | undefined, version: string): Change[1] {
    return this.#leases.attach(operation, before, changed(operation, before, version));
  }

  /** Applies changes together, and returns their version. */
  #commit(make: (version: string) => readonly Change[]): string {
    const lastMicros = this.#lastMicros;
    this.#lastMicros = Math.max(Date.now() * 1_000, lastMicros + 1);
    const version = this.#version;
    let changes: readonly Change[];
    try {
      // Where there was no value, nothing goes.
      changes = make(version).filter(([key, after]) =>
        typeof after !== "string" || this.#values.has(key)
      );
    } catch (error) {
      this.#lastMicros = lastMicros;
      throw error;
    }
    for (const [key, after] of changes) {
      if (typeof after === "string") this.#values.delete(key);
      else this.#values.set(key, after);
    }
    if (this.#commits.push({ version, changes }) > rememberedCountMax) this.#commits.shift();
    for (const tell of this.#watches) tell({ version, changes });
    this.#plan();
    return version;
  }

  /** Removes what has expired. */
  #expire(): void {
    this.#leases.expire();
    const keys = [...this.#values].filter(([, { expiresAt }]) =>
      expiresAt !== null && Date.parse(expiresAt) <= Date.now()
    ).map(([key]) => key);
    if (keys.length > 0) this.#commit(() => keys.map((key) => [key, "expire"]));
  }

  /** Watches hear of a value that expires at once; others need no timer. */
  #plan(): void {
    clearTimeout(this.#timer);
    if (this.#watches.size === 0) return;
    const ends = [...this.#values.values()].flatMap(({ expiresAt }) =>
      expiresAt === null ? [] : [Date.parse(expiresAt)]
    ).concat(this.#leases.ends);
    if (ends.length === 0) return;
    const delayMs = Math.max(1, Math.min(...ends) - Date.now());
    this.#timer = setTimeout(() => {
      this.#expire();
      this.#plan();
    }, Math.min(delayMs, 2 ** 31 - 1));
  }

  #keysIn(query: Fields): string[] {
    return [...this.#values.keys()].filter((key) => isIn(key, query)).sort(inOrder);
  }

  #watch(query: Fields, signal: AbortSignal): Response {
    const { from = this.#version } = query;
    const encoder = new TextEncoder();
    let stop = () => {};
    const start = (controller: ReadableStreamDefaultController<Uint8Array>) => {
      const send = (type: string, data: object, id?: string) => {
        const name = id === undefined ? "" : `id: ${id}\n`;
        const text = `event: ${type}\n${name}data: ${this.#json.stringify(data)}\n\n`;
        controller.enqueue(encoder.encode(text));
      };
      const tell = ({ version, changes }: Commit) => {
        const own = changes.filter(([key]) => isIn(key, query));
        own.forEach(([key, after], at) => {
          const id = at === own.length - 1 ? version : undefined;
          if (typeof after !== "string") send("set", { key, ...after }, id);
          else send(after, { key, versionstamp: version }, id);
        });
      };
      const progress = () => send("progress", { versionstamp: this.#version }, this.#version);
      const timer = setInterval(progress, 5_000);
      const abort = () => {
        stop();
        controller.error(signal.reason);
      };
      signal.addEventListener("abort", abort);
      stop = () => {
        clearInterval(timer);
        signal.removeEventListener("abort", abort);
        this.#watches.delete(tell);
        this.#plan();
      };
      if (query.initial !== undefined) {
        for (const key of this.#keysIn(query)) send("set", { key, ...this.#values.get(key) });
      } else for (const commit of this.#commits) if (commit.version > String(from)) tell(commit);
      this.#watches.add(tell);
      progress();
      this.#plan();
    };
    const body = new ReadableStream<Uint8Array>({ start, cancel: () => stop() });
    return new Response(body, { headers: { "content-type": "text/event-stream" } });
  }
}

/** Returns what an operation makes of a value. @throws {RefusalError} if it does not fit. */
function changed(operation: Fields, before: Stored | undefined, versionstamp: string): Change[1] {
  const { op, value, valueBase64, ttl, window } = operation;
  if (op === "delete") return "delete";
  const life = ttl ?? (before === undefined ? window : undefined);
  const expiresAt = life === undefined ? null : endOf(String(life));
  if (op === "touch") return before ? { ...before, versionstamp, expiresAt } : "delete";
  if (op === "set") {
    const contentType = typeof value === "string" ? "text/plain" : "application/json";
    return valueBase64 === undefined
      ? { value, contentType, versionstamp, expiresAt }
      : { valueBase64, contentType: "application/octet-stream", versionstamp, expiresAt };
  }
  const number = before?.value;
  if ((before !== undefined && !isNumber(number)) || !isNumber(value)) {
    throw new RefusalError(400, "invalid_request", `Cannot ${op}: the value is not a JSON number`);
  }
  return {
    value: !isNumber(number)
      ? value
      : op === "add"
      ? decimalSum(number, value)
      : (number < value) === (op === "min")
      ? number
      : value,
    contentType: "application/json",
    versionstamp,
    expiresAt: expiresAt ?? before?.expiresAt ?? null,
  };
}

function isNumber(value: unknown): value is number | bigint {
  return typeof value === "number" || typeof value === "bigint";
}

function endOf(life: string): string {
  const lifeMs = parseDuration(life);
  if (lifeMs >= 1) return new Date(Date.now() + lifeMs).toISOString();
  throw new RefusalError(400, "invalid_request", `Cannot read ttl: it must be a duration: ${life}`);
}

/** Tells whether a key is in the range that a query names. */
function isIn(key: string, { prefix = "", start = "", end }: Fields): boolean {
  return key.startsWith(String(prefix)) && inOrder(String(start), key) <= 0 &&
    (end === undefined || inOrder(key, String(end)) < 0);
}

function remember<Kept>(kept: Map<string, Kept>, name: string, value: Kept): void {
  kept.set(name, value);
  for (const [oldest] of kept) {
    if (kept.size <= rememberedCountMax) break;
    kept.delete(oldest);
  }
}
