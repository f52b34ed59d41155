/**
 * Fast access to headers on the request path.
 *
 * `Headers.get` and `Headers.append` validate and lowercase their arguments on every call: a tenth of the CPU of a
 * get. These functions use the lists inside Deno's `Headers` instead. Those are no public interface, so they are used
 * only in the version of Deno that the tests run on; any other takes the standard methods.
 *
 * @module
 */

type HeaderList = [name: string, value: string][];

const testedVersion = "2.9.6";
const listSymbol = internalSymbol("header list");
const targetSymbol = internalSymbol("header target");

/** The headers of one request. They must not change any more. */
export class RequestHeaders {
  readonly #headers: Headers;
  readonly #list: HeaderList | undefined;
  /** One bit for each name, which rules most absent names out. */
  readonly #filter: number = 0;

  constructor(headers: Headers) {
    this.#headers = headers;
    const list = this.#list = loadedList(headers);
    if (list === undefined) return;
    for (let at = 0; at < list.length; at++) this.#filter |= bitOf(list[at][0]);
  }

  /** As `Headers.get`, for a name in lower case. */
  get(name: string): string | null {
    const list = this.#list;
    if (list === undefined) return this.#headers.get(name);
    return (this.#filter & bitOf(name)) === 0 ? null : valueIn(list, name);
  }
}

/** Returns a response with status 200. */
export function textResponse(
  body: string,
  contentType: "text/plain" | "application/json",
): Response {
  if (listSymbol === undefined) {
    return new Response(body, { headers: { "content-type": contentType } });
  }
  const response = new Response(body);
  // Replaces the default type.
  (response.headers as unknown as Record<symbol, HeaderList>)[listSymbol][0] = [
    "content-type",
    contentType,
  ];
  return response;
}

/**
 * Appends a response header without validating it. Only for constants and values formatted from numbers, such as
 * versionstamps and dates: never for text from a client.
 */
export function appendGenerated(headers: Headers, name: string, value: string): void {
  if (listSymbol === undefined) headers.append(name, value);
  else (headers as unknown as Record<symbol, HeaderList>)[listSymbol].push([name, value]);
}

/** Makes the runtime hand over all headers together. Before that, each `get` is a call into it. */
function loadedList(headers: Headers): HeaderList | undefined {
  if (listSymbol === undefined || targetSymbol === undefined) return void headers.has("a");
  const fields = headers as unknown as Record<symbol, unknown>;
  const request = fields[targetSymbol] as { readonly headerList: HeaderList } | null;
  if (request === null) headers.has("a");
  else {
    // This is what `has` does, without lowercasing every name.
    fields[listSymbol] = request.headerList;
    fields[targetSymbol] = null;
  }
  return fields[listSymbol] as HeaderList;
}

/** Ignores case, because a shift uses only the low five bits. */
function bitOf(name: string): number {
  return 1 << name.length + name.charCodeAt(name.length - 1);
}

function valueIn(list: HeaderList, name: string): string | null {
  let value: string | null = null;
  for (let at = 0; at < list.length; at++) {
    const given = list[at][0];
    if (given.length !== name.length || (given !== name && given.toLowerCase() !== name)) continue;
    value = value === null ? list[at][1] : `${value}, ${list[at][1]}`;
  }
  return value;
}

function internalSymbol(name: string): symbol | undefined {
  if (Deno.version.deno !== testedVersion) return undefined;
  return Object.getOwnPropertySymbols(new Headers()).find(({ description }) =>
    description === name
  );
}
