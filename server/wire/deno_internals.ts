/**
 * The private state of Deno's `Request`, `Response` and body streams.
 *
 * The standard methods validate, copy and allocate promises on every call. Their state is not a public interface, so
 * it is used only in the version of Deno that the tests run on. Any other version takes the standard methods,
 * which `ANKYLO_DENO_INTERNALS=off` selects for a test.
 *
 * @module
 */

/** Headers in the order of the message. Names keep their case. */
export type HeaderList = [name: string, value: string][];

/** A body that is in memory, and not a stream. */
export interface StaticBody {
  readonly body: string | Uint8Array<ArrayBuffer>;
  consumed: boolean;
}

/** The state of a body. */
export interface InnerBody {
  readonly streamOrStatic: StaticBody | ReadableStream<Uint8Array>;
}

/** The state of a request. For one from `Deno.serve`, the properties throw once the response is sent. */
export interface InnerRequest {
  readonly headerList: HeaderList;
  readonly body: InnerBody | null;
  /** Present only in a request from `Deno.serve`. */
  readonly onCancel?: unknown;
}

/** The state of a response. */
export interface InnerResponse {
  headerList: HeaderList;
  body: InnerBody | null;
}

type Fields<Value> = Record<symbol, Value>;

/** The runtime's operations on open resources. */
interface Core {
  readAll(resourceId: number): Promise<Uint8Array<ArrayBuffer>>;
}

const testedVersion = "2.9.6";
const variable = "ANKYLO_DENO_INTERNALS";
const isDisabled = Deno.permissions.querySync({ name: "env", variable }).state === "granted" &&
  Deno.env.get(variable) === "off";

/** True if the functions of this module may be called. */
export const hasInternals: boolean = Deno.version.deno === testedVersion && !isDisabled;

const sampleRequest = new Request("http://localhost");
const requestSymbol = symbolOf(sampleRequest, "request");
const headersSymbol = symbolOf(sampleRequest, "get headers");
const responseSymbol = symbolOf(new Response(), "response");
const listSymbol = symbolOf(new Headers(), "header list");
const Body = (hasInternals && innerResponse(new Response(new Uint8Array(1))).body?.constructor) as {
  new (body: StaticBody): InnerBody;
};

const core = hasInternals
  ? (Deno as unknown as Fields<{ core: Core }>)[(Deno as unknown as { internal: symbol }).internal]
    .core
  : undefined;
/** Found on the first stream, because only streams of resources have it. */
let backingSymbol: symbol | undefined;

/** Reads the resource behind a stream to its end, past the stream. Returns undefined if it has none. */
export function readResource(
  stream: ReadableStream<Uint8Array>,
): Promise<Uint8Array<ArrayBuffer>> | undefined {
  backingSymbol ??= Object.getOwnPropertySymbols(stream)
    .find(({ description }) => description === "[[resourceBacking]]");
  const backing = backingSymbol &&
    (stream as unknown as Fields<{ rid: number } | undefined>)[backingSymbol];
  return backing ? core?.readAll(backing.rid) : undefined;
}

/** Returns the state of a request that came from `Deno.serve`; undefined for any other. */
export function servedRequest(request: Request): InnerRequest | undefined {
  const inner = (request as unknown as Fields<InnerRequest | undefined>)[requestSymbol];
  return inner?.onCancel === undefined ? undefined : inner;
}

/** Makes `request.headers` use a list, so that it still works after the response is sent. */
export function retainHeaders(request: Request, list: HeaderList): void {
  // V8 allocates a function in the old generation if its literal is assigned directly to a property.
  const headers = (): Headers => Object.assign(new Headers(), { [listSymbol]: list });
  (request as unknown as Fields<() => Headers>)[headersSymbol] = headers;
}

/** Returns the state of a response. */
export function innerResponse(response: Response): InnerResponse {
  return (response as unknown as Fields<InnerResponse>)[responseSymbol];
}

/** Wraps a body without copying it. */
export function innerBody(body: StaticBody["body"]): InnerBody {
  return new Body({ body, consumed: false });
}

function symbolOf(owner: object, name: string): symbol {
  return Object.getOwnPropertySymbols(owner).find(({ description }) => description === name) ??
    Symbol(name);
}
