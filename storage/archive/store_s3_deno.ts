/**
 * An {@linkcode ObjectStore} in a bucket of S3 or of a compatible service.
 *
 * A request is attempted up to five times, with exponential backoff and a timeout. Puts carry `Content-MD5`, so the
 * service rejects corrupted uploads; buckets with Object Lock require that header.
 *
 * A response counts only if it looks like one of S3. A proxy without its backend may return 404, or 200 with a page of
 * its own. If that passed for a successful put, the cluster would release log that was never archived.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { unescape } from "node:querystring";
import { isDeepStrictEqual } from "node:util";
import { AwsClient } from "npm:aws4fetch@1.0.20";
import { type Clock, type Random, requestGate } from "../env/mod.ts";
import type { ObjectVersion, VersionedStore } from "./archive_as_of.ts";
import { CopyPacer } from "./copy_pacer.ts";
import { LifecycleRules } from "./lifecycle_rules.ts";
import {
  ArchiveError,
  type LifecycleRule,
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
  /** The prefix of all object keys: empty, or ending with "/". */
  readonly prefix: string;
  /** True if the bucket is the first part of the path; else it is the first part of the host. */
  readonly isInPath: boolean;
  /** Fixed keys, or a source that is asked for each request and told which keys the store has rejected. */
  readonly credentials: S3Credentials | ((rejected?: S3Credentials) => Promise<S3Credentials>);
  /** The server-side encryption to request for new objects. */
  readonly encryption?: { readonly algorithm: string; readonly kmsKeyId?: string };
  readonly clock: Clock;
  readonly random: Random;
  /** The page size of listings. */
  readonly listedCountMax?: number;
  /** The timeout of a response, not counting the transfer of its body (default 15 s). */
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

interface S3Response {
  /** 0 if there was no response. */
  readonly status: number;
  readonly headers: Headers;
  readonly bytes: Uint8Array;
  /** The parsed body, unless it is the content of an object. */
  readonly xml?: S3Element;
}

const attemptCountMax = 5;
const firstBackoffMs = 100;
const responseMsDefault = 15_000;
/** The slowest transfer that timeouts allow for: 256 kB/s. */
const bytesPerMsMin = 256;
/** The size assumed for a response without `Content-Length`. */
const unknownSizeBytes = 2 ** 26;
/** The bytes to hash before yielding to the event loop. */
const hashedBytesPerSlice = 1 << 20;

/** Error codes that are worth a retry, although their status is 4xx. */
const transientCodes = new Set([
  "BadDigest",
  "IncompleteBody",
  "OperationAborted",
  "RequestTimeout",
]);

const missingCodes = new Set(["NoSuchKey", "NoSuchVersion"]);

/** Codes that reject the credentials with a status other than 401 or 403. */
const staleTokenCodes = new Set(["ExpiredToken", "InvalidToken", "TokenRefreshRequired"]);

/** Codes of a read that concern the state of one object, whatever the credentials. */
const offlineCodes = new Set([
  "InvalidObjectState",
  "KMS.DisabledException",
  "KMS.KMSInvalidStateException",
  "KMS.NotFoundException",
]);

/** The storage classes that cannot be read directly. `GLACIER_IR` can. */
const coldClasses = ["GLACIER", "DEEP_ARCHIVE"];

/** Advice for the operator, by error code. */
const adviceOf: Readonly<Record<string, string | undefined>> = {
  AccessDenied: "the credentials must allow getting, putting, deleting and listing objects, " +
    "and a bucket that requires server-side encryption needs the URL parameter sse",
  ExpiredToken: "the session token (AWS_SESSION_TOKEN, or that of the profile or role) has expired",
  InvalidAccessKeyId:
    "the store does not know the access key (AWS_ACCESS_KEY_ID, or that of the profile or role)",
  InvalidObjectState: "the object is in cold storage: retrieve it first",
  InvalidToken: "the session token (AWS_SESSION_TOKEN, or that of the profile or role) is wrong",
  NoSuchBucket: "create the bucket, or correct its name",
  RequestTimeTooSkewed: "the clock of this machine is wrong",
  SignatureDoesNotMatch:
    "the secret key (AWS_SECRET_ACCESS_KEY, or that of the profile) is wrong, or a proxy changes the host or path",
};

