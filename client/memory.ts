/**
 * A `fetch` that answers as a node does, from memory, for tests of programs.
 *
 * It knows the routes that the client uses: lists, counts and deletes of ranges, batches, transactions,
 * histories, watches and queues, and conditions and orders, but no other queries or indexes.
 * Each `memory()` is a database of its own.
 *
 * @module
 */
import { checkCall } from "./arguments/checked_calls.ts";
import { expecting, optional } from "./arguments/rules.ts";
import { immediate, optionsOf } from "./arguments/signatures.ts";
import { AnkyloError, refusal } from "./core/errors.ts";
import { renewalLabelOf } from "./locks/lock_fence.ts";
import { type Commit, CommitLog, versionAt, versionOf } from "./in_memory/memory_log.ts";
import { MemoryLeases } from "./in_memory/memory_leases.ts";
import { afterOf, type Listed, matchesOf } from "./in_memory/memory_queries.ts";
import { MemoryQueues } from "./in_memory/memory_queues.ts";
import { revertedLifetime } from "./in_memory/memory_reverts.ts";
import type { Change, MemoryState, Span, Stored } from "./in_memory/memory_state.ts";
import { MemoryWarnings } from "./in_memory/memory_warnings.ts";
import {
  checkAppended,
  checkDeclaredJson,
  meetsCheck,
  numberAfter,
} from "./documents/mutations.ts";
import { JsonCodec } from "./core/numbers.ts";
import type { KeyMutation, Mutation, Preconditions } from "./types/operation_types.ts";
import { mutated, operations } from "./keys/operations.ts";
import { sleep } from "./core/time.ts";
import { isIn } from "./core/wire.ts";

/** Options of {@linkcode memory}. */
export interface MemoryOptions {
  /**
   * Share of the answers that get lost on their way back, from 0 to 1. What was asked for has happened
   * then, as with a real node whose connection breaks.
   */
  readonly loseAnswers?: number;
}

const signature = immediate({
  "options?": optionsOf<MemoryOptions>({
    loseAnswers: optional(
      expecting(
        "a number from 0 to 1",
        (given) => typeof given === "number" && given >= 0 && given <= 1,
      ),
    ),
  }),
});

/** Returns a `fetch` for `connect(url, { fetch: memory() })`. */
export function memory(options: MemoryOptions = {}): typeof fetch {
  checkCall("memory", [...arguments], signature);
  const { loseAnswers = 0 } = options;
  const store = new MemoryStore();
  return async (input, init) => {
    const request = new Request(input, init);
    const body = await request.text();
    const signal = init?.signal ?? request.signal;
    signal.throwIfAborted();
    const waits = store.queues.waiting(request.url);
    while (waits()) await sleep(pollMs, signal);
    const answer = store.answer(request, body, signal);
    if (Math.random() >= loseAnswers) return answer;
    await answer.body?.cancel();
    throw new TypeError("The connection closed before the response arrived");
  };
}

type Fields = Readonly<Record<string, unknown>>;

type BatchOperation = (KeyMutation | { readonly op: "get"; readonly key: string }) & Preconditions;

interface TransactionRequest {
  readonly checks?: readonly Fields[];
  readonly reads?: readonly string[];
  readonly mutations?: readonly Mutation[];
  readonly label?: string;
}

/** Most answers and cursors that are remembered. */
const rememberedCountMax = 10_000;
/** Time between the looks of a take that waits for an item. */
const pollMs = 20;
const historyPath = "/v1/history/";

