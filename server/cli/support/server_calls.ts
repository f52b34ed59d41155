/**
 * Calls of verbs, on the client's `Connection`: the rules for another try, and failures as `CliError`.
 *
 * A person waits, so a verb does not try until a time is over. It asks each URL once while nodes answer 503.
 * Bulk commands also wait out any number of 429s (`retryOverload`). After a broken connection:
 *
 * | request              | is repeated, because                                              |
 * | -------------------- | ----------------------------------------------------------------- |
 * | read                 | it has no effect                                                  |
 * | write of data        | it has an `Idempotency-Key`, the user's or a new one              |
 * | creation of a token  | it has one too, and only the response has the secret              |
 * | order (`/v1/admin/`) | never; nor does the host, as it gets a connection of its own      |
 *
 * The host's `fetch` may send a request again by itself, and then reports the second failure only. So even
 * "connection refused" does not mean that a write was not done. The first write to each server therefore
 * follows a read that finds it, and a failure after that is `outcome_unknown`.
 *
 * A node that falls silent counts as a broken connection (`watched_fetch.ts`).
 *
 * @module
 */
import {
  AnkyloError,
  classifiedLike,
  Connection,
  isPlaintextBeyondLoopback,
  Liveness,
  type Problem,
  SilenceError,
} from "../../../client/transport.ts";
import { type Clock, SystemClock } from "../../../storage/env/definitions.ts";
import { serverUrl } from "../../config/values.ts";
import { parseExactJson } from "../../formats/exact_json.ts";
import { proxyNote } from "../../formats/proxy.ts";
import { type Fetch, pooledFetch, trustingFetch } from "../../formats/trusting_fetch.ts";
import { copyTypesPreference, plainTypesPreference } from "../../formats/preferences.ts";
import { backoffMs, retryAfterOf } from "./backoff.ts";
import { CliError, exitCodes, oneLine, usageError } from "./cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { listLines } from "./list_stream.ts";
import { unreachableText } from "./network_error.ts";
import { acceptsStream, failoverLimits, lastResortLimits, watchedFetch } from "./watched_fetch.ts";
import type { Method, PathFor, WithQuery } from "./api_paths.ts";

/** A request of a verb. */
export interface ApiRequest {
  readonly method?: Method | "HEAD";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** A body that is sent as JSON. */
  readonly json?: object;
  /** Error statuses that the verb handles itself. */
  readonly accepted?: readonly number[];
  /** Set if the caller retries a 429 itself. */
  readonly handlesOverload?: boolean;
  /** Set for a POST that only reads. An `Idempotency-Key` would send it through the log. */
  readonly isReadOnly?: boolean;
  /** Set for a write whose response cannot be looked up later. Once its outcome is in doubt, it outlasts an election. */
  readonly needsResponse?: boolean;
  /** Ends the request. */
  readonly signal?: AbortSignal;
}

/** A path and a request whose method has a route there. */
export type ApiCall =
  | [path: PathFor<"GET">, request?: ApiRequest & { readonly method?: "HEAD" }]
  | {
    [One in Method]: [path: PathFor<One>, request: ApiRequest & { readonly method: One }];
  }[Method];

/** The servers and the credentials. */
export interface ApiAddress {
  /** One URL or several, separated by commas. */
  readonly url: string;
  /** A function returns the token for the next request. */
  readonly token?: string | (() => string);
  /** PEM of an authority that signs the servers' certificates, beside those that the system trusts. */
  readonly ca?: string;
  /** Sends the token over `http://` beyond loopback. */
  readonly plaintextTokens?: boolean;
}

const unavailableStatus = 503;
const orderPrefix = "/v1/admin/";
/** Tries at each URL for a write whose answers get lost: only an answer tells what became of it. */
const lostWriteTryCount = 5;
/** Rounds over the URLs while a switchover pauses writes: about 3 s. */
const switchoverRoundCount = 25;
/** How long a request with `needsResponse` is repeated after its first attempt that may have been applied. */
const doubtMsMax = 10_000;
const doubtfulCodes: readonly unknown[] = ["outcome_unknown", "deadline_exceeded", "no_leader"];
const overloadNoticeMs = 30_000;

/** The servers that were silent when last used. Later commands of a shell try them last. */
const silentServers = new Set<string>();

