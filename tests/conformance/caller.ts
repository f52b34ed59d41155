/**
 * A user of a node, who calls it over HTTP, with the client or with the CLI, and keeps the warnings.
 *
 * @module
 */
import { AnkyloError, type Client, connect } from "../../client/mod.ts";
import { SystemClock } from "../../storage/env/mod.ts";
import { cli } from "../server/cli/harness.ts";

/** A parsed response. */
export type Json = ReturnType<JSON["parse"]>;

export const rootToken = "the-root-token-of-the-test";

/** An error that the product reported. */
export class ProductError extends Error {
  readonly code: string;

  constructor(code: string, detail: string) {
    super(`${code}: ${detail}`);
    this.code = code;
  }
}

interface RequestOptions {
  /** Bytes are sent as they are, and anything else as JSON. */
  readonly body?: unknown;
  readonly type?: string;
}

export class Caller {
  readonly url: string;
  /** Warning headers and the standard error of commands. */
  readonly notices: string[] = [];
  readonly #token: string;

  constructor(url: string, token: string = rootToken) {
    this.url = url;
    this.#token = token;
  }

  /** Sends a request such as `GET /v1/status`, and returns its JSON, if any. @throws {ProductError} */
  async http(request: string, { body, type }: RequestOptions = {}): Promise<Json> {
    const [method, path] = request.split(" ");
    const response = await fetch(this.url + path, {
      method,
      body: body instanceof Uint8Array ? body.slice() : JSON.stringify(body),
      headers: {
        authorization: `Bearer ${this.#token}`,
        "ankylo-timeout": "2m",
        ...body !== undefined && { "content-type": type ?? "application/json" },
      },
    });
    const text = await response.text();
    this.notices.push(response.headers.get("ankylo-warning") ?? "");
    const isJson = /json/.test(response.headers.get("content-type") ?? "") && text !== "";
    const result = isJson ? JSON.parse(text) : undefined;
    // KV Connect has no error codes.
    if (!response.ok) throw new ProductError(result?.code ?? `HTTP ${response.status}`, text);
    return result;
  }

  /** Runs one operation as a batch, and returns its result. @throws {ProductError} */
  async batch(operation: object): Promise<Json> {
    const body = { operations: [operation] };
    const { results: [result] } = await this.http("POST /v1/batch", { body });
    if (result.status >= 400) throw new ProductError(result.code, JSON.stringify(result));
    return result;
  }

  /** Makes calls with the client library. @throws {ProductError} */
  async client<Result>(call: (db: Client) => Promise<Result>): Promise<Result> {
    await using db = connect(this.url, {
      token: this.#token,
      timeout: "2m",
      onWarning: ({ code, message }) => this.notices.push(`${code}: ${message}`),
    });
    try {
      return await call(db);
    } catch (error) {
      if (!(error instanceof AnkyloError)) throw error;
      throw new ProductError(error.problem?.code ?? error.code, error.message);
    }
  }

  /** Runs a command in this process, and returns its standard output. @throws {ProductError} */
  async cli(args: readonly string[], stdin?: string): Promise<string> {
    const environment = { ANKYLO_URL: this.url, ANKYLO_TOKEN: this.#token };
    const { exitCode, stdout, stderr } = await cli(args, { environment, stdin });
    this.notices.push(stderr);
    if (exitCode === 0) return stdout;
    throw new ProductError(/^ankylo: (\w+):/m.exec(stderr)?.[1] ?? `exit ${exitCode}`, stderr);
  }

  /** Starts an administrative job, and returns its result. */
  async job(request: string): Promise<Json> {
    let job = await this.http(request);
    await until(async () => {
      if (job.state === "running") job = await this.http(`GET /v1/admin/jobs/${job.id}`);
      return job.state !== "running";
    });
    if (job.state === "failed") throw new Error(`${request} failed: ${job.reason}`);
    return job.result;
  }
}

/** Returns the code of a reported error, or undefined if the call succeeds. */
export async function errorOf(call: Promise<unknown>): Promise<string | undefined> {
  try {
    await call;
    return undefined;
  } catch (error) {
    if (error instanceof ProductError) return error.code;
    throw error;
  }
}

/** Polls a condition. The bound only keeps a broken product from hanging the test. */
export async function until(isMet: () => Promise<boolean>): Promise<void> {
  const clock = new SystemClock();
  for (let attempt = 1; !await isMet(); attempt++) {
    if (attempt === 1_500) throw new Error(`Never happened: ${isMet}`);
    await clock.sleep(Math.min(5 * attempt, 100));
  }
}

/** Escapes a key, a prefix or a queue name for a URL. */
export const escaped: (text: string) => string = encodeURIComponent;
