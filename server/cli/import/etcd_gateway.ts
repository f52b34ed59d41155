/**
 * A read-only client of the JSON gateway of etcd 3.4 and later.
 *
 * The gateway writes bytes as base64 and 64-bit integers as strings, and omits zero and empty fields.
 *
 * @module
 */
import { LineBuffer } from "../../../client/transport.ts";
import { setTimeout as delay } from "node:timers/promises";
import { backoffMs } from "../support/backoff.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import { certificateAdvice } from "../support/network_error.ts";
import { rootCauseOf, serverAddressOf } from "./server_address.ts";
import type { SourceContext } from "./source.ts";
import { proxyNote } from "../../formats/proxy.ts";
import { sumBy } from "../../../storage/env/mod.ts";

export interface EtcdPair {
  readonly key: string;
  readonly value?: string;
  readonly lease?: string;
  readonly mod_revision: string;
}

export interface EtcdRange {
  readonly key: string;
  readonly range_end: string;
}

export interface EtcdPage {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly EtcdPair[];
  readonly more?: boolean;
  readonly count?: string;
}

export interface EtcdWatchResult {
  readonly header: { readonly revision: string };
  readonly created?: boolean;
  /** Whether the next result continues this one. */
  readonly fragment?: boolean;
  readonly events?: readonly { readonly type?: string; readonly kv: EtcdPair }[];
}

const timeoutMs = 30_000;
const attemptCountMax = 6;
const pageSizeBytes = 4 * 2 ** 20;
const responseSizeBytesMax = 32 * 2 ** 20;
const pageCountMax = 10_000;

/** Returns whether a request may succeed if it is repeated. */
export function isTransient(error: unknown): error is CliError {
  return error instanceof CliError && error.code === "source_unavailable";
}

export class EtcdGateway {
  /** The members. The first is in use, and moves to the end when it fails. */
  readonly #origins: string[];
  readonly #credentials: { readonly name: string; readonly password: string };
  readonly #client: Deno.HttpClient;
  readonly #closed = new AbortController();
  readonly #signal: AbortSignal;
  #token: string | undefined;
  /** A server that has never responded is probably the wrong one, so nothing is retried before. */
  #hasResponded = false;

