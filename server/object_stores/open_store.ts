/**
 * Opens the store of an archive by its URL.
 *
 * ```
 * file:///srv/backup                                     a folder
 * /srv/backup                                            the same folder
 * file:backup                                            a folder below the present one
 * s3://bucket/prefix?region=eu-west-1                    a bucket of AWS
 * s3://bucket/prefix?endpoint=https://minio.local:9000   a bucket of another store
 * ```
 *
 * Secrets never stand in the URL, and nothing prints them: those of a bucket are in `AWS_ACCESS_KEY_ID`,
 * `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN` or come from the AWS credential chain. The keys that encrypt the
 * archive are in a file.
 *
 * @module
 */
import { resolve, sep } from "node:path";
import { archiveUrl, policyParameters, withoutPolicy } from "../config/archive_url.ts";
import { pathOfUrl, targetOfPath, urlOfPath } from "../config/file_urls.ts";
import {
  ArchiveError,
  type AsOfOptions,
  EncryptedStore,
  FolderStore,
  isArchiveName,
  isTimelineName,
  type LaterChanges,
  type ObjectStore,
  readArchiveAsOf,
  S3Store,
  withoutForeignObjects,
} from "../node/mod.ts";
import {
  type Clock,
  DenoDisk,
  type NamedKey,
  noKeyId,
  secureRandom,
  SeededRandom,
  SystemClock,
} from "../../storage/env/mod.ts";
import { readKeyFile } from "../config/key_file.ts";
import { withoutSecrets } from "../config/values.ts";
import { locateBucket } from "./bucket_location.ts";
import { cachedCredentials, type ExpiringCredentials, sharedByKey } from "./credential_cache.ts";
import { checkChainIsAllowed, loadFromChain } from "./credential_chain.ts";
import { storeCredentials } from "./credential_watch.ts";
import { proxyAwareFetch, proxyNote } from "../formats/proxy.ts";

/** The SDK abandons DNS lookups when it retries, so all stores of a region share one call to it. */
const sharedLoad = sharedByKey(loadFromChain);

/** The means to open a store. */
export interface StoreAccess {
  /** Returns a variable of the environment. */
  environment(name: string): string | undefined;
  /** A file with keys for archives alone; `none` for an archive that began without a key. */
  readonly keyFile?: string;
  /** A file with the keys of data folders and archives. */
  readonly encryptionKeyFile?: string;
  /** The folder that relative paths begin at (default: that of the process). */
  readonly directory?: string;
  /** A node passes a `ServingClock`, so that long transfers admit requests. */
  readonly clock?: Clock;
}

/** An archive that can be read and written. */
export interface OpenedStore {
  readonly store: EncryptedStore;
  /** The URL without parameters: the same on all nodes. */
  readonly target: string;
  /** The URL that opens it from anywhere: with endpoint, region and addressing style. */
  readonly url: string;
  /** The timeline that the URL ends with, without "/". */
  readonly past: string | undefined;
  /** The `HOST:PORT` at which a bucket is asked. */
  readonly address?: string;
  readonly region?: string;
  /** Set if `store` shows an earlier time: the same with the later metadata, for revocations. */
  readonly withLaterMetadata?: ObjectStore;
}

/** The variables of the environment that a bucket with fixed keys may need. */
export const bucketVariables: readonly string[] = [
  "AWS_ACCESS_KEY_ID",
  "AWS_SECRET_ACCESS_KEY",
  "AWS_SESSION_TOKEN",
  "AWS_REGION",
  "AWS_DEFAULT_REGION",
  "AWS_ENDPOINT_URL_S3",
  "AWS_ENDPOINT_URL",
];

const forms = "write file:///FOLDER or s3://BUCKET/PREFIX?region=REGION";

/**
 * Opens a store. Nothing is read or written yet.
 *
 * @throws {ArchiveError} `invalid_archive`, with what to do. @throws {ConfigError} for a key file.
 */
export function openStore(url: string, access: StoreAccess): OpenedStore {
  const { store, asArchive, ...place } = openLocation(url, access);
  return { store: asArchive(store), ...place };
}

/**
 * Opens a versioned bucket for reading, as it was at an earlier time. This lists all its versions.
 *
 * @throws {ArchiveError} @throws {ConfigError} for a key file.
 */
export async function openStoreAsOf(
  url: string,
  access: StoreAccess,
  options: AsOfOptions,
): Promise<OpenedStore & { readonly changes: LaterChanges }> {
  const { store: bucket, asArchive, ...place } = openLocation(url, access);
  if (!(bucket instanceof S3Store)) {
    const advice =
      "a directory has no earlier versions; only an S3 bucket with versioning can be " +
      "read as of a time";
    throw refused(url, advice);
  }
  const { store, withLaterMetadata, changes } = await readArchiveAsOf(bucket, options);
  return {
    store: asArchive(store),
    withLaterMetadata: asArchive(withLaterMetadata),
    changes,
    ...place,
  };
}

type Opened = Omit<OpenedStore, "store"> & { readonly store: ObjectStore };

/** Returns the plain store, and a function that adds the encryption and hides the objects of other programs. */
function openLocation(
  url: string,
  access: StoreAccess,
): Opened & { asArchive(store: ObjectStore): EncryptedStore } {
  const keys = keysOf(access);
  const { clock = new SystemClock() } = access;
  const opened = url.startsWith("s3:")
    ? openBucket(withoutPolicy(url), access, clock)
    : openFolder(withoutPolicy(archiveUrl(url)), access, clock);
  return {
    ...opened,
    asArchive: (store) =>
      new EncryptedStore(withoutForeignObjects(store), { keys, random: secureRandom, clock }),
  };
}

