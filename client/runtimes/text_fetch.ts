/**
 * A faster `fetch` for responses that are read as text. Node's spends most of a call on web streams and objects. This
 * one skips them and calls the same dispatcher, so connections, their settings and their errors are those of `fetch`.
 *
 * @module
 */
import { defaultFetch } from "./default_fetch.ts";
import {
  type Dispatcher,
  globalDispatcher,
  handlerOf,
  type Head,
  http1Dispatcher,
} from "./node_dispatcher.ts";

/** One attempt. Its signal must not outlive it, because the listener is not removed. */
interface Attempt extends RequestInit {
  readonly headers: Record<string, string>;
  readonly signal: AbortSignal;
}

/** On these statuses, `fetch` sends another request or fails. */
export const interpretedStatuses: readonly number[] = [301, 302, 303, 307, 308, 407, 421];
let decoder: TextDecoder | undefined;

/** Selects the transport for the option `fetch`. Tests replace `of` to put their own `fetch` behind a dispatcher. */
export const textTransport = { of: (given?: typeof fetch): typeof textFetch => given ?? textFetch };

/** As `defaultFetch`, but the response may have only the members that `responseOf` lists. */
export function textFetch(url: string, init: Attempt, given?: Dispatcher): Promise<Response> {
  const shared = given ?? globalDispatcher();
  // Only `fetch` knows the origin of a relative URL.
  if (!shared || init.signal.aborted || url.startsWith("/")) return defaultFetch(url, init);
  const dispatcher = http1Dispatcher(url, shared) ?? shared;
  return new Promise((resolve, reject) => {
    const chunks: Uint8Array[] = [];
    let fail = (cause: unknown): void => reject(errorOf("fetch failed", cause));
    let end: (() => void) | undefined;
    let abort: ((reason: unknown) => void) | undefined;
    const { signal } = init;
    const errorOf = (message: string, cause: unknown): unknown =>
      signal.aborted ? signal.reason : new TypeError(message, { cause });
    const cancel = (): void => {
      fail(signal.reason);
      abort?.(signal.reason);
    };
    signal.addEventListener("abort", cancel);
    const handler = handlerOf({
      start(abortRequest) {
        abort = abortRequest;
        if (signal.aborted) cancel();
      },
      head(head) {
        if (head.status < 200) return;
        if (interpretedStatuses.includes(head.status) || head.headers.has("content-encoding")) {
          // `fetch` follows redirects and decompresses. It gets this response, so the request is not sent twice.
          const resumed = { ...init, dispatcher: replaying(dispatcher, { head, chunks }) };
          end = () => resolve(fetch(url, resumed as RequestInit));
          return;
        }
        const ended = new Promise<void>((resolveBody, rejectBody) => {
          end = resolveBody;
          fail = (cause) => rejectBody(errorOf("terminated", cause));
        });
        // The caller may discard the body.
        ended.catch(() => {});
        resolve(responseOf(head, { text: () => ended.then(() => textOf(chunks)), cancel }));
      },
      data: (chunk) => chunks.push(chunk),
      end() {
        abort = undefined;
        end?.();
      },
      error: (cause) => fail(cause),
    });
    dispatcher.dispatch(requestOf(url, init), handler);
  });
}

function requestOf(url: string, { method = "GET", headers: given, body }: Attempt): object {
  const { origin, pathname, search } = new URL(url);
  // Gateways may require these headers, which `fetch` adds. It also trims values, such as a token from a file.
  const headers: Record<string, string> = { accept: "*/*", "user-agent": "node" };
  for (const name in given) headers[name] = `${given[name]}`.trim();
  const path = pathname + search;
  return { origin, path, method: method.toUpperCase(), headers, body };
}

function responseOf(
  { status, headers }: Head,
  { text, cancel }: { text(): Promise<string>; cancel(): void },
): Response {
  return {
    status,
    ok: status < 300,
    headers: { get: (name) => headers.get(name) ?? null, has: (name) => headers.has(name) },
    body: { cancel: () => Promise.resolve(cancel()) },
    text,
    json: () => text().then(JSON.parse),
  } as Response;
}

function textOf(chunks: readonly Uint8Array[]): string {
  const node = globalThis as unknown as { Buffer: { concat(parts: unknown): Uint8Array } };
  return (decoder ??= new TextDecoder()).decode(node.Buffer.concat(chunks));
}

/** Returns a dispatcher that answers its first request with a received response, and sends all others. */
function replaying(
  dispatcher: Dispatcher,
  { head, chunks }: { readonly head: Head; readonly chunks: readonly Uint8Array[] },
): Dispatcher {
  let count = 0;
  return {
    dispatch: (request, handler) =>
      count++ === 0 ? head.replay(handler, chunks) : dispatcher.dispatch(request, handler),
  };
}