/** Calls the routes of one of several servers. */
export class ServerCalls {
  /** The URLs, without a final slash. */
  readonly urls: readonly string[];
  readonly ca: string | undefined;
  /** Probes the servers for which requests wait. */
  readonly liveness: Liveness;
  /** Called for the first answer that leaves out keys which the token may not read. */
  onCut: (() => void) | undefined;
  /** Called for the warnings of the first response that has their code. */
  onWarning: ((text: string) => void) | undefined;
  readonly #token: ApiAddress["token"];
  readonly #connection: Connection;
  /** The URLs at which a server has answered. */
  readonly #found = new Set<string>();
  readonly #pooled: Fetch;
  #hasAnswer = false;
  /** Set if every server has been silent from the start. A command's retries then fail at once. */
  #silence: CliError | undefined;
  #overload: { readonly io: Pick<CliIo, "writeError">; readonly clock: Clock } | undefined;
  #noticedAtMs = -Infinity;

  /** @throws {CliError} for a wrong URL or token. @throws {TypeError} for a wrong certificate. */
  constructor({ url, token, ca, plaintextTokens }: ApiAddress) {
    this.urls = parseUrls(url, ca === undefined ? "http" : "https");
    this.#token = token;
    // `fetch` would repeat it in its error.
    if (/[^\t -~\x80-\xff]/.test(this.token ?? "")) {
      throw usageError(
        "Invalid --token: it contains a character that is not allowed in an HTTP header",
      );
    }
    const exposed = this.urls.find(isPlaintextBeyondLoopback);
    if (this.token !== undefined && exposed !== undefined && plaintextTokens !== true) {
      throw new CliError(
        "plaintext_token",
        `Cannot send a token to ${exposed} without TLS: use https://, or add --plaintext-tokens ` +
          "if a proxy or service mesh encrypts the connection",
        { exitCode: exitCodes.usage },
      );
    }
    this.ca = ca;
    this.#pooled = pooledFetch(ca);
    this.liveness = new Liveness(this.#pooled);
    const isSilent = (url: string) => Number(silentServers.has(url));
    const urls = this.urls.toSorted((left, right) => isSilent(left) - isSilent(right));
    this.#connection = new Connection(urls, {
      token,
      plaintextTokens,
      onWarning: ({ code, message }) => this.onWarning?.(code ? `${code}: ${message}` : message),
      fetch: async (url, given) => {
        const init: RequestInit = { ...given as RequestInit, redirect: "manual" };
        const server = this.urls.find((known) => `${url}`.startsWith(`${known}/`)) ?? "";
        const send = this.#watched(
          this.#pooled,
          server,
          urls.length > 1 || silentServers.has(server),
        );
        if (!isRead(init) && !this.#found.has(server)) {
          const read = { redirect: "manual", signal: init.signal } as const;
          await send(`${server}/livez`, read).then((found) => found.bytes()).catch((cause) => {
            throw new NotSentError(server, cause);
          });
          this.#found.add(server);
        }
        const mayRepeat = isRead(init) || new Headers(init.headers).has("idempotency-key");
        const answer =
          await (mayRepeat ? send(`${url}`, init) : this.#fetchOnce(server, `${url}`, init));
        this.#found.add(server);
        this.#hasAnswer = true;
        silentServers.delete(server);
        if (answer.ok && answer.headers.has("ankylo-cut")) {
          this.onCut?.();
          this.onCut = undefined;
        }
        return answer;
      },
    });
  }

  /** The current token. */
  get token(): string | undefined {
    return (typeof this.#token === "function" ? this.#token() : this.#token) || undefined;
  }

  /** The `Authorization` header, if there is a token. */
  get authorization(): string | undefined {
    return this.token === undefined ? undefined : `Bearer ${this.token}`;
  }

  /** Retries each 429 from now on, without a limit: such a request was not applied. Says so on stderr. */
  retryOverload(io: Pick<CliIo, "writeError">, clock: Clock = new SystemClock()): this {
    this.#overload = { io, clock };
    return this;
  }

  /** Tells the user that the command waits for an overloaded server, at most twice a minute. */
  noteOverload(reason: string): void {
    if (this.#overload === undefined) return;
    const { io, clock } = this.#overload;
    if (clock.monotonicMs() - this.#noticedAtMs < overloadNoticeMs) return;
    this.#noticedAtMs = clock.monotonicMs();
    io.writeError(`the server is overloaded, retrying: ${oneLine(reason)}\n`);
  }

  /** Probes one server. Returns undefined if it responds, or refuses the connection. */
  silenceOf(server: string): Promise<SilenceError | undefined> {
    return this.#watched(this.#pooled, server, true)(`${server}/livez`, { redirect: "manual" })
      .then((response) => response.bytes())
      .then(() => undefined, (error) => error instanceof SilenceError ? error : undefined);
  }

  /** Moves on to the next URL after the stream of a watch has ended. */
  failOver(stream: Response): void {
    this.#connection.failOver(stream);
  }

  /**
   * Sends a request and returns the answer. Unless a stream is requested, the whole body has arrived.
   *
   * @throws {CliError} with the problem's code, `unreachable`, or `outcome_unknown`.
   */
  send(...[path, request = {}]: ApiCall): Promise<Response> {
    const read = acceptsStream(request.headers) ? (answer: Response) => answer : buffered;
    return this.#call(path, { ...request, read });
  }

  /** Sends a request and returns the answer's JSON, with exact numbers. @throws {CliError} as `send`. */
  json<Body = Record<string, unknown>>(...[path, request = {}]: ApiCall): Promise<NoInfer<Body>> {
    const headers = { accept: "application/json", ...request.headers };
    const read = async (answer: Response) => parseExactJson(await answer.text()) as Body;
    return this.#call(path, { ...request, headers, read });
  }

  /** Reads Latin-1 keys in batches. An absent key yields undefined. @throws {CliError} as `send`. */
  async getMany<Entry>(keys: readonly string[]): Promise<(Entry | undefined)[]> {
    if (keys.length === 0) return [];
    const operations = keys.map((key) => ({ op: "get", keyBase64: btoa(key) }));
    const request = { method: "POST", json: { operations }, isReadOnly: true } as const;
    const { results } = await this.json<{ results: (Entry & Problem)[] }>("/v1/batch", request);
    const entries = results.map((result) => result.status === 200 ? result : undefined);
    // A node refuses the gets that do not fit into its response.
    const end = results.findIndex(({ status, code }) => status !== 200 && code !== "key_not_found");
    if (end === 0) throw new CliError(`${results[0].code}`, `${results[0].detail}`);
    return end < 0
      ? entries
      : [...entries.slice(0, end), ...await this.getMany<Entry>(keys.slice(end))];
  }

  /**
   * Yields the entries of a streamed list.
   *
   * @throws {CliError} if the stream breaks off. The entries before are right, but incomplete.
   */
  lines(
    path: WithQuery<"/v1/kv">,
    { withRoleTypes }: { readonly withRoleTypes?: boolean } = {},
  ): AsyncGenerator<string> {
    const headers = {
      accept: "application/x-ndjson",
      ...withRoleTypes && { prefer: `${plainTypesPreference}, ${copyTypesPreference}` },
    };
    return listLines({
      urlCount: this.urls.length,
      open: (path) => this.send(path, { headers }),
      failOver: (stream) => this.failOver(stream),
    }, path);
  }

  async #call<Answer>(
    path: string,
    request: ApiRequest & { read(answer: Response): Answer | Promise<Answer> },
  ): Promise<Answer> {
    for (let failureCount = 1;; failureCount++) {
      try {
        return await this.#callOnce(path, request);
      } catch (error) {
        const retryAfter = request.handlesOverload === true ? undefined : retryAfterOf(error);
        if (this.#overload === undefined || retryAfter === undefined) throw error;
        this.noteOverload((error as CliError).message);
        await this.#overload.clock.sleep(backoffMs(failureCount, retryAfter));
      }
    }
  }

  async #callOnce<Answer>(
    path: string,
    request: ApiRequest & { read(answer: Response): Answer | Promise<Answer> },
  ): Promise<Answer> {
    const { method = "GET", json, accepted = [], signal, read } = request;
    const headers = { ...json && { "content-type": "application/json" }, ...request.headers };
    const body = json === undefined ? request.body : JSON.stringify(json);
    const mayChange = !isRead(request) && request.isReadOnly !== true;
    const isOrder = mayChange && path.startsWith(orderPrefix) && request.needsResponse !== true;
    const isWrite = mayChange && !isOrder;
    if (this.#silence !== undefined) throw this.#silence;
    let answered: Problem | undefined;
    let isLost = false;
    let roundCountMax = 1;
    let silentCount = 0;
    let doubtEndsAtMs: number | undefined;
    const isLast = (failure: AnkyloError, tryCount: number) => {
      const { problem } = failure;
      answered = problem ?? answered;
      const roundCount = tryCount / this.urls.length;
      // The primary may have moved to a URL that was tried before. With one URL, the header comes from a proxy that
      // follows the primary, and whose probes have yet to notice.
      const mayFindPrimary = this.urls.length > 1
        ? problem?.code === "read_only"
        : problem?.header === "Prefer";
      if (mayFindPrimary) roundCountMax = switchoverRoundCount;
      const isDoubtful = problem === undefined
        ? !(failure instanceof NotSentError)
        : doubtfulCodes.includes(problem.code) || problem.status === 502;
      if (request.needsResponse && isDoubtful) doubtEndsAtMs ??= performance.now() + doubtMsMax;
      if (performance.now() < (doubtEndsAtMs ?? 0) && Number(problem?.status ?? 500) >= 500) {
        return false;
      }
      if (problem !== undefined) {
        return problem.status !== unavailableStatus || roundCount >= roundCountMax;
      }
      isLost ||= !(failure instanceof NotSentError);
      // Unlike a refusal, silence takes seconds each time.
      if (failure.cause instanceof SilenceError && ++silentCount >= this.urls.length) return true;
      return (isLost && isOrder) ||
        roundCount >= (isLost && isWrite ? lostWriteTryCount : roundCountMax);
    };
    try {
      const options = { signal };
      return await this.#connection.send({
        path,
        method,
        headers,
        body,
        isWrite,
        options,
        read,
        isLast,
      });
    } catch (error) {
      const hadNoEffect = !(isWrite || isOrder) || error instanceof NotSentError;
      // A node that has answered knows more than one that is away.
      const problem = error instanceof AnkyloError
        ? error.problem ?? (hadNoEffect ? answered : undefined)
        : undefined;
      if (problem === undefined) {
        const found = oneLine(
          unreachableText(error instanceof Error ? error.message : String(error)),
        );
        if (hadNoEffect) {
          const failure = new CliError("unreachable", found, { cause: error });
          if (silentCount > 0 && !this.#hasAnswer) this.#silence = failure;
          throw failure;
        }
        const message = `The request may or may not have been applied: ${found}`;
        throw new CliError("outcome_unknown", message, { cause: error });
      }
      const status = Number(problem.status);
      if (accepted.includes(status)) return await read(Response.json(problem, { status }));
      // The answer of a proxy has nothing but its status.
      const detail = problem.detail ?? problem.title ??
        `The server returned HTTP ${status}${
          this.urls.map((url) => proxyNote(url)).find(Boolean) ?? ""
        }`;
      const advice = problem.code === "query_too_large" ? `. ${problem.advice}` : "";
      const refusal = new CliError(
        problem.code || `http_${status}`,
        oneLine(`${detail}${advice}`),
        {
          cause: problem,
        },
      );
      throw classifiedLike(refusal, error);
    }
  }

  /** Returns a `fetch` that ends when a server is silent. */
  #watched(fetch: Fetch, server: string, isImpatient: boolean): Fetch {
    const limits = isImpatient ? failoverLimits : lastResortLimits;
    const onSilent = () => {
      silentServers.add(server);
      // A frozen process would still receive a write, and apply it when it resumes.
      this.#found.delete(server);
    };
    return watchedFetch(fetch, { liveness: this.liveness, server, limits, onSilent });
  }

  /** Sends an order on a connection of its own, and reads the whole answer. */
  async #fetchOnce(server: string, url: string, init: RequestInit): Promise<Response> {
    const { fetch, close } = trustingFetch(this.ca, { isPooled: false });
    try {
      return await buffered(await this.#watched(fetch, server, false)(url, init));
    } finally {
      close();
    }
  }
}

