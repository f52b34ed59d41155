/**
 * Fast lookups of request headers.
 *
 * A request is asked for a dozen headers that it rarely has, and `Headers.get` validates and lowercases the name
 * each time: a twentieth of the CPU of a get. Deno keeps a list of the lowercase names, which rules absent ones out
 * at once. That list is no public interface, so it is used only in the version of Deno that the tests run on.
 *
 * @module
 */

const testedVersion = "2.9.6";
const namesSymbol = Deno.version.deno !== testedVersion
  ? undefined
  : Object.getOwnPropertySymbols(new Headers())
    .find(({ description }) => description === "lowercase header names");

/** The headers of one request. They must not change any more. */
export class RequestHeaders {
  readonly #headers: Headers;
  readonly #names: readonly string[] | undefined;

  constructor(headers: Headers) {
    this.#headers = headers;
    // `has` makes the runtime hand over all headers together. Before that, each `get` is a call into it.
    headers.has("a");
    this.#names = namesSymbol && (headers as unknown as Record<symbol, string[]>)[namesSymbol];
  }

  /** As `Headers.get`, for a name in lower case. */
  get(name: string): string | null {
    return this.#names?.includes(name) === false ? null : this.#headers.get(name);
  }
}
