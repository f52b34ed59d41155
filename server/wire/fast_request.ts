/**
 * Reads requests from `Deno.serve` without a `Headers` object or a promise.
 *
 * Once a handler has used `request.headers`, the runtime also takes its response through three promises.
 *
 * @module
 */
import {
  hasInternals,
  type HeaderList,
  readResource,
  retainHeaders,
  servedRequest,
} from "./deno_internals.ts";
import { DirectRequest } from "./direct_request.ts";

/** The headers of one request. They must not change any more. */
export class RequestHeaders {
  readonly #headers: Headers | undefined;
  readonly #list: HeaderList | undefined;
  /** One bit for each name, which rules most absent names out. */
  readonly #filter: number = 0;

  constructor(request: Request) {
    const isDirect = request instanceof DirectRequest;
    const list = this.#list = isDirect ? request.headerList : servedHeaders(request);
    if (list === undefined) {
      this.#headers = request.headers;
      // This loads all headers together. Otherwise each `get` is a call into the runtime.
      this.#headers.has("a");
      return;
    }
    if (!isDirect) retainHeaders(request, list);
    for (let at = 0; at < list.length; at++) this.#filter |= bitOf(list[at][0]);
  }

  /** True if the request is known to come from a socket of this thread. */
  get isServed(): boolean {
    return this.#list !== undefined;
  }

  /** As `Headers.get`, for a name in lower case. */
  get(name: string): string | null {
    const list = this.#list;
    if (list === undefined) return this.#headers?.get(name) ?? null;
    return (this.#filter & bitOf(name)) === 0 ? null : valueIn(list, name);
  }
}

/** Consumes a body that arrived together with its headers. Returns undefined for any other, and leaves it unread. */
export function takeBufferedBody(request: Request): Uint8Array<ArrayBuffer> | undefined {
  if (request instanceof DirectRequest) {
    return request.source instanceof Uint8Array ? request.source : undefined;
  }
  try {
    const source = hasInternals ? servedRequest(request)?.body?.streamOrStatic : undefined;
    if (source === undefined || !("consumed" in source)) return undefined;
    if (source.consumed || typeof source.body === "string") return undefined;
    source.consumed = true;
    return source.body;
  } catch {
    // The request is closed, which the standard methods report.
    return undefined;
  }
}

/**
 * As `request.bytes()`, for a body that is still arriving.
 *
 * The standard method leaves the body's stream in a finalization registry. Its 3 kB of objects then survive until a
 * major garbage collection, and cause one every few seconds. Cancelling the stream removes it from the registry.
 */
export function readWholeBody(request: Request): Promise<Uint8Array<ArrayBuffer>> {
  const stream = unreadStream(request);
  const reading = stream && readResource(stream);
  if (stream === undefined || reading === undefined) return request.bytes();
  // The lock keeps the runtime and other readers away from the resource.
  const reader = stream.getReader();
  const release = (): void => void reader.cancel();
  reading.then(release, release);
  return reading;
}

function unreadStream(request: Request): ReadableStream<Uint8Array> | undefined {
  try {
    const source = hasInternals ? servedRequest(request)?.body?.streamOrStatic : undefined;
    if (source === undefined || "consumed" in source) return undefined;
    return source.locked || request.bodyUsed ? undefined : source;
  } catch {
    // The request is closed, which the standard methods report.
    return undefined;
  }
}

function servedHeaders(request: Request): HeaderList | undefined {
  try {
    return hasInternals ? servedRequest(request)?.headerList : undefined;
  } catch {
    // An embedding program has already responded. `request.headers` may still have them.
    return undefined;
  }
}

/** Ignores case, because a shift uses only the low five bits. */
function bitOf(name: string): number {
  return 1 << name.length + name.charCodeAt(name.length - 1);
}

function valueIn(list: HeaderList, name: string): string | null {
  let value: string | null = null;
  for (let at = 0; at < list.length; at++) {
    const given = list[at][0];
    if (!isNamed(given, name)) continue;
    value = value === null ? list[at][1] : `${value}, ${list[at][1]}`;
  }
  return value;
}

function isNamed(given: string, lowerName: string): boolean {
  if (given.length !== lowerName.length) return false;
  for (let at = 0; at < given.length; at++) {
    const code = given.charCodeAt(at);
    const lower = code >= 0x41 && code <= 0x5a ? code + 0x20 : code;
    if (lower !== lowerName.charCodeAt(at)) return false;
  }
  return true;
}
