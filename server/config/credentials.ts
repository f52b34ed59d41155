/**
 * Reads the files with secrets: access tokens, the cluster secret, TLS keys.
 *
 * They are read at the start and at each reload, and never printed. An error names file and line.
 *
 * @module
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import {
  type Chain,
  chainOf,
  hasDamagedCertificate,
  whyInvalidAt,
  whyUnfitForPeers,
} from "./certificate_chain.ts";
import { ConfigError, refuse as refuseSetting, type ServerConfig } from "./config.ts";
import { decodeTextFile, trimmedLines } from "./text_file.ts";
import type { SettingName } from "./settings.ts";

/** An access token. */
export interface AccessToken {
  /** Short name for logs and change records. Two tokens may share one. */
  readonly name: string;
  readonly token: string;
  /** Set while it is not fully valid: see `requests/access/root_tokens.ts`. */
  readonly standing?: "retired" | "unconfirmed";
}

/** The secrets of a node. */
export interface Credentials {
  /** Without tokens the API is open. */
  readonly tokens: readonly AccessToken[];
  /** Set if the API uses TLS. With `etcdClientCa`, the etcd port requires client certificates. */
  readonly tls:
    | { readonly cert: string; readonly key: string; readonly etcdClientCa?: string }
    | undefined;
  /** Shared by all members of the cluster; may be empty. */
  readonly clusterSecret: string;
  /** Set while the cluster secret is being rotated. */
  readonly previousClusterSecret?: { readonly secret: string };
  /** The bytes of both files, which may be pipes that cannot be read again. */
  readonly secretFiles?: { readonly current: Uint8Array; readonly previous?: Uint8Array };
  /** Set if the connections between nodes use TLS. */
  readonly peerTls:
    | { readonly cert: string; readonly key: string; readonly ca: string }
    | undefined;
}

/** Shorter ones are words: who hears two nodes greet each other can try them all. */
const secretLengthMin = 16;
const damaged = "the file has a truncated or corrupt certificate";
const tokenPattern = /^[\x21-\x7e]{1,512}$/;
const namePattern = /^[A-Za-z0-9._-]{1,64}$/;

/**
 * Reads all files with secrets.
 *
 * @throws {ConfigError} for a file that cannot be read or used.
 */
export function readCredentials(config: ServerConfig): Credentials {
  return {
    tokens: readTokens(config),
    ...readClusterSecret(config),
    tls: readTls(config),
    peerTls: readPeerTls(config),
  };
}

/** The parts of {@linkcode Credentials} that can be read again. */
export const renewableParts = ["tokens", "clusterSecret", "tls", "peerTls"] as const;
/** One of {@linkcode renewableParts}. */
export type RenewablePart = typeof renewableParts[number];

/**
 * Reads the files of one part again. Each part is read by itself: a token has to be taken back at once, whatever is
 * wrong with a certificate.
 *
 * @throws {ConfigError} if they must not replace those in use.
 */
export function renewPart(
  config: ServerConfig,
  part: RenewablePart,
  { before, nowMs }: { readonly before: Credentials; readonly nowMs: number },
): Partial<Credentials> {
  if (part === "tokens") return { tokens: renewTokens(config, before.tokens) };
  if (part === "clusterSecret") return readClusterSecret(config);
  if (part === "tls") return { tls: renewTls(config, before.tls, nowMs) };
  return before.peerTls ? { peerTls: renewPeerTls(config, before.peerTls, nowMs) } : {};
}

/** Reads tokens that may replace those in use. @throws {ConfigError} */
export function renewTokens(config: ServerConfig, before: readonly AccessToken[]): AccessToken[] {
  const tokens = readTokens(config);
  const lineOf = ({ name, token }: AccessToken): string => name === "" ? token : `${name}:${token}`;
  const lines = new Set(tokens.map(lineOf));
  const last = [...lines].at(-1) ?? "";
  // The remainder would be a short, valid token, and the whole one would be retired.
  const isTruncated = !before.map(lineOf).includes(last) &&
    before.map(lineOf).some((line) => !lines.has(line) && line.startsWith(last));
  if (!isTruncated) return tokens;
  const found = "its last line is the beginning of a token in use, so the file seems truncated";
  throw refuse(config, "accessTokenFile", found);
}

/** Reads the tokens of flag and file. @throws {ConfigError} */
export function readTokens(config: ServerConfig): AccessToken[] {
  const tokens: AccessToken[] = [];
  const token = config.text("accessToken");
  if (token !== undefined) tokens.push({ name: "token", token });
  const tokenPath = config.text("accessTokenFile");
  if (tokenPath !== undefined) {
    tokens.push(...parseTokens(readSecret(config, "accessTokenFile"), tokenPath));
  }
  return tokens;
}

