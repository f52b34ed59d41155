/**
 * Validates the URLs and the token of a client. No error quotes them, because they may contain secrets.
 *
 * @module
 */
import { AnkyloError } from "../core/errors.ts";
import { classified } from "../core/failures.ts";
import { alarm, millisecondsOf, now } from "../core/time.ts";
import { defaultTransport } from "../http/default.ts";
import { fetchTransport } from "../http/fetch_transport.ts";
import type { Transport } from "../http/transport.ts";
import type { ConnectOptions, Duration } from "../types.ts";
import { isPlaintextBeyondLoopback } from "./plaintext.ts";

/** Settings from which requests can be built. */
export interface ConnectionSettings {
  /** Without credentials or a trailing slash. */
  readonly urls: readonly string[];
  readonly options: ConnectOptions;
  /** It adds the credentials of the URLs. */
  readonly transport: Transport;
}

interface Address {
  readonly url: string;
  /** The header for a user name and password in the URL. */
  readonly authorization?: string;
}

/** A comma that begins another URL. Others may be part of a password or a path. */
const separator = /,[\s,]*(?=\w+:\/\/|(?:[\w.-]+|\[.+\]):\d|$)/;
const hostAndPort = /^([\w.-]+|\[.+\]):\d+(\/|$)/;

/** @param given Each text may be a comma-separated list. @throws {AnkyloError} `invalid`. */
export function settingsOf(given: readonly string[], options: ConnectOptions): ConnectionSettings {
  const { token, timeout, session, fetch } = options;
  const addresses = given
    .flatMap((list) => `${list}`.split(separator).filter((url, at) => url !== "" || at === 0))
    .map((url) => addressOf(url.trim(), options));
  if (addresses.length === 0) throw invalid("the URL must begin with http:// or https://");
  if (typeof token !== "function") checkedHeader("token", token);
  checkedHeader("session", session);
  timeoutMsOf(timeout);
  const urls = addresses.map(({ url }) => url);
  const exposed = addresses.find(({ url, authorization }) =>
    (token || authorization) && options.plaintextTokens !== true && isPlaintextBeyondLoopback(url)
  );
  if (exposed) {
    throw new AnkyloError(
      "invalid",
      `Cannot send a ${token ? "token" : "password"} over http:// beyond loopback: use https://, ` +
        "or set plaintextTokens if a proxy or service mesh encrypts the connection",
      { code: "plaintext_token" },
    );
  }
  const hasPassword = addresses.some(({ authorization }) => authorization);
  if (token && hasPassword) {
    throw invalid("a request carries a token or the URL's user name and password; remove one");
  }
  const tlsCa = options.tlsCa ?? undefined;
  const transport = fetch ? fetchTransport(fetch, tlsCa) : defaultTransport(tlsCa);
  return { urls, options, transport: hasPassword ? authorizing(transport, addresses) : transport };
}

/** Reads the option `timeout`. @throws {AnkyloError} `invalid`. */
export function timeoutMsOf(timeout: Duration | undefined): number {
  return timeout ? millisecondsOf(timeout) : 10_000;
}

/**
 * Returns the token for a request. The result is a promise only if the `token` function returns one.
 *
 * @throws the function's error, the reason of the signal, or an {@linkcode AnkyloError}.
 */
export function tokenOf(
  { token, timeout }: ConnectOptions,
  { endsAt, signal }: { readonly endsAt: number; readonly signal?: AbortSignal },
): string | undefined | Promise<string | undefined> {
  if (typeof token !== "function") return token;
  try {
    const result = token();
    if (!isThenable(result)) return checkedHeader("token", result);
    // A renewal has more time than a call, and must not spend all of it on one token.
    return awaitToken(result, { waitMs: Math.min(endsAt - now(), timeoutMsOf(timeout)), signal });
  } catch (error) {
    throw tokenFailure(error);
  }
}

async function awaitToken(
  pending: PromiseLike<string>,
  { waitMs, signal }: { readonly waitMs: number; readonly signal?: AbortSignal },
): Promise<string | undefined> {
  const late = alarm(waitMs, signal);
  try {
    const token = await new Promise<string>((resolve, reject) => {
      pending.then(resolve, reject);
      const giveUp = (): void =>
        reject(new AnkyloError("unavailable", "The token function did not return in time"));
      late.signal.onabort = giveUp;
      if (late.signal.aborted) giveUp();
    });
    return checkedHeader("token", token);
  } catch (error) {
    signal?.throwIfAborted();
    throw tokenFailure(error);
  } finally {
    late.clear();
  }
}

function tokenFailure(thrown: unknown): object {
  const error = typeof thrown === "object" && thrown !== null
    ? thrown
    : new AnkyloError("denied", `The token function failed: ${String(thrown)}`, undefined, thrown);
  return classified(error, "noToken", { isInDoubt: false });
}

/** Sends the user name and password of a URL as a header, to that URL only. */
function authorizing(inner: Transport, addresses: readonly Address[]): Transport {
  return {
    send(request) {
      const target = request.url + request.path;
      const { authorization } = addresses.find(({ url }) => target.startsWith(`${url}/`)) ?? {};
      const headers = { ...request.headers, ...authorization && { authorization } };
      return inner.send({ ...request, headers });
    },
    close: () => inner.close(),
  };
}

function addressOf(text: string, { fetch }: ConnectOptions): Address {
  const url = (hostAndPort.test(text) ? `http://${text}` : text).replace(/\/$/, "");
  // A page, or the program's own `fetch`, can resolve a path.
  const mayBeRelative = fetch ?? (globalThis as { location?: unknown }).location;
  if (mayBeRelative && /^(\/|$)/.test(url)) return { url };
  if (!/^https?:\/\//.test(url)) throw invalid("the URL must begin with http:// or https://");
  const parsed = parseUrl(url);
  if (!parsed || /[?#]|\shttps?:/.test(url) || /[,;]/.test(parsed.host)) {
    throw invalid("expected URLs such as http://HOST:PORT, without a query, separated by commas");
  }
  const { username, password, origin, pathname } = parsed;
  if (!username && !password) return { url };
  const credentials = `${username}:${password}`
    .replace(/%([\da-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));
  return { url: origin + pathname.replace(/\/$/, ""), authorization: `Basic ${btoa(credentials)}` };
}

function parseUrl(url: string): URL | undefined {
  try {
    return new URL(url);
  } catch {
    return undefined;
  }
}

function checkedHeader(name: string, value: string | undefined): string | undefined {
  if (isThenable(value)) throw invalid(`the ${name} is a promise; await it`);
  // `fetch` removes trailing white space, such as the last newline of a file.
  if (/^[\t -~\x80-\xff]*$/.test(`${value}`.replace(/[\t\n\r ]+$/, ""))) return value;
  throw invalid(`the ${name} has several lines, or a character that an HTTP header cannot hold`);
}

function isThenable(value: unknown): value is PromiseLike<string> {
  return typeof (value as PromiseLike<string> | undefined)?.then === "function";
}

function invalid(reason: string): AnkyloError {
  return new AnkyloError("invalid", `Cannot connect: ${reason}`);
}