function openFolder(url: string, { directory = "." }: StoreAccess, clock: Clock): Opened {
  const unknown = /^file:[^?]+\?([\w-]+)=/.exec(url)?.[1];
  if (unknown !== undefined) {
    throw refused(
      url,
      `${unknown} is not a parameter of a directory; use ${policyParameters.join(", ")}`,
    );
  }
  if (!/^file:[^?#]+$/.test(url)) throw refused(url, forms);
  const { root, past } = splitPast(folderOf(url, resolve(directory)), sep);
  const options = { writer: crypto.randomUUID().slice(0, 8), clock };
  const store = new FolderStore(new DenoDisk(), root, { ...options, isOwn: isArchiveName });
  return { store, target: targetOfPath(root), url: urlOfPath(root), past };
}

function folderOf(url: string, directory: string): string {
  // On Windows, a host names a network share.
  const host = /^file:\/\/(?!\/)(.*)/s.exec(url)?.[1];
  try {
    if (host === undefined || sep === "\\") return pathOfUrl(url, directory);
  } catch (error) {
    throw refused(url, error instanceof URIError ? "write %25 for a percent sign" : forms);
  }
  throw refused(url, `a file URL must not have a host: write file:///${host} or file:FOLDER`);
}

function openBucket(url: string, { environment }: StoreAccess, clock: Clock): Opened {
  const parsed = URL.parse(url);
  if (parsed === null || parsed.hostname === "") throw refused(url, forms);
  const { hostname: bucket, pathname, username, password } = parsed;
  if (username !== "" || password !== "") {
    const message = "Cannot open an archive: its URL must not contain credentials; set " +
      "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    throw new ArchiveError("invalid_archive", message);
  }
  const { root, past } = splitPast(pathname.replace(/\/+$/, ""));
  if (!/^(\/[A-Za-z0-9._-]+)*$/.test(root)) {
    throw refused(url, "the prefix may contain only letters, digits, dots, dashes and underscores");
  }
  const location = locateBucket(parsed, environment);
  if (typeof location === "string") throw refused(url, location);
  const { endpoint, region, isInPath, address, encryption, query } = location;
  const store = new S3Store({
    endpoint,
    region,
    bucket,
    prefix: root === "" ? "" : `${root.slice(1)}/`,
    isInPath,
    encryption,
    credentials: credentialsOf(environment, region),
    fetch: proxyAwareFetch,
    routeNote: proxyNote(`${new URL(endpoint).protocol}//${address}`),
    clock,
    random: new SeededRandom(Math.floor(Math.random() * Number.MAX_SAFE_INTEGER)),
  });
  const target = `s3://${bucket}${root}`;
  return { store, target, url: `${target}?${query}`, past, address, region };
}

/** Splits a timeline off the end of a path. */
function splitPast(
  path: string,
  separator = "/",
): { readonly root: string; readonly past: string | undefined } {
  const slash = path.lastIndexOf(separator);
  const last = path.slice(slash + 1);
  return isTimelineName(last)
    ? { root: path.slice(0, slash), past: last }
    : { root: path, past: undefined };
}

/** Keys in the environment take precedence over every other source, also over `AWS_PROFILE`. */
function credentialsOf(
  environment: StoreAccess["environment"],
  region: string,
): ExpiringCredentials | ReturnType<typeof cachedCredentials> {
  if (environment("AWS_ACCESS_KEY_ID") || environment("AWS_SECRET_ACCESS_KEY")) {
    const keys = {
      accessKeyId: required(environment, "AWS_ACCESS_KEY_ID"),
      secretAccessKey: required(environment, "AWS_SECRET_ACCESS_KEY"),
      sessionToken: environment("AWS_SESSION_TOKEN"),
    };
    const endsAtMs = keys.sessionToken ? sessionEndMs(environment) : NaN;
    return Number.isNaN(endsAtMs) ? keys : storeCredentials.fixed(keys, endsAtMs);
  }
  checkChainIsAllowed();
  return cachedCredentials(() => sharedLoad(region), Date.now, storeCredentials.observer());
}

/** Returns the expiry time of a session token; NaN if it is not given, or the process may not read it. */
function sessionEndMs(environment: StoreAccess["environment"]): number {
  const variable = "AWS_CREDENTIAL_EXPIRATION";
  const isReadable = Deno.permissions.querySync({ name: "env", variable }).state === "granted";
  return Date.parse(isReadable && environment(variable) || "");
}

function required(environment: StoreAccess["environment"], name: string): string {
  const value = environment(name);
  if (value !== undefined && value !== "") return value;
  throw new ArchiveError("invalid_archive", `Cannot open the bucket: ${name} is not set`);
}

/** Returns the keys of both files. Those for archives alone come first, so they go on encrypting. */
function keysOf({ keyFile, encryptionKeyFile }: StoreAccess): readonly NamedKey[] {
  if (keyFile === noKeyId) return [];
  return [
    ...keyFile === undefined ? [] : readKeyFile(keyFile, { mayLackIds: true }),
    ...encryptionKeyFile === undefined ? [] : readKeyFile(encryptionKeyFile),
  ];
}

function refused(url: string, advice: string): ArchiveError {
  const shown = withoutSecrets(url);
  return new ArchiveError("invalid_archive", `Cannot open the archive ${shown}: ${advice}`);
}
