/**
 * Sends the AWS SDK's requests to STS and SSO with `fetch`, so that they take the same route as those to the bucket.
 * The SDK's own handler ignores the proxy variables. It still serves the container and instance metadata endpoints,
 * which are local and must never be reached through a proxy.
 *
 * @module
 */
import { proxyAwareFetch, proxyNote } from "../formats/proxy.ts";

/** A signed request of the SDK. */
interface SdkRequest {
  readonly method: string;
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Readonly<Record<string, string | string[] | null>>;
  readonly headers: Record<string, string>;
  readonly body?: BodyInit;
}

/** The SDK's `RequestHandler`. */
export interface SdkRequestHandler {
  handle(request: SdkRequest): Promise<{
    response: { statusCode: number; headers: Record<string, string>; body: Uint8Array };
  }>;
}

/** Returns a handler. @param onProxyFailure Receives a description of each failed request through a proxy. */
export function sdkRequestHandler(
  timeoutMs: number,
  onProxyFailure: (reason: string) => void,
): SdkRequestHandler {
  return {
    async handle({ method, protocol, hostname, port, path, query = {}, headers, body }) {
      const origin = `${protocol}//${hostname}${port ? `:${port}` : ""}`;
      const search = Object.entries(query).flatMap(([name, values]) =>
        [values].flat().map((value) => [name, value ?? ""].map(encodeURIComponent).join("="))
      ).join("&");
      const late = new AbortController();
      // The SDK retries errors of this name.
      const failure = (reason: string) =>
        Object.assign(new Error(`cannot reach ${origin}: ${reason}`), { name: "TimeoutError" });
      const timer = setTimeout(
        () => late.abort(`no response for ${timeoutMs / 1_000} s`),
        timeoutMs,
      );
      let isOk = false;
      try {
        const init = { method, headers, body, redirect: "manual", signal: late.signal } as const;
        const response = await proxyAwareFetch(`${origin}${path}${search && `?${search}`}`, init);
        const bytes = await response.bytes();
        isOk = response.ok;
        const received = Object.fromEntries(response.headers);
        return { response: { statusCode: response.status, headers: received, body: bytes } };
      } catch (error) {
        const cause = error instanceof Error ? error.cause ?? error : error;
        throw failure(String(cause).replace(/^.*?error sending request.*?\): /, ""));
      } finally {
        clearTimeout(timer);
        const note = isOk ? "" : proxyNote(origin);
        if (note !== "") onProxyFailure(`a request to ${origin} has failed${note}`);
      }
    },
  };
}
