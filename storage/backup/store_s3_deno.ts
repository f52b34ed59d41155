/**
 * The {@linkcode ObjectStore} in a bucket of S3, or of a store that speaks its language.
 *
 * A call is made up to five times, with growing pauses. Each has a time limit, so that a store that
 * stalls holds nobody up for ever. Puts carry the MD5 of their bytes: the store refuses what was changed on
 * the way, and buckets with an object lock demand it.
 *
 * A status alone proves nothing: a proxy whose store is gone answers 404, or 200 with a page of its own. Taken
 * for a success, that would let the log go, and it would be nowhere.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { AwsClient } from "aws4fetch";
import type { Clock, Random } from "../env/mod.ts";
import { CopyPacer } from "./copy_pacer.ts";
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";

/** Secrets for a bucket. */
export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Options of an {@linkcode S3Store}. */
export interface S3Options {
  /** Scheme, host and port, such as `https://s3.eu-west-1.amazonaws.com`. */
  readonly endpoint: string;
  readonly region: string;
  readonly bucket: string;
  /** Stands before each name: empty, or with a "/" at its end. */
  readonly prefix: string;
  /** True if the bucket is the first part of the path; else it is the first part of the host. */
  readonly isInPath: boolean;
  readonly credentials: S3Credentials;
  readonly clock: Clock;
  readonly random: Random;
  /** Number of names in one answer to a listing. */
  readonly listedCountMax?: number;
  /** Time for an answer, besides that for its bytes (default 15 s). */
  readonly answerMsMax?: number;
}

interface S3Request {
  readonly method: "GET" | "PUT" | "DELETE";
  /** Undefined for the bucket itself. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly headers?: Readonly<Record<string, string>>;
}

interface S3Answer {
  /** 0 if there was no answer. */
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
}

const attemptCountMax = 5;
const firstPauseMs = 100;
const answerMsDefault = 15_000;
/** A quarter of a megabyte a second is the least. */
const bytesPerMsMin = 256;
/** The size of an answer that does not say it. */
const unknownSizeBytes = 2 ** 26;
/** Bytes that are hashed between two pauses for requests. */
const hashedBytesPerTurn = 1 << 20;

/** Codes of answers that may be better the next time, though their status does not say so. */
const passingCodes = new Set(["BadDigest", "IncompleteBody", "OperationAborted", "RequestTimeout"]);

/** Advice by the code of an answer. */
const adviceOf: Readonly<Record<string, string | undefined>> = {
  AccessDenied: "the credentials must allow to get, put, delete and list objects",
  ExpiredToken: "AWS_SESSION_TOKEN has run out",
  InvalidAccessKeyId: "the store does not know AWS_ACCESS_KEY_ID",
  InvalidToken: "AWS_SESSION_TOKEN is wrong",
  NoSuchBucket: "create the bucket, or correct its name",
  RequestTimeTooSkewed: "the clock of this machine is wrong",
  SignatureDoesNotMatch: "AWS_SECRET_ACCESS_KEY is wrong",
};

/** Keeps objects in a bucket. */
export class S3Store implements ObjectStore {
  readonly remarks: Set<string> = new Set();
  answeredAtMs: number | undefined;
  readonly #options: S3Options;
  readonly #client: AwsClient;
  readonly #root: string;

  constructor(options: S3Options) {
    this.#options = options;
    const { credentials, region, endpoint, bucket, isInPath } = options;
    this.#client = new AwsClient({ ...credentials, region, service: "s3" });
    this.#root = isInPath ? `${endpoint}/${bucket}` : endpoint.replace("://", `://${bucket}.`);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const { headers } = await this.#call(`write ${name}`, { method: "PUT", name, body: bytes });
    if (![null, "null"].includes(headers.get("x-amz-version-id"))) {
      this.remarks.add(
        "The bucket keeps versions: deleted objects stay and cost, until a lifecycle rule removes " +
          "noncurrent versions",
      );
    }
    const expiry = headers.get("x-amz-expiration");
    if (expiry !== null) {
      this.remarks.add(
        `A lifecycle rule deletes objects that a restore may need: take it away (${expiry})`,
      );
    }
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    const { status, bytes } = await this.#call(`read ${name}`, { method: "GET", name });
    return status === 404 ? undefined : bytes;
  }

