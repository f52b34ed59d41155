/**
 * OpenTelemetry spans, which Deno exports if the process was started with `OTEL_DENO=true`.
 *
 * The runtime's own spans record URLs, and ours contain keys and query values. An attribute cannot be removed or
 * replaced. So the listener discards the runtime's span of a request, and the request pipeline starts one of its own,
 * which also covers the requests that arrive from an HTTP worker, another node or the etcd port.
 *
 * `Deno.telemetry` implements OpenTelemetry's API, so this needs no package and no permission.
 *
 * @module
 */

type Attributes = Readonly<Record<string, string | bigint>>;

/** The parts of `@opentelemetry/api` that are used here. Deno declares no types for them. */
interface Span {
  spanContext(): { readonly traceFlags: number };
  setAttribute(name: string, value: unknown): Span;
  setAttributes(attributes: Attributes): Span;
  setStatus(status: { readonly code: number }): Span;
  end(): void;
}

interface Context {
  getValue(key: symbol): Span | undefined;
  setValue(key: symbol, span: Span): Context;
  deleteValue(key: symbol): Context;
}

interface Tracer {
  startSpan(name: string, options?: { readonly kind?: number }, parent?: Context): Span;
}

interface Api {
  readonly trace?: { getTracer(name: string): Tracer };
  readonly context: {
    active(): Context;
    with<Result>(context: Context, run: () => Result): Result;
  };
  /** Absent with `OTEL_PROPAGATORS=none`. */
  readonly propagation?: {
    extract(context: Context, headers: Headers, getter: typeof headerAccess): Context;
    inject(context: Context, headers: Headers, setter: typeof headerAccess): void;
  };
}

/** What a span says about a route. Neither contains any text of the request. */
interface TracedRoute {
  readonly operation: string;
  readonly path: string;
}

const spanKey = Symbol.for("OpenTelemetry Context Key SPAN");
const serverKind = 1;
const errorStatus = { code: 2 };
const sampledFlag = 1;
const methods: readonly string[] = ["GET", "PUT", "POST", "DELETE", "PATCH", "HEAD", "OPTIONS"];
/** The attributes that the runtime's spans keep. The others have a URL, or an error message that quotes one. */
const safeAttributes: readonly string[] = [
  "http.request.method",
  "http.response.status_code",
  "url.scheme",
  "error.type",
];
/** Baggage is of no use to a node, and is not parsed. */
const headerAccess = {
  get: (headers: Headers, name: string): string | undefined =>
    name === "baggage" ? undefined : headers.get(name) ?? undefined,
  keys: (headers: Headers): string[] => [...headers.keys()],
  set: (headers: Headers, name: string, value: string): void => headers.set(name, value),
};

/** The tracer of one thread. */
class Tracing {
  readonly #api: Api;
  readonly #tracer: Tracer;
  /** A context without a span. */
  readonly #root: Context;

  constructor(api: Api, tracer: Tracer) {
    this.#api = api;
    this.#tracer = tracer;
    this.#root = api.context.active().deleteValue(spanKey);
  }

