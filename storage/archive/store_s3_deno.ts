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
import { AwsClient } from "npm:aws4fetch@1.0.20";
import { type Clock, type Random, requestGate } from "../env/mod.ts";
import { CopyPacer } from "./copy_pacer.ts";
import {
  ArchiveError,
  type ListOptions,
  type ObjectStore,
  type StoredObject,
} from "./object_store.ts";
import { childrenOf, fieldOf, localNameOf, parseS3Xml, type S3Element } from "./s3_xml.ts";

/** Secrets for a bucket. */
export interface S3Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
}

/** Options of an {@linkcode S3Store}. */
export interface S3Options {
  /** Origin and optional path, such as `https://s3.eu-west-1.amazonaws.com`. */
  readonly endpoint: string;
  readonly region: string;
  readonly bucket: string;
  /** Stands before each name: empty, or with a "/" at its end. */
  readonly prefix: string;
  /** True if the bucket is the first part of the path; else it is the first part of the host. */
  readonly isInPath: boolean;
  /** Fixed keys, or a source that is asked for each request and told which keys the store has rejected. */
  readonly credentials: S3Credentials | ((rejected?: S3Credentials) => Promise<S3Credentials>);
  readonly clock: Clock;
  readonly random: Random;
  /** Number of names in one answer to a listing. */
  readonly listedCountMax?: number;
  /** Time for an answer, besides that for its bytes (default 15 s). */
  readonly answerMsMax?: number;
  /** Sends a request (default: the runtime's `fetch`). */
  readonly fetch?: (request: Request) => Promise<Response>;
  /** Follows the endpoint in error messages, such as to name a proxy. */
  readonly routeNote?: string;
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
  /** The parsed body, unless it is the content of an object. */
  readonly xml?: S3Element;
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

/** Codes that reject the credentials with a status other than 401 or 403. */
const staleTokenCodes = new Set(["ExpiredToken", "InvalidToken", "TokenRefreshRequired"]);

/** Advice by the code of an answer. */
const adviceOf: Readonly<Record<string, string | undefined>> = {
  AccessDenied: "the credentials must allow getting, putting, deleting and listing objects",
  ExpiredToken: "the session token (AWS_SESSION_TOKEN, or that of the profile or role) has expired",
  InvalidAccessKeyId:
    "the store does not know the access key (AWS_ACCESS_KEY_ID, or that of the profile or role)",
  InvalidToken: "the session token (AWS_SESSION_TOKEN, or that of the profile or role) is wrong",
  NoSuchBucket: "create the bucket, or correct its name",
  RequestTimeTooSkewed: "the clock of this machine is wrong",
  SignatureDoesNotMatch:
    "the secret key (AWS_SECRET_ACCESS_KEY, or that of the profile) is wrong, or a proxy changes the host or path",
};

/** Keeps objects in a bucket. */
export class S3Store implements ObjectStore {
  readonly remarks: Set<string> = new Set();
  respondedAtMs: number | undefined;
  readonly #options: S3Options;
  readonly #signers = new WeakMap<S3Credentials, AwsClient>();
  readonly #root: string;

