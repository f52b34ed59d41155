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
const namesSymbol = internalSymbol("lowercase header names");

/** The headers of one request. They must not change any more. */
export class RequestHeaders {
  readonly #headers: Headers;
  readonly #list: HeaderList | undefined;
  readonly #names: readonly string[] | undefined;
  /** One bit for the length of each name, which rules most absent names out. */
  readonly #lengths: number = 0;

  constructor(headers: Headers) {
    this.#headers = headers;
    // `has` makes the runtime hand over all headers together. Before that, each `get` is a call into it.
    headers.has("a");
    if (listSymbol === undefined || namesSymbol === undefined) return;
    this.#list = (headers as unknown as Record<symbol, HeaderList>)[listSymbol];
    this.#names = (headers as unknown as Record<symbol, string[]>)[namesSymbol];
    for (const name of this.#names) this.#lengths |= 1 << name.length;
  }

  /** As `Headers.get`, for a name in lower case. */
  get(name: string): string | null {
    const list = this.#list;
    const names = this.#names;
    if (list === undefined || names === undefined) return this.#headers.get(name);
    if ((this.#lengths & 1 << name.length) === 0) return null;
    let value: string | null = null;
    for (let at = 0; at < names.length; at++) {
      if (names[at].length !== name.length || names[at] !== name) continue;
      value = value === null ? list[at][1] : `${value}, ${list[at][1]}`;
    }
    return value;
  }
}

/**
 * Appends a response header without validating it. Only for constants and values formatted from numbers, such as
 * versionstamps and dates: never for text from a client.
 */
export function appendGenerated(headers: Headers, name: string, value: string): void {
  if (listSymbol === undefined) headers.append(name, value);
  else (headers as unknown as Record<symbol, HeaderList>)[listSymbol].push([name, value]);
}

function internalSymbol(name: string): symbol | undefined {
  if (Deno.version.deno !== testedVersion) return undefined;
  return Object.getOwnPropertySymbols(new Headers()).find(({ description }) =>
    description === name
  );
}