  constructor(urls: readonly URL[], context: SourceContext) {
    const [url] = urls;
    const setting = (name: string) => context.environment(`ETCDCTL_${name.toUpperCase()}`);
    const addresses = urls.map((one) => serverAddressOf(one, { port: 2379, pathOf: setting }));
    const [{ user, password, tls }] = addresses;
    if (url.pathname.length > 1) {
      throw usageError("An etcd URL has no path: select keys with --prefix");
    }
    const [name, inlinePassword = ""] = (setting("user") ?? "").split(/:(.*)/s);
    this.#credentials = {
      name: user || name,
      password: password || setting("password") || inlinePassword,
    };
    this.#origins = addresses.map(({ host, port }) =>
      `${tls === undefined ? "http" : "https"}://${host}:${port}`
    );
    this.#signal = AbortSignal.any([context.signal, this.#closed.signal]);
    try {
      const caCerts = tls?.ca === undefined ? [] : [tls.ca];
      this.#client = Deno.createHttpClient({
        caCerts,
        cert: tls?.cert,
        key: tls?.key,
        http2: false,
      });
    } catch (error) {
      const cause = rootCauseOf(error);
      throw usageError(`Cannot use the source's TLS files: ${certificateAdvice(cause) ?? cause}`);
    }
  }

  get #origin(): string {
    return this.#origins[0];
  }

  /** Sends a request. Renews an expired token, and retries through a leader election. */
  async call<Result>(path: string, body: object): Promise<Result> {
    for (let attempt = 1, isRenewed = false;; attempt++) {
      const origin = this.#origin;
      try {
        this.#token ??= await this.#authenticate();
        return await this.#exchange<Result>(path, body, this.#token);
      } catch (error) {
        if (isTransient(error)) this.#failOver(origin);
        if (isTransient(error) && attempt < this.#origins.length) continue;
        if (error instanceof CliError && error.code === "source_denied" && !isRenewed) {
          if (!this.#hasResponded) throw error;
          isRenewed = true;
          this.#token = undefined;
        } else if (isTransient(error) && this.#hasResponded && attempt < attemptCountMax) {
          await delay(backoffMs(attempt + 1), undefined, { signal: this.#signal });
        } else throw error;
      }
    }
  }

  /** Pages through a range. etcd limits pages only by count, so the count adapts to the values. */
  async *pages(
    request: EtcdRange & { readonly revision?: string; readonly keys_only?: boolean },
  ): AsyncGenerator<{ pairs: readonly EtcdPair[]; nextKey?: Uint8Array }> {
    for (let { key } = request, limit = 16;;) {
      let page: EtcdPage;
      try {
        page = await this.call("kv/range", { ...request, key, limit });
      } catch (error) {
        if (!(error instanceof OversizedError) || limit === 1) throw error;
        limit = Math.ceil(limit / 8);
        continue;
      }
      const pairs = page.kvs ?? [];
      if (!page.more) return yield { pairs };
      const nextKey = new Uint8Array([...Uint8Array.fromBase64(pairs[pairs.length - 1].key), 0]);
      yield { pairs, nextKey };
      key = nextKey.toBase64();
      const sizeBytes = sumBy(pairs, ({ key, value = "" }) => key.length + value.length);
      limit = Math.min(pageCountMax, 4 * limit, Math.ceil(limit * pageSizeBytes / sizeBytes));
    }
  }

  /** Streams the changes from a revision on. It ends only by throwing. */
  async *watch(
    range: EtcdRange,
    revision: bigint,
    stop: AbortSignal,
  ): AsyncGenerator<EtcdWatchResult, never> {
    const request = {
      ...range,
      start_revision: String(revision),
      progress_notify: true,
      fragment: true,
    };
    const origin = this.#origin;
    try {
      const token = await this.#authenticate();
      const response = await this.#post("watch", { create_request: request }, { token, stop });
      if (!response.ok) throw this.#refusalOf(response.status, await response.text());
      const decoder = new TextDecoder();
      const buffer = new LineBuffer();
      for await (const bytes of response.body ?? []) {
        for (const line of buffer.push(decoder.decode(bytes, { stream: true }))) {
          const { result } = JSON.parse(line);
          if (result === undefined) throw this.#refusalOf(503, line);
          if (Number(result.compact_revision) > 0) throw compactedError();
          if (result.canceled) {
            throw this.#refusalOf(503, JSON.stringify({ message: result.cancel_reason }));
          }
          yield result;
        }
      }
      // etcd does not end the line of its final error.
      if (buffer.rest.startsWith('{"error"')) throw this.#refusalOf(503, buffer.rest);
      throw new Error("the watch ended");
    } catch (error) {
      const failure = this.#failureOf(error);
      if (isTransient(failure)) this.#failOver(origin);
      throw failure;
    }
  }

  close(): void {
    this.#closed.abort();
    this.#client.close();
  }

  /** Concurrent requests can report the same member. */
  #failOver(failed: string): void {
    if (failed === this.#origin) this.#origins.push(...this.#origins.splice(0, 1));
  }

  /** Returns a token, or an empty string if none is needed. */
  async #authenticate(): Promise<string> {
    if (this.#credentials.name === "") return "";
    try {
      return (await this.#exchange<{ token: string }>("auth/authenticate", this.#credentials))
        .token;
    } catch (error) {
      if (String(error).includes("authentication is not enabled")) return "";
      throw error;
    }
  }

  async #exchange<Result>(path: string, body: object, token = ""): Promise<Result> {
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(new Error("the request timed out")), timeoutMs);
    try {
      const response = await this.#post(path, body, { token, stop: late.signal });
      const decoder = new TextDecoder();
      let text = "";
      for await (const bytes of response.body ?? []) {
        text += decoder.decode(bytes, { stream: true });
        if (text.length > responseSizeBytesMax) throw new OversizedError();
      }
      if (!response.ok || !/^\{\s*"header"/.test(text)) {
        throw this.#refusalOf(response.status, text);
      }
      this.#hasResponded = true;
      return JSON.parse(text);
    } catch (error) {
      throw this.#failureOf(error);
    } finally {
      clearTimeout(timer);
    }
  }

  #post(
    path: string,
    body: object,
    { token, stop }: { token: string; stop: AbortSignal },
  ): Promise<Response> {
    return fetch(`${this.#origin}/v3/${path}`, {
      method: "POST",
      body: JSON.stringify(body),
      // Without `hasleader`, a watch on a partitioned member would just go quiet.
      headers: { "grpc-metadata-hasleader": "true", ...token !== "" && { authorization: token } },
      // A redirect would take the password to another server.
      redirect: "manual",
      client: this.#client,
      signal: AbortSignal.any([this.#signal, stop]),
    });
  }

  #refusalOf(status: number, text: string): CliError {
    // Only etcd's own messages are quoted: another server might echo the request.
    const message = /etcdserver: ([^"]+)/.exec(text)?.[1];
    const start = `Cannot read etcd at ${this.#origin}: ${
      message ?? `status ${status}${proxyNote(this.#origin)}`
    }`;
    if (text.includes("larger than max")) return new OversizedError();
    if (text.includes("CommonName")) {
      return new CliError(
        "source_denied",
        `${start}. With authentication enabled, its JSON gateway needs a password and a client certificate without a common name`,
      );
    }
    if (message?.includes("compacted")) return compactedError();
    if (/auth|permission|user name/.test(message ?? "")) {
      return new CliError(
        "source_denied",
        `${start}. Set ETCDCTL_USER and ETCDCTL_PASSWORD to a user who can read all keys, or those under --prefix`,
      );
    }
    if (status >= 500 || status === 408 || status === 429) {
      return new CliError("source_unavailable", start);
    }
    const hint =
      ". Expected the client port of etcd 3.4 or later with --enable-grpc-gateway; for TLS, use etcds://";
    return new CliError("source_unsupported", message === undefined ? start + hint : start);
  }

  #failureOf(error: unknown): unknown {
    if (error instanceof CliError || this.#signal.aborted) return error;
    const hint = this.#hasResponded
      ? ""
      : ". Check the address; for TLS, use etcds:// with the parameters cacert, cert and key";
    const cause = rootCauseOf(error).replace(/^.*client error \(\w+\): /, "");
    return new CliError(
      "source_unavailable",
      `Cannot reach etcd at ${this.#origin}${proxyNote(this.#origin)}: ${
        certificateAdvice(cause) ?? cause + hint
      }`,
    );
  }
}

class OversizedError extends CliError {
  constructor() {
    super("source_unsupported", "A value in etcd is too large to import");
  }
}

function compactedError(): CliError {
  return new CliError(
    "source_compacted",
    "etcd has compacted the revision that the import needs. Delete the imported keys, since deletions " +
      "may have been missed, and start again without --resume. If this recurs, raise etcd's " +
      "--auto-compaction-retention or import one --prefix at a time",
  );
}