  async list(prefix: string, { after }: ListOptions = {}): Promise<readonly StoredObject[]> {
    const start = this.#options.prefix;
    const found: StoredObject[] = [];
    let position: Record<string, string> = after === undefined
      ? {}
      : { "start-after": start + after };
    for (;;) {
      const query = {
        "list-type": "2",
        "max-keys": String(this.#options.listedCountMax ?? 1_000),
        prefix: start + prefix,
        ...position,
      };
      const { bytes } = await this.#call(`list ${prefix}`, { method: "GET", query });
      const text = new TextDecoder().decode(bytes);
      for (const [, entry] of text.matchAll(/<Contents>(.*?)<\/Contents>/gs)) {
        const name = fieldOf(entry, "Key").slice(start.length);
        if (isName(name)) found.push({ name, sizeBytes: Number(fieldOf(entry, "Size")) });
      }
      if (fieldOf(text, "IsTruncated") !== "true") {
        // Some stores go by folders.
        return found.sort((left, right) => left.name < right.name ? -1 : 1);
      }
      position = { "continuation-token": fieldOf(text, "NextContinuationToken") };
    }
  }

  async delete(name: string): Promise<void> {
    await this.#call(`delete ${name}`, { method: "DELETE", name });
  }

  async copy(name: string, target: string): Promise<void> {
    const { bucket } = this.#options;
    const headers = { "x-amz-copy-source": `/${bucket}/${this.#keyOf(name)}` };
    const answer = await this.#call(`copy ${name}`, { method: "PUT", name: target, headers })
      .catch(async (error) => {
        // SeaweedFS calls a missing object a wrong argument.
        const isRefused = error instanceof ArchiveError && error.code === "store_refused";
        if (!isRefused || await this.get(name) !== undefined) throw error;
      });
    const code = fieldOf(new TextDecoder().decode(answer?.bytes), "Code");
    if (code === "" || code === "NoSuchKey") return;
    // The store begins its answer before it has copied.
    throw new ArchiveError("store_unavailable", `Cannot copy ${name} in ${bucket}: ${code}`);
  }

  /**
   * Makes a call until it has an answer that counts. Its status is below 300, or 404 if an object is missing.
   *
   * @throws {ArchiveError} `store_unavailable`, `store_refused`.
   */
  async #call(what: string, request: S3Request): Promise<S3Answer> {
    const { clock, random, bucket, endpoint } = this.#options;
    const digest = request.body === undefined ? undefined : await this.#digestOf(request.body);
    for (let attempt = 1;; attempt++) {
      const answer = await this.#attempt(request, digest);
      const { status, headers, bytes } = answer;
      const isSuccess = status >= 200 && status < 300;
      if (isSuccess && isConfirmed(request, answer)) return answer;
      const text = new TextDecoder().decode(bytes);
      const code = fieldOf(text, "Code");
      if (
        status === 404 && code === "NoSuchKey" && request.name !== undefined &&
        request.body === undefined
      ) return answer;
      const isStrange = isSuccess || (status === 404 && code === "");
      const mayPass = isStrange || status === 0 || status === 408 || status === 429 ||
        status >= 500 ||
        passingCodes.has(code);
      if (mayPass && attempt < attemptCountMax) {
        await clock.sleep(firstPauseMs * 2 ** (attempt - 1) * (0.5 + random.fraction()));
        continue;
      }
      const region = headers.get("x-amz-bucket-region") ?? fieldOf(text, "Region");
      const advice = region !== "" && region !== this.#options.region
        ? `the bucket is in another region: write ?region=${region}`
        : isStrange
        ? "that is no answer of S3: look at the endpoint, and at proxies before it"
        : adviceOf[code];
      const found = status === 0 ? text : `${status} ${code} ${fieldOf(text, "Message")}`.trim();
      throw new ArchiveError(
        mayPass ? "store_unavailable" : "store_refused",
        `Cannot ${what} in the bucket ${bucket} at ${endpoint}: ${found}` +
          (advice === undefined ? "" : `; ${advice}`),
      );
    }
  }

  /** Sends a request once. A connection that fails gives an answer with the status 0 and the reason. */
  async #attempt(request: S3Request, digest: string | undefined): Promise<S3Answer> {
    const { method, name, query, body } = request;
    const path = name === undefined ? "" : this.#keyOf(name);
    const url = `${this.#root}/${path}?${new URLSearchParams(query)}`.replace(/\?$/, "");
    const control = new AbortController();
    const limit = (sizeBytes: number) => {
      const limitMs = (this.#options.answerMsMax ?? answerMsDefault) + sizeBytes / bytesPerMsMin;
      const error = new Error(`no answer for ${Math.round(limitMs / 1_000)} s`);
      return setTimeout(() => control.abort(error), limitMs);
    };
    const signed = await this.#client.sign(url, {
      method,
      body: body as Uint8Array<ArrayBuffer> | undefined,
      headers: { ...request.headers, ...(digest === undefined ? {} : { "content-md5": digest }) },
      signal: control.signal,
      redirect: "manual",
    });
    let timer = limit(body?.length ?? 0);
    try {
      const response = await fetch(signed);
      clearTimeout(timer);
      timer = limit(Number(response.headers.get("content-length") ?? unknownSizeBytes));
      const { status, headers } = response;
      const dateMs = Date.parse(headers.get("date") ?? "");
      if (!Number.isNaN(dateMs)) this.answeredAtMs = dateMs;
      return { status, headers, bytes: await response.bytes() };
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      return { status: 0, headers: new Headers(), bytes: new TextEncoder().encode(reason) };
    } finally {
      clearTimeout(timer);
    }
  }

  /** Names come from manifests too. @throws {ArchiveError} `invalid_archive`. */
  #keyOf(name: string): string {
    if (isName(name)) return this.#options.prefix + name;
    throw new ArchiveError("invalid_archive", `Cannot use ${name}: it is no name of an object`);
  }

  async #digestOf(bytes: Uint8Array): Promise<string> {
    const hash = createHash("md5");
    const pacer = new CopyPacer(this.#options.clock);
    for (let at = 0; at < bytes.length; at += hashedBytesPerTurn) {
      if (at > 0) await pacer.pause(0);
      hash.update(bytes.subarray(at, at + hashedBytesPerTurn));
    }
    return hash.digest("base64");
  }
}

/**
 * Tells whether a name stays the same in a URL. A bucket takes others too: whoever may write below the prefix could
 * put `a/../../b` there, and have an object outside of it deleted.
 */
function isName(name: string): boolean {
  return /^[\w./-]+$/.test(name) && !name.split("/").some((part) => part === "." || part === "..");
}

/** Tells whether a put or a listing was answered as S3 does. Objects that are read have checksums. */
function isConfirmed({ name, body }: S3Request, { headers, bytes }: S3Answer): boolean {
  if (body !== undefined) return headers.has("etag") && bytes.length === 0;
  return name !== undefined || /<\/ListBucket\w*>\s*$/.test(new TextDecoder().decode(bytes));
}

/** Returns the text of the first XML element of a name, or "". Names of objects need no decoding. */
function fieldOf(text: string, name: string): string {
  return new RegExp(`<${name}>([^<]*)</${name}>`).exec(text)?.[1] ?? "";
}