/** Failure of the read before a write: the write did not go to this server. */
class NotSentError extends AnkyloError {
  constructor(url: string, cause: Error) {
    super("unavailable", `Cannot reach ${url}: ${cause.cause ?? cause}`, undefined, cause);
  }
}

function isRead({ method = "GET" }: { readonly method?: string }): boolean {
  return method === "GET" || method === "HEAD";
}

/** Reads the whole body, so that a failure in it is retried like one before it. */
async function buffered(response: Response): Promise<Response> {
  const bytes = await response.bytes();
  return new Response(bytes.length === 0 ? null : bytes, response);
}

function parseUrls(text: string, scheme: "http" | "https"): string[] {
  const urls = text.split(",").map((part) => part.trim()).filter((part) => part !== "");
  if (urls.length === 0) throw usageError("Invalid --url: no server specified");
  return urls.map((given) => {
    const url = serverUrl(given, scheme);
    if (/(^|\/\/)[^/]*@/.test(url)) {
      throw usageError("Invalid --url: it must not contain credentials; use --token");
    }
    if (!/^https?:\/\/[^/?#\s]+(\/[^?#\s]*)?$/.test(url) || !URL.canParse(url)) {
      // A password or a query may be secret.
      const shown = /[@?#]/.test(text) ? "" : ` ${url}`;
      throw usageError(`Invalid --url${shown}: expected http://HOST:PORT or https://HOST:PORT`);
    }
    return url.replace(/\/+$/, "");
  });
}