const versioningAdvice = "the store must support versioning and ListObjectVersions";

/** Takes precedence for a request that concerns versions. */
const versionAdviceOf: Readonly<Record<string, string | undefined>> = {
  AccessDenied: "the credentials must allow s3:ListBucketVersions and s3:GetObjectVersion",
  NotImplemented: versioningAdvice,
};

/** Keeps objects in a bucket. */
export class S3Store implements ObjectStore, VersionedStore {
  readonly remarks: Set<string> = new Set();
  respondedAtMs: number | undefined;
  readonly #options: S3Options;
  readonly #signers = new WeakMap<S3Credentials, AwsClient>();
  readonly #root: string;
  readonly #lifecycle = new LifecycleRules();

  constructor(options: S3Options) {
    this.#options = options;
    const { endpoint, bucket, isInPath } = options;
    this.#root = isInPath ? `${endpoint}/${bucket}` : endpoint.replace("://", `://${bucket}.`);
  }

  get lifecycleRule(): LifecycleRule | undefined {
    return this.#lifecycle.shortest;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    const { headers } = await this.#call(`write ${name}`, { method: "PUT", name, body: bytes });
    if (![null, "null"].includes(headers.get("x-amz-version-id"))) {
      this.remarks.add(
        "The bucket may have versioning enabled: if so, deleted objects are billed until a " +
          "lifecycle rule removes noncurrent versions",
      );
    }
    const expiry = headers.get("x-amz-expiration") ?? "";
    const atMs = this.respondedAtMs ?? this.#options.clock.wallMicros() / 1_000;
    this.#lifecycle.record({ name, sizeBytes: bytes.length, atMs }, expiry);
    // Only a rule has fields. Some stores send a word such as "NotImplemented".
    if (expiry.includes("=")) {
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
        // rclone ignores `start-after` if no object has that name.
        if (isSafeName(name) && name > (after ?? "")) found.push(listedObject(name, entry));
      }
      if (fieldOf(xml, "IsTruncated").trim() !== "true") {
        // Some services list directory by directory, which is not the order of the names.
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

  async getVersion(name: string, versionId: string): Promise<Uint8Array | undefined> {
    const request = { method: "GET", name, query: { versionId } } as const;
    const { status, bytes } = await this.#call(`read a version of ${name}`, request);
    return status === 404 ? undefined : bytes;
  }

  async *listVersions(): AsyncGenerator<readonly ObjectVersion[]> {
    const { prefix, bucket, listedCountMax = 1_000 } = this.#options;
    const unsupported = (reason: string): ArchiveError =>
      new ArchiveError(
        "store_refused",
        `Cannot list the versions in the bucket ${bucket}: ${reason}; ${versioningAdvice}`,
      );
    let position: Record<string, string> = {};
    for (;;) {
      // Without an encoding, XML cannot carry every key, and a page may end at one of another program.
      const options = { "encoding-type": "url", "max-keys": String(listedCountMax), prefix };
      const query = { versions: "", ...options, ...position };
      const { xml } = await this.#call("list the versions", { method: "GET", query });
      if (childrenOf(xml, "Contents").length > 0) {
        throw unsupported("it lists only current objects");
      }
      const isEncoded = fieldOf(xml, "EncodingType") === "url";
      const decoded = (key: string): string => isEncoded ? unescape(key.replaceAll("+", " ")) : key;
      const page = childrenOf(xml, "Version", "DeleteMarker").map((entry) => ({
        ...listedObject(decoded(fieldOf(entry, "Key")).slice(prefix.length), entry),
        versionId: fieldOf(entry, "VersionId") || "null",
        modifiedAtMs: Date.parse(fieldOf(entry, "LastModified")),
        isDeleteMarker: localNameOf(entry) === "DeleteMarker",
      }));
      if (page.some(({ modifiedAtMs }) => Number.isNaN(modifiedAtMs))) {
        throw unsupported("a version has no valid timestamp");
      }
      yield page;
      if (fieldOf(xml, "IsTruncated").trim() !== "true") return;
      const key = decoded(fieldOf(xml, "NextKeyMarker"));
      const versionId = fieldOf(xml, "NextVersionIdMarker");
      const next = { "key-marker": key, ...versionId && { "version-id-marker": versionId } };
      if (key === "" || isDeepStrictEqual(next, position)) {
        throw unsupported("a truncated listing has no new marker");
      }
      position = next;
    }
  }

  async delete(name: string): Promise<void> {
    await this.#call(`delete ${name}`, { method: "DELETE", name });
  }

  async copy(name: string, target: string): Promise<void> {
    const { bucket } = this.#options;
    const headers = { "x-amz-copy-source": `/${bucket}/${this.#keyOf(name)}` };
    const response = await this.#call(`copy ${name}`, { method: "PUT", name: target, headers })
      .catch(async (error) => {
        // SeaweedFS reports a missing source as an invalid argument.
        const isRefused = error instanceof ArchiveError && error.code === "store_refused";
        if (!isRefused || await this.get(name) !== undefined) throw error;
      });
    const code = fieldOf(response?.xml, "Code");
    if (code === "" || code === "NoSuchKey") return;
    // S3 sends the status 200 before it copies, so an error may follow in the body.
    throw new ArchiveError("store_unavailable", `Cannot copy ${name} in ${bucket}: ${code}`);
  }

  /**
   * Sends a request with retries. The result has a 2xx status, or 404 if the object is missing.
   *
   * @throws {ArchiveError} `store_unavailable`, `store_refused`.
   */
  async #call(what: string, request: S3Request): Promise<S3Response> {
    const { clock, random, bucket, endpoint, routeNote = "" } = this.#options;
    const digest = request.body === undefined ? undefined : await this.#digestOf(request.body);
    for (let attempt = 1;; attempt++) {
      const credentials = await this.#credentials();
      const response = await this.#attempt(request, { digest, credentials });
      const { status, bytes, xml } = response;
      const isSuccess = status >= 200 && status < 300;
      if (isSuccess && isConfirmed(request, response)) return response;
      const code = fieldOf(xml, "Code");
      if (
        status === 404 && missingCodes.has(code) && request.name !== undefined &&
        request.body === undefined
      ) return response;
      // Temporary credentials may have expired. Retry at once if their source has new ones.
      const isRejected = status === 401 || status === 403 || staleTokenCodes.has(code);
      const isObjectOffline = request.method === "GET" && offlineCodes.has(code);
      if (isRejected && !isObjectOffline && attempt < attemptCountMax) {
        if (await this.#credentials(credentials) !== credentials) continue;
      }
      const isNotS3 = isSuccess || (status === 404 && code === "");
      const { versions, versionId } = request.query ?? {};
      const versionAdvice = (versions ?? versionId) === undefined
        ? undefined
        : versionAdviceOf[code];
      const isTransient = isNotS3 || status === 0 || status === 408 || status === 429 ||
        (status >= 500 && versionAdvice === undefined) ||
        transientCodes.has(code);
      if (isTransient && attempt < attemptCountMax) {
        await clock.sleep(firstBackoffMs * 2 ** (attempt - 1) * (0.5 + random.fraction()));
        continue;
      }
      const advice = locationAdvice(response, this.#options) ??
        (isNotS3
          ? "this is not an S3 response: check the endpoint and any proxies in front of it"
          : versionAdvice ?? adviceOf[code]);
      const found = status === 0
        ? new TextDecoder().decode(bytes)
        : `${status} ${code} ${fieldOf(xml, "Message")}`.trim();
      throw new ArchiveError(
        isTransient ? "store_unavailable" : "store_refused",
        `Cannot ${what} in the bucket ${bucket} at ${endpoint}${routeNote}: ${found}` +
          (advice === undefined ? "" : `; ${advice}`),
        { isObjectOffline },
      );
    }
  }

  async #credentials(rejected?: S3Credentials): Promise<S3Credentials> {
    const { credentials } = this.#options;
    return typeof credentials === "function" ? await credentials(rejected) : credentials;
  }

  /** Sends a request once. A network failure yields the status 0, with the reason as the body. */
  async #attempt(
    request: S3Request,
    { digest, credentials }: { digest: string | undefined; credentials: S3Credentials },
  ): Promise<S3Response> {
    const { method, name, query, body } = request;
    const path = name === undefined ? "" : this.#keyOf(name);
    const url = `${this.#root}/${path}?${new URLSearchParams(query)}`.replace(/\?$/, "");
    const control = new AbortController();
    const startTimeout = (sizeBytes: number) => {
      const limitMs = (this.#options.answerMsMax ?? responseMsDefault) + sizeBytes / bytesPerMsMin +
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
      headers: {
        ...request.headers,
        ...digest && { "content-md5": digest },
        // A copy does not inherit the encryption of its source, and a read must not have these headers.
        ...method === "PUT" && encryptionHeaders(this.#options),
      },
      signal: control.signal,
      redirect: "manual",
    });
    let timer = startTimeout(body?.length ?? 0);
    try {
      const { response, bytes } = await requestGate.run(url, control.signal, async () => {
        const response = await (this.#options.fetch ?? fetch)(signed);
        clearTimeout(timer);
        timer = startTimeout(Number(response.headers.get("content-length") ?? unknownSizeBytes));
        const dateMs = Date.parse(response.headers.get("date") ?? "");
        if (!Number.isNaN(dateMs)) this.respondedAtMs = dateMs;
        return { response, bytes: await response.bytes() };
      });
      const { status, headers } = response;
      const isObject = response.ok && method === "GET" && name !== undefined;
      return { status, headers, bytes, xml: isObject ? undefined : parseS3Xml(bytes) };
    } catch (error) {
      const reason = networkFailureOf(error);
      return { status: 0, headers: new Headers(), bytes: new TextEncoder().encode(reason) };
    } finally {
      clearTimeout(timer);
    }
  }

  /** Names may come from manifests, so they are validated. @throws {ArchiveError} `invalid_archive`. */
  #keyOf(name: string): string {
    if (isSafeName(name)) return this.#options.prefix + name;
    throw new ArchiveError("invalid_archive", `Cannot use ${name}: it is not a valid object name`);
  }

  async #digestOf(bytes: Uint8Array): Promise<string> {
    const hash = createHash("md5");
    const pacer = new CopyPacer(this.#options.clock);
    for (let at = 0; at < bytes.length; at += hashedBytesPerSlice) {
      if (at > 0) await pacer.pause(0);
      hash.update(bytes.subarray(at, at + hashedBytesPerSlice));
    }
    return hash.digest("base64");
  }
}

/**
 * Tells whether a name is safe in a URL. A bucket also accepts keys such as `a/../../b`. URL normalization would turn a
 * delete of that key into a delete outside the prefix.
 */
function isSafeName(name: string): boolean {
  return /^[\w./-]+$/.test(name) && !name.split("/").some((part) => part === "." || part === "..");
}

function listedObject(name: string, entry: S3Element): StoredObject {
  const coldClass = coldClasses.find((one) => one === fieldOf(entry, "StorageClass"));
  return { name, sizeBytes: Number(fieldOf(entry, "Size")), ...coldClass && { coldClass } };
}

/** Tells whether a 2xx response to a put, a copy or a listing is that of S3. Reads are verified by checksums instead. */
function isConfirmed(
  { method, name, body, query }: S3Request,
  { headers, bytes, xml }: S3Response,
): boolean {
  if (body !== undefined) return headers.has("etag") && bytes.length === 0;
  if (method === "PUT") return /^(CopyObject|Error$)/.test(localNameOf(xml));
  return name !== undefined || localNameOf(xml).startsWith("ListBucket") ||
    (query?.versions !== undefined && localNameOf(xml).startsWith("ListVersions"));
}

function encryptionHeaders({ encryption }: S3Options): Record<string, string> {
  const { algorithm, kmsKeyId } = encryption ?? {};
  return {
    ...algorithm && { "x-amz-server-side-encryption": algorithm },
    ...kmsKeyId && { "x-amz-server-side-encryption-aws-kms-key-id": kmsKeyId },
  };
}

/** Returns advice if a response shows that the region, endpoint or addressing style is wrong. */
function locationAdvice(
  { status, headers, xml }: S3Response,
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