  /** Starts the span of a request, as a child of the one that its `traceparent` header names. */
  startRequest(route: TracedRoute, { method, headers }: Request, nodeName: string): RequestTrace {
    const parent = this.#api.propagation?.extract(this.#root, headers, headerAccess) ?? this.#root;
    const span = this.#tracer.startSpan(route.operation, { kind: serverKind }, parent);
    const context = parent.setValue(spanKey, span);
    const trace = new RequestTrace({ api: this.#api, tracer: this.#tracer, context }, span);
    if (trace.isSampled) {
      span.setAttributes({
        "http.request.method": methods.includes(method) ? method : "_OTHER",
        ...route.path !== "" && { "http.route": route.path },
        "ankylo.node": nodeName,
      });
    }
    return trace;
  }

  /**
   * Wraps a handler of `Deno.serve`, so that the runtime's span of each request is never exported.
   *
   * The handler runs outside of any span. Otherwise the background work that it wakes would stay in its trace.
   */
  withoutRuntimeSpan<Info, Result>(
    handle: (request: Request, info: Info) => Result,
  ): (request: Request, info: Info) => Result {
    const { context } = this.#api;
    return (request, info) => {
      const span = context.active().getValue(spanKey);
      // Only a span that has ended is exported.
      if (span !== undefined) span.end = () => {};
      return context.with(this.#root, () => handle(request, info));
    };
  }

  /**
   * Keeps URLs out of the runtime's client spans in this thread, and saves the cost of its server spans.
   *
   * It changes the runtime's classes, so it must not be called in the thread of a program that embeds a node.
   */
  restrictRuntimeSpans(): void {
    const own = this.#tracer;
    const prototype: Span = Object.getPrototypeOf(own.startSpan("", {}, this.#root));
    const { setAttribute, setStatus } = prototype;
    prototype.setAttribute = function (name, value) {
      return safeAttributes.includes(name) ? setAttribute.call(this, name, value) : this;
    };
    prototype.setStatus = function ({ code }) {
      return setStatus.call(this, { code });
    };
    // Without a native span, all its methods do nothing.
    const inert: Span = Reflect.construct(prototype.constructor, []);
    const { startSpan } = own;
    const tracers: Tracer = Object.getPrototypeOf(own);
    tracers.startSpan = function (name, options, parent) {
      const isReplaced = this !== own && options?.kind === serverKind;
      return isReplaced ? inert : startSpan.call(this, name, options, parent);
    };
  }
}

interface SpanScope {
  readonly api: Api;
  readonly tracer: Tracer;
  readonly context: Context;
}

/** The span of one request, and its children. */
export class RequestTrace {
  readonly isSampled: boolean;
  readonly #scope: SpanScope;
  readonly #span: Span;

  constructor(scope: SpanScope, span: Span) {
    this.isSampled = (span.spanContext().traceFlags & sampledFlag) !== 0;
    this.#scope = scope;
    this.#span = span;
  }

  /** Records a child span from now until a promise settles. Without a promise, the step did not have to wait. */
  step(name: "admission" | "commit", waiting: Promise<unknown> | undefined): void {
    if (!this.isSampled) return;
    const span = this.#scope.tracer.startSpan(name, {}, this.#scope.context);
    if (waiting === undefined) return span.end();
    waiting.then(() => span.end(), (error) => {
      // Its message may quote a key.
      const type = typeof error?.code === "string" ? error.code : "_OTHER";
      span.setAttributes({ "error.type": type }).setStatus(errorStatus).end();
    });
  }

  /** Makes this request the parent of one to another node, which then also follows its sampling decision. */
  propagate(headers: Headers): void {
    this.#scope.api.propagation?.inject(this.#scope.context, headers, headerAccess);
  }

  /** Ends the span. As in OpenTelemetry's conventions for HTTP servers, only a 5xx status is an error. */
  end(status: number, code: string | undefined): void {
    if (!this.isSampled) return;
    const isError = status >= 500;
    this.#span.setAttributes({
      // Deno exports a number as a double.
      "http.response.status_code": BigInt(status),
      ...code !== undefined && { "ankylo.error.code": code },
      ...isError && { "error.type": code ?? `${status}` },
    });
    if (isError) this.#span.setStatus(errorStatus);
    this.#span.end();
  }
}

/** Undefined unless Deno traces this process. */
export const tracing: Tracing | undefined = findTracing();

/** Deno registers its implementation where the API package looks for one. An embedding program may register an SDK. */
function findTracing(): Tracing | undefined {
  const api: Api | undefined = Reflect.get(globalThis, Symbol.for("opentelemetry.js.api.1"));
  if (api?.trace === undefined || api.trace !== Deno.telemetry.tracerProvider) return undefined;
  return new Tracing(api, api.trace.getTracer("ankylo"));
}