/** A database in memory. Nothing in it waits, so that each request sees one state. */
class MemoryStore {
  readonly #json = new JsonCodec({ bigint: true });
  readonly #log = new CommitLog();
  readonly #watches = new Set<(commit: Commit) => void>();
  /** Answers to writes, by their `Idempotency-Key`. */
  readonly #answers = new Map<string, unknown>();
  /** Rests of lists, by cursor. */
  readonly #rests = new Map<
    string,
    {
      matches?: Listed[];
      readonly state: MemoryState;
      readonly span: Span;
      readonly versionstamp: string;
      readonly asked: string;
    }
  >();
  readonly #leases = new MemoryLeases({
    remove: (keys) => this.#commit(() => keys.map((key) => [key, "delete"])),
    refusal,
  });
  readonly queues: MemoryQueues = new MemoryQueues({
    get: (key) => this.#values.get(key),
    commit: (make) => this.#commit(make),
    delete: (key) => this.#operate({ op: "delete", key }),
  });
  /** Those of the current request. */
  #warnings = new MemoryWarnings();
  #lastMicros = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  answer({ url, method, headers }: Request, body: string, signal: AbortSignal): Response {
    const { pathname, searchParams } = new URL(url);
    const query = Object.fromEntries(searchParams);
    if ("where" in query) Object.assign(query, { where: searchParams.getAll("where") });
    const name = headers.get("idempotency-key");
    const warnings = this.#warnings = new MemoryWarnings();
    this.#expire();
    try {
      if (pathname === "/v1/watch") return this.#watch(query, signal);
      const known = name === null ? undefined : this.#answers.get(name);
      const route = `${method} ${pathname}`;
      const answer = known ?? this.#leases.answer(route, body) ??
        this.queues.answer(route, query, body) ??
        (pathname.startsWith(historyPath)
          ? this.#history(decodeURIComponent(pathname.slice(historyPath.length)), {
            query,
            headers,
            body,
          })
          : this.#run(route, query, body));
      if (pathname === "/v1/leases") this.#plan();
      if (name !== null) remember(this.#answers, name, answer);
      return new Response(this.#json.stringify(answer), {
        headers: [
          ["content-type", "application/json"],
          ["ankylo-session", this.#version],
          ...warnings.headers,
        ],
      });
    } catch (error) {
      const problem = problemOf(error);
      return Response.json(problem, { status: Number(problem.status), headers: warnings.headers });
    }
  }

  get #values(): MemoryState["values"] {
    return this.#log.state.values;
  }

  /** Version of the last commit. */
  get #version(): string {
    return versionOf(this.#lastMicros);
  }

  #run(route: string, query: Fields, body: string): unknown {
    switch (route) {
      case "GET /v1/kv":
        return this.#list(query);
      case "DELETE /v1/kv": {
        if ((query.all === "true") === !!(query.prefix || query.start || query.end)) {
          throw refusal(400, "invalid_request", "Cannot delete: pass a range, or all=true alone");
        }
        const { state } = this.#log;
        const [start, end] = state.spanOf(query);
        const entries = state.entriesIn([
          start,
          Math.min(end, start + Number(query.limit ?? Infinity)),
        ]);
        const versionstamp = this.#commit(() => entries.map(({ key }) => [key, "delete"]));
        const more = query.limit === undefined ? undefined : end - start > entries.length;
        return { deleted: entries.length, more, versionstamp };
      }
      case "GET /v1/conflicts":
        return { conflicts: [], cursor: null };
      case "POST /v1/batch":
        return {
          results: this.#json.parse<{ operations: BatchOperation[] }>(body).operations.map((one) =>
            this.#operate(one)
          ),
        };
      case "POST /v1/txn":
        return this.#transact(this.#json.parse(body));
      default:
        throw refusal(404, "not_found", `The in-memory client does not support ${route}`);
    }
  }

  #list(query: Fields): Fields {
    const parameter = ["select", "group", "sum", "avg", "min", "max", "explain"]
      .find((name) => name in query);
    if (parameter !== undefined) {
      const detail =
        `The in-memory client does not support ${parameter}: test queries with startTestServer() or openServer()`;
      throw refusal(400, "invalid_request", detail, { parameter });
    }
    const rest = this.#rests.get(String(query.cursor));
    const at = query.at === undefined ? undefined : versionAt(query.at);
    const versionstamp = rest?.versionstamp ?? at ?? this.#version;
    if (query.cursor !== undefined && rest === undefined) {
      throw refusal(410, "cursor_expired", "Cannot continue: the cursor is too old");
    }
    const { prefix = "", start = "", end, reverse = "false", keys_only, where, order } = query;
    const asked = JSON.stringify([prefix, start, end, reverse, keys_only, where, order]);
    const previous = rest?.matches?.[rest.span[0] - 1];
    const isBeforeStart = previous && query.after !== undefined &&
      matchesOf([previous], query).length === 0;
    if (rest && (rest.asked !== asked || isBeforeStart)) {
      const detail = "Cannot read cursor: it belongs to a different query";
      throw refusal(400, "invalid_request", detail, { parameter: "cursor" });
    }
    const state = rest?.state ?? (at === undefined ? this.#log.state : this.#log.stateAt(at));
    if (query.delimiter !== undefined) return { ...foldersOf(state, query), versionstamp };
    const matches = rest?.matches ??
      ((where ?? order) ? matchesOf(state.entriesIn(state.spanOf(query)), query) : undefined);
    const [first, last] = rest?.span ?? (matches ? [0, matches.length] : state.spanOf(query));
    if (query.count_only !== undefined) return { count: last - first, versionstamp };
    const count = Math.min(Number(query.limit ?? 100), last - first);
    const isReverse = query.reverse === "true";
    const cursor = count < last - first ? crypto.randomUUID() : null;
    if (cursor !== null) {
      const span: Span = isReverse ? [first, last - count] : [first + count, last];
      remember(this.#rests, cursor, { state, matches, span, versionstamp, asked });
    }
    const page: Span = isReverse ? [last - count, last] : [first, first + count];
    const entries = matches?.slice(...page) ?? state.entriesIn(page);
    if (isReverse) entries.reverse();
    return { entries, cursor, after: afterOf(entries, query), versionstamp };
  }

  /** Lists the versions of a key or, with a body, reverts it. */
  #history(
    key: string,
    { query, headers, body }: { query: Fields; headers: Headers; body: string },
  ): Fields {
    const missing = () => refusal(404, "key_not_found", "The key has no such version", { key });
    if (body === "") {
      const limit = Number(query.limit ?? 100);
      const cursor = query.cursor as string | undefined;
      const all = this.#log.historyOf(key, { cursor, limit: limit + 1 });
      if (all.length === 0) throw missing();
      const versions = all.slice(0, limit)
        .map((one) =>
          query.values === "false" ? { ...one, value: undefined, valueBase64: undefined } : one
        );
      return {
        key,
        versions,
        cursor: all.length > versions.length ? versions.at(-1)?.versionstamp : null,
      };
    }
    const { revertTo, ...options } = JSON.parse(body);
    const earlier = this.#log.valueAt(key, versionAt(revertTo));
    if (earlier === undefined) throw missing();
    const lifetime = revertedLifetime({ key, earlier, current: this.#values.get(key) }, options);
    const ifMatch = headers.get("if-match")?.replaceAll('"', "");
    const ifNoneMatch = headers.get("if-none-match") ?? undefined;
    const { status, code, detail, ...facts } = this.#operate({
      ...earlier,
      op: "set",
      key,
      ...lifetime,
      ifMatch,
      ifNoneMatch,
    });
    if (status !== 200) throw refusal(Number(status), String(code), String(detail), facts);
    this.queues.noteRevert(key, earlier);
    return facts;
  }

  /** Runs an operation of a batch. Its failure is its own. */
  #operate(operation: BatchOperation): Fields {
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
        throw refusal(412, "precondition_failed", "Cannot write: it has changed", facts);
      }
      const ack = op === "delete" && ifMatch === undefined && this.queues.ackOf(key);
      if (ack) return { status: 200, deleted: true, ...this.#transact({ mutations: [ack] }) };
      const versionstamp = this.#commit((
        version,
      ) => [[key, this.#changed(operation, before, version)]]);
      const { result } = operations[op];
      switch (result) {
        case "version":
          return { status: 200, versionstamp };
        case "number":
          return {
            status: 200,
            versionstamp,
            value: numberAfter(this.#values.get(key), operation),
          };
        case "deleted":
        case "touched":
          return { status: 200, [result]: found !== null, versionstamp };
      }
    } catch (error) {
      return problemOf(error);
    }
  }

  #transact({ checks = [], reads = [], mutations = [], label }: TransactionRequest): Fields {
    // A lost delivery is reported before failed checks.
    const { writes, failedCancels, onCommit } = this.queues.expand(mutations);
    const failedChecks = checks.flatMap((check, at) => this.#holds(check, writes) ? [] : [at]);
    if (failedChecks.some((at) => "token" in checks[at] || "lease" in checks[at])) {
      const detail = "Cannot commit: the lock or lease is no longer held";
      throw refusal(409, "lock_lost", detail, { ok: false, failedChecks });
    }
    if (failedChecks.length > 0) {
      const detail = `Cannot commit: ${failedChecks.length} of the checks failed`;
      throw refusal(409, "check_failed", detail, { ok: false, failedChecks });
    }
    if (failedCancels.length > 0) {
      const detail = "Cannot cancel the job: it is running, dead or gone";
      throw refusal(409, "job_not_waiting", detail, { ok: false, failedCancels });
    }
    const found = reads.map(String).map((key) => {
      const value = this.#values.get(key);
      return value === undefined ? null : { key, ...value };
    });
    const results: unknown[] = [];
    const versionstamp = this.#commit((version) => {
      const after = new Map<string, Change[1]>();
      for (const mutation of writes) {
        const key = String(mutation.key);
        const current = after.get(key) ?? this.#values.get(key);
        const now = this.#changed(
          mutation,
          typeof current === "string" ? undefined : current,
          version,
        );
        after.set(key, now);
        const { result } = operations[mutation.op];
        if (result === "touched") results.push(now !== "delete");
        else if (result === "number") results.push(numberAfter(now as Stored, mutation));
      }
      for (const { op, key } of writes) {
        const last = op === "append" ? after.get(String(key)) : undefined;
        if (typeof last === "object") checkAppended(String(key), last);
      }
      return [...after];
    }, label);
    const answer = { ok: true, versionstamp, reads: found, ...onCommit() };
    return results.length === 0 ? answer : { ...answer, results };
  }

  #changed(mutation: KeyMutation, before: Stored | undefined, versionstamp: string): Change[1] {
    const after = mutated(before, mutation);
    if (after?.lease !== undefined) this.#leases.require(after.lease);
    if (mutation.op === "set") checkDeclaredJson(after);
    return after === undefined ? "delete" : { ...after, versionstamp };
  }

  #holds(check: Fields, mutations: readonly KeyMutation[]): boolean {
    const { key, versionstamp, where, unchangedSince, token, lease } = check;
    if (lease !== undefined) return this.#leases.isLive(String(lease));
    if (unchangedSince !== undefined) {
      return this.#log.since(versionAt(unchangedSince))
        .every(({ changes }) => !changes.some(([key]) => isIn(key, check)));
    }
    const stored = this.#values.get(String(key));
    if (token !== undefined) {
      return stored !== undefined &&
        (stored.versionstamp === token ||
          this.#log.labelOf(stored) === renewalLabelOf(String(token)));
    }
    if (where === undefined) return (stored?.versionstamp ?? null) === versionstamp;
    const holds = meetsCheck(stored, check);
    this.#warnings.ofCheck(check, { stored, mutations });
    return holds;
  }

  /** Applies changes together, and returns their version. */
  #commit(make: (version: string) => readonly Change[], label?: unknown): string {
    const lastMicros = this.#lastMicros;
    this.#lastMicros = Math.max(Date.now() * 1_000, lastMicros + 1);
    const version = this.#version;
    let changes: readonly Change[];
    try {
      // Where there was no value, nothing goes.
      changes = make(version).filter(([key, after]) =>
        typeof after !== "string" || this.#values.get(key)
      ).map(([key, after]) => [key, after, this.#values.get(key)]);
    } catch (error) {
      this.#lastMicros = lastMicros;
      throw error;
    }
    this.#log.add({ version, changes, label });
    this.#leases.noteCommit(changes);
    this.queues.noteCommit(changes);
    for (const tell of this.#watches) tell({ version, changes });
    this.#plan();
    return version;
  }

  /** Removes what has expired. */
  #expire(): void {
    this.#leases.expire();
    const expiries = this.#log.state.expiriesBy(Date.now());
    if (expiries.length > 0) this.#commit(() => expiries);
  }

  /** Watches hear of a value that expires at once; others need no timer. */
  #plan(): void {
    clearTimeout(this.#timer);
    if (this.#watches.size === 0) return;
    const nextMs = Math.min(this.#log.state.nextExpiryMs, this.#leases.nextExpiryMs);
    if (nextMs === Infinity) return;
    const delayMs = Math.max(1, nextMs - Date.now());
    this.#timer = setTimeout(() => {
      this.#expire();
      this.#plan();
    }, Math.min(delayMs, 2 ** 31 - 1));
  }

  #watch(query: Fields, signal: AbortSignal): Response {
    const from = query.from ?? query.at;
    const missed = from === undefined ? [] : this.#log.since(versionAt(from));
    const at = query.at === undefined ? undefined : versionAt(query.at);
    const state = at === undefined ? this.#log.state : this.#log.stateAt(at);
    const encoder = new TextEncoder();
    let stop = () => {};
    const start = (controller: ReadableStreamDefaultController<Uint8Array>) => {
      const send = (type: string, data: object, id?: string) => {
        const name = id === undefined ? "" : `id: ${id}\n`;
        const text = `event: ${type}\n${name}data: ${this.#json.stringify(data)}\n\n`;
        controller.enqueue(encoder.encode(text));
      };
      const tell = ({ version, changes }: Commit) => {
        const own = changes.filter(([key]) => isWanted(key, query));
        own.forEach(([key, after, before], at) => {
          const id = at === own.length - 1 ? version : undefined;
          const prev = query.prev === "true" ? before ?? null : undefined;
          if (typeof after !== "string") send("set", { key, ...after, prev }, id);
          else send(after, { key, versionstamp: version, prev }, id);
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
        for (const entry of state.entriesIn(state.spanOf(query))) send("set", entry);
        if (at !== undefined) send("progress", { versionstamp: at }, at);
      }
      missed.forEach(tell);
      this.#watches.add(tell);
      progress();
      this.#plan();
    };
    const body = new ReadableStream<Uint8Array>({ start, cancel: () => stop() });
    return new Response(body, { headers: { "content-type": "text/event-stream" } });
  }
}

function isWanted(key: string, query: Fields): boolean {
  return query.key === undefined ? isIn(key, query) : key === query.key;
}

/** Answers a list with a delimiter, in one page. */
function foldersOf(state: MemoryState, query: Fields): Fields {
  const { prefix = "", delimiter } = query;
  const [folders, entries]: Fields[][] = [[], []];
  for (let [position, end] = state.spanOf(query); position < end;) {
    const [{ key }] = state.entriesIn([position, position + 1]);
    const at = key.indexOf(String(delimiter), String(prefix).length);
    const folder = at < 0 ? undefined : { prefix: key.slice(0, at) + delimiter };
    if (folder) folders.push(folder);
    else entries.push({ key });
    position = folder ? state.spanOf(folder)[1] : position + 1;
  }
  return { folders, entries, next: null };
}

function problemOf(error: unknown): Fields {
  if (error instanceof AnkyloError && error.problem) return error.problem;
  throw error;
}

function remember<Kept>(kept: Map<string, Kept>, name: string, value: Kept): void {
  kept.set(name, value);
  for (const [oldest] of kept) {
    if (kept.size <= rememberedCountMax) break;
    kept.delete(oldest);
  }
}