function readClusterSecret(
  config: ServerConfig,
): Pick<Credentials, "clusterSecret" | "previousClusterSecret" | "secretFiles"> {
  if (config.text("clusterSecretFile") === undefined) return { clusterSecret: "" };
  const current = readBytes(config, "clusterSecretFile");
  const clusterSecret = parseClusterSecret(config, "clusterSecretFile", current);
  const previous = readPreviousSecretFile(config);
  if (previous === undefined) return { clusterSecret, secretFiles: { current } };
  const secret = parseClusterSecret(config, "previousClusterSecretFile", previous);
  return { clusterSecret, previousClusterSecret: { secret }, secretFiles: { current, previous } };
}

/** The file may be absent or empty, so that the setting can stay in place between rotations. */
function readPreviousSecretFile(config: ServerConfig): Uint8Array | undefined {
  const name = "previousClusterSecretFile";
  if (config.text(name) === undefined) return undefined;
  const bytes = readBytes(config, name, { isOptional: true });
  return decodeTextFile(bytes).trim() === "" ? undefined : bytes;
}

function parseClusterSecret(config: ServerConfig, name: SettingName, bytes: Uint8Array): string {
  const secret = decodeTextFile(bytes).replaceAll("\r\n", "\n").trim();
  if (secret.length >= secretLengthMin) return secret;
  const found = `the secret has ${secret.length} characters but needs at least ` +
    `${secretLengthMin}; generate one with: openssl rand -hex 32`;
  throw refuse(config, name, found);
}

function readTls(config: ServerConfig): Credentials["tls"] {
  if (config.text("tlsCert") === undefined) return undefined;
  const pair = readPair(config, "tlsCert", "tlsKey");
  if (config.text("etcdClientCa") === undefined) return pair;
  const etcdClientCa = readPem(config, "etcdClientCa");
  readCertificate(config, "etcdClientCa", etcdClientCa);
  if (hasDamagedCertificate(etcdClientCa)) throw refuse(config, "etcdClientCa", damaged);
  return { ...pair, etcdClientCa };
}

function readPeerTls(config: ServerConfig): Credentials["peerTls"] {
  if (config.text("peerTlsCert") === undefined) return undefined;
  const pair = readPair(config, "peerTlsCert", "peerTlsKey");
  const ca = readPem(config, "peerTlsCa");
  readCertificate(config, "peerTlsCa", ca);
  // Open connections would go on, and the node would be cut off at some later time.
  const end = new X509Certificate(pair.cert).validToDate;
  if (end.getTime() < Date.now()) {
    const found = `the certificate expired at ${end.toISOString()}, so peers would reject it`;
    throw refuse(config, "peerTlsCert", found);
  }
  return { ...pair, ca };
}

/** Reads an API certificate that may replace the one in use. */
function renewTls(
  config: ServerConfig,
  before: Credentials["tls"],
  nowMs: number,
): Credentials["tls"] {
  const now = readTls(config);
  if (now === undefined || before === undefined) return now;
  if (now.cert === before.cert) return now;
  const [chain, chainBefore] = [chainOf(now.cert), chainOf(before.cert)];
  const [leaf, issuer] = chain.own;
  const intermediate = chainBefore.own.slice(1).find((known) => known.issuer !== known.subject);
  const found = whyUnusable(now.cert, { chain, chainBefore, nowMs }) ??
    (issuer === undefined && intermediate !== undefined && leaf.checkIssued(intermediate)
      ? "the file lacks the intermediate certificate that the previous one had"
      : undefined);
  if (found !== undefined) throw refuse(config, "tlsCert", found);
  return now;
}

/** Reads a peer certificate that the other nodes take. They trust the authorities of before, or the new ones by now. */
function renewPeerTls(
  config: ServerConfig,
  before: NonNullable<Credentials["peerTls"]>,
  nowMs: number,
): Credentials["peerTls"] {
  const now = readPair(config, "peerTlsCert", "peerTlsKey");
  const ca = readPem(config, "peerTlsCa");
  if (now.cert === before.cert && ca === before.ca) return { ...now, ca };
  readCertificate(config, "peerTlsCa", ca);
  if (hasDamagedCertificate(ca)) throw refuse(config, "peerTlsCa", damaged);
  const [chain, chainBefore] = [chainOf(now.cert, ca), chainOf(before.cert, before.ca)];
  const unusable = whyUnusable(now.cert, { chain, chainBefore, nowMs });
  if (unusable !== undefined) throw refuse(config, "peerTlsCert", unusable);
  const unfit = now.cert === before.cert ? undefined : whyUnfitForPeers(chain.own[0]);
  if (unfit !== undefined) throw refuse(config, "peerTlsCert", `the certificate ${unfit}`);
  // After an expiry there is nothing to protect, and a new CA may be the only way out.
  const wasTrusted = chainOf(now.cert, before.ca).authority !== undefined ||
    whyChainInvalid(chainBefore, nowMs) !== undefined;
  if (wasTrusted && chain.authority !== undefined) return { ...now, ca };
  const found = "peers would reject it: its CA must be in peerTlsCa both before and after this " +
    "reload; add a new CA on all nodes first";
  throw refuse(config, "peerTlsCert", found);
}