  constructor(options: S3Options) {
    this.#options = options;
    const { endpoint, bucket, isInPath } = options;
    this.#root = isInPath ? `${endpoint}/${bucket}` : endpoint.replace("://", `://${bucket}.`);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const { headers } = await this.#call(`write ${name}`, { method: "PUT", name, body: bytes });
    if (![null, "null"].includes(headers.get("x-amz-version-id"))) {
      this.remarks.add(
        "The bucket may have versioning enabled: if so, deleted objects are billed until a " +
          "lifecycle rule removes noncurrent versions",
      );
    }
    const expiry = headers.get("x-amz-expiration");
    if (expiry !== null) {
      this.remarks.add(
        `A lifecycle rule deletes objects that a restore may need: remove it (${expiry})`,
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
      const { xml } = await this.#call(`list ${prefix}`, { method: "GET", query });
      for (const entry of childrenOf(xml, "Contents")) {
        const name = fieldOf(entry, "Key").slice(start.length);
        if (isName(name)) found.push({ name, sizeBytes: Number(fieldOf(entry, "Size")) });
      }
      if (fieldOf(xml, "IsTruncated").trim() !== "true") {
        // Some stores go by folders.
        return found.sort((left, right) => left.name < right.name ? -1 : 1);
      }
      const token = fieldOf(xml, "NextContinuationToken");
      if (token === "" || token === position["continuation-token"]) {
        const message =
          `Cannot list ${prefix} in the bucket ${this.#options.bucket}: a truncated ` +
          "listing has no new continuation token; the store must support ListObjectsV2";
        throw new ArchiveError("store_refused", message);
      }
      position = { "continuation-token": token };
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
    const code = fieldOf(answer?.xml, "Code");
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
    const { clock, random, bucket, endpoint, routeNote = "" } = this.#options;
    const digest = request.body === undefined ? undefined : await this.#digestOf(request.body);
    for (let attempt = 1;; attempt++) {
      const credentials = await this.#credentials();
      const answer = await this.#attempt(request, { digest, credentials });
      const { status, bytes, xml } = answer;
      const isSuccess = status >= 200 && status < 300;
      if (isSuccess && isConfirmed(request, answer)) return answer;
      const code = fieldOf(xml, "Code");
      if (
        status === 404 && code === "NoSuchKey" && request.name !== undefined &&
        request.body === undefined
      ) return answer;
      const isRejected = status === 401 || status === 403 || staleTokenCodes.has(code);
      if (isRejected && attempt < attemptCountMax) {
        if (await this.#credentials(credentials) !== credentials) continue;
      }
      const isStrange = isSuccess || (status === 404 && code === "");
      const mayPass = isStrange || status === 0 || status === 408 || status === 429 ||
        status >= 500 ||
        passingCodes.has(code);
      if (mayPass && attempt < attemptCountMax) {
        await clock.sleep(firstPauseMs * 2 ** (attempt - 1) * (0.5 + random.fraction()));
        continue;
      }
      const advice = locationAdvice(answer, this.#options) ??
        (isStrange
          ? "this is not an S3 response: check the endpoint and any proxies in front of it"
          : adviceOf[code]);
      const found = status === 0
        ? new TextDecoder().decode(bytes)
        : `${status} ${code} ${fieldOf(xml, "Message")}`.trim();
      throw new ArchiveError(
        mayPass ? "store_unavailable" : "store_refused",
        `Cannot ${what} in the bucket ${bucket} at ${endpoint}${routeNote}: ${found}` +
          (advice === undefined ? "" : `; ${advice}`),
        { isBucketMissing: code === "NoSuchBucket" },
      );
    }
  }

  async #credentials(rejected?: S3Credentials): Promise<S3Credentials> {
    const { credentials } = this.#options;
    return typeof credentials === "function" ? await credentials(rejected) : credentials;
  }

  /** Sends a request once. A connection that fails gives an answer with the status 0 and the reason. */
  async #attempt(
    request: S3Request,
    { digest, credentials }: { digest: string | undefined; credentials: S3Credentials },
  ): Promise<S3Answer> {
    const { method, name, query, body } = request;
    const path = name === undefined ? "" : this.#keyOf(name);
    const url = `${this.#root}/${path}?${new URLSearchParams(query)}`.replace(/\?$/, "");
    const control = new AbortController();
    const limit = (sizeBytes: number) => {
      const limitMs = (this.#options.answerMsMax ?? answerMsDefault) + sizeBytes / bytesPerMsMin +
        requestGate.allowanceMs(url);
      const error = new Error(`no response for ${Math.round(limitMs / 1_000)} s`);
      return setTimeout(() => control.abort(error), limitMs);
    };
    const signer = this.#signers.get(credentials) ??
      new AwsClient({ ...credentials, region: this.#options.region, service: "s3" });
    this.#signers.set(credentials, signer);
    const signed = await signer.sign(url, {
      method,
      body: body as Uint8Array<ArrayBuffer> | undefined,
      headers: { ...request.headers, ...(digest === undefined ? {} : { "content-md5": digest }) },
      signal: control.signal,
      redirect: "manual",
    });
    let timer = limit(body?.length ?? 0);
    try {
      const response = await requestGate.run(
        url,
        control.signal,
        () => (this.#options.fetch ?? fetch)(signed),
      );
      clearTimeout(timer);
      timer = limit(Number(response.headers.get("content-length") ?? unknownSizeBytes));
      const { status, headers } = response;
      const dateMs = Date.parse(headers.get("date") ?? "");
      if (!Number.isNaN(dateMs)) this.respondedAtMs = dateMs;
      const bytes = await response.bytes();
      const isObject = response.ok && method === "GET" && name !== undefined;
      return { status, headers, bytes, xml: isObject ? undefined : parseS3Xml(bytes) };
    } catch (error) {
      const reason = networkFailureOf(error);
      return { status: 0, headers: new Headers(), bytes: new TextEncoder().encode(reason) };
    } finally {
      clearTimeout(timer);
    }
  }

  /** Names come from manifests too. @throws {ArchiveError} `invalid_archive`. */
  #keyOf(name: string): string {
    if (isName(name)) return this.#options.prefix + name;
    throw new ArchiveError("invalid_archive", `Cannot use ${name}: it is not a valid object name`);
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

/** Tells whether a put, a copy or a listing was answered as S3 does. Objects that are read have checksums. */
function isConfirmed(
  { method, name, body }: S3Request,
  { headers, bytes, xml }: S3Answer,
): boolean {
  if (body !== undefined) return headers.has("etag") && bytes.length === 0;
  if (method === "PUT") return /^(CopyObject|Error$)/.test(localNameOf(xml));
  return name !== undefined || localNameOf(xml).startsWith("ListBucket");
}

/** Returns advice if a response shows that the region, endpoint or addressing style is wrong. */
function locationAdvice(
  { status, headers, xml }: S3Answer,
  options: S3Options,
): string | undefined {
  const redirect = URL.parse(headers.get("location") ?? "")?.origin ?? fieldOf(xml, "Endpoint");
  const region = headers.get("x-amz-bucket-region") || fieldOf(xml, "Region") ||
    /s3[.-]([a-z]{2}-[a-z-]+\d)\.amazonaws\./.exec(redirect)?.[1];
  if (region && region !== options.region) {
    return `the bucket is in another region: write ?region=${region}`;
  }
  if (status >= 300 && status < 400) {
    return `the store redirects${redirect && ` to ${redirect}`}: correct ?region= or ?endpoint=`;
  }
  return options.isInPath && /virtual.host|PathStyle|SecondLevelDomain/i.test(xml?.text ?? "")
    ? "add the parameter addressing=virtual"
    : undefined;
}

/** Describes a failed `fetch`, whose own message is only "fetch failed". */
function networkFailureOf(error: unknown): string {
  const cause = error instanceof Error ? error.cause ?? error : error;
  const reason = (cause instanceof Error ? cause.message : String(cause))
    .replace(/^error sending request.*?\): /, "");
  return reason.includes("certificate")
    ? `${reason}; to trust a private certificate authority, set DENO_CERT to its PEM file`
    : reason;
}