/** Returns why a certificate file must not replace the one in use. */
function whyUnusable(
  cert: string,
  { chain, chainBefore, nowMs }: { chain: Chain; chainBefore: Chain; nowMs: number },
): string | undefined {
  if (hasDamagedCertificate(cert) || chain.own.length === 0) return damaged;
  const invalid = whyInvalidAt(chain.own[0], nowMs);
  if (invalid !== undefined) return `the certificate ${invalid}`;
  // An invalid issuer must not block renewals if the chain in use is invalid as well.
  return whyChainInvalid(chainBefore, nowMs) === undefined
    ? whyChainInvalid(chain, nowMs)
    : undefined;
}

function whyChainInvalid({ own, authority }: Chain, nowMs: number): string | undefined {
  for (const certificate of [...own, ...authority ? [authority] : []]) {
    const invalid = whyInvalidAt(certificate, nowMs);
    if (invalid !== undefined) return `the certificate of ${certificate.subject} ${invalid}`;
  }
  return undefined;
}

/**
 * Returns the tokens of a file: one per line, `TOKEN` or `NAME:TOKEN`. The first kind has an empty name.
 *
 * @throws {ConfigError} for a wrong line, a repeated token, or a file without tokens.
 */
export function parseTokens(text: string, path: string): AccessToken[] {
  const tokens: AccessToken[] = [];
  const seen = new Set<string>();
  for (const [index, line] of trimmedLines(text).entries()) {
    if (line === "" || line.startsWith("#")) continue;
    const colon = line.indexOf(":");
    const name = colon < 0 ? "" : line.slice(0, colon);
    const token = line.slice(colon + 1);
    const where = `Cannot use line ${index + 1} of ${path} (accessTokenFile)`;
    if ((colon >= 0 && !namePattern.test(name)) || !tokenPattern.test(token)) {
      throw new ConfigError("invalid_config", `${where}: expected TOKEN or NAME:TOKEN`);
    }
    if (seen.has(token)) {
      throw new ConfigError("invalid_config", `${where}: duplicate token`);
    }
    seen.add(token);
    tokens.push({ name, token });
  }
  if (tokens.length > 0) return tokens;
  throw new ConfigError(
    "invalid_config",
    `Cannot use ${path} (accessTokenFile): the file contains no tokens`,
  );
}

/** Reads a certificate and its key. Two that do not fit would fail each handshake later. */
function readPair(
  config: ServerConfig,
  certName: SettingName,
  keyName: SettingName,
): { cert: string; key: string } {
  const cert = readPem(config, certName);
  const key = readPem(config, keyName);
  const certificate = readCertificate(config, certName, cert);
  let fits: boolean;
  try {
    fits = certificate.checkPrivateKey(createPrivateKey(key));
  } catch {
    throw refuse(config, keyName, "not a PEM private key");
  }
  if (!fits) throw refuse(config, keyName, `the key does not match ${certName}`);
  return { cert, key };
}

function readCertificate(config: ServerConfig, name: SettingName, text: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch {
    throw refuse(config, name, "not a PEM certificate");
  }
}

/** The runtime rejects a private key with trailing spaces or empty lines. */
function readPem(config: ServerConfig, name: SettingName): string {
  const lines = trimmedLines(readSecret(config, name));
  return `${lines.filter((line) => line !== "").join("\n")}\n`;
}

function readSecret(config: ServerConfig, name: SettingName): string {
  return decodeTextFile(readBytes(config, name));
}

function readBytes(
  config: ServerConfig,
  name: SettingName,
  options?: { readonly isOptional: boolean },
): Uint8Array {
  try {
    return Deno.readFileSync(config.word(name));
  } catch (error) {
    if (options?.isOptional && error instanceof Deno.errors.NotFound) return new Uint8Array(0);
    throw refuse(config, name, error instanceof Error ? error.message : String(error));
  }
}

function refuse(config: ServerConfig, name: SettingName, found: string): ConfigError {
  return refuseSetting(config, name, found.replaceAll(/\s+/g, " "));
}
