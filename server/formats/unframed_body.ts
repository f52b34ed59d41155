/**
 * A request to `Deno.serve` with neither `Content-Length` nor `Transfer-Encoding`.
 *
 * It either has no body, or an HTTP/2 stream whose reset the runtime reports as the end. The runtime shows neither the
 * protocol nor END_STREAM, but its first access to the body has one of three outcomes:
 *
 * - A failing stream, if the request has been reset.
 * - A byte stream, if the body is still open. Its end proves nothing.
 * - A plain stream of buffered bytes, if the body has ended. If that is empty, the request has no body.
 *
 * The third outcome also occurs between the arrival of a reset and the next run of its stream's task. Only the abort
 * signal shows that, and the runtime does not order it with any other event. So an empty body rests on a bounded wait.
 *
 * @module
 */
import { nextSocketPoll } from "../../storage/env/mod.ts";

/** The two questions about such a request, which may be on another thread. */
export interface UnframedBody {
  /** Makes the first access to the body, and returns whether it had ended by then. */
  hasEnded(): Promise<boolean>;
  /**
   * Returns whether the request was reset, once its body has been read. This catches a reset that the runtime had
   * received but not yet acted on in `hasEnded`, and one that follows a complete message. It is no proof of the opposite.
   */
  wasReset(): Promise<boolean>;
}

/** The runtime completes at most 128 operations between two polls of its sockets. Both have a safety factor of two. */
const pollCountMin = 4;
const requestsPerPoll = 64;

/**
 * Returns undefined if the request is not from `Deno.serve`, or its headers show where its body ends.
 *
 * @param options.requestCount The requests in progress on this thread, whose operations may complete first.
 */
export function unframedBodyOf(
  request: Request,
  { connection, requestCount }: { readonly connection?: object; requestCount(): number },
): UnframedBody | undefined {
  if (connection === undefined || !("completed" in connection)) return undefined;
  const { headers } = request;
  if (headers.has("content-length") || headers.has("transfer-encoding")) return undefined;
  // A signal that is created after the reset never aborts.
  const { signal } = request;
  return {
    async hasEnded(): Promise<boolean> {
      // A reset that arrives with the headers takes effect only after the runtime's call of the handler has returned.
      await nextSocketPoll();
      try {
        request.body?.getReader({ mode: "byob" }).releaseLock();
        return request.body === null;
      } catch {
        return true;
      }
    },
    async wasReset(): Promise<boolean> {
      const pollCount = pollCountMin + Math.floor(requestCount() / requestsPerPoll);
      for (let count = 0; count < pollCount && !signal.aborted; count++) await nextSocketPoll();
      return signal.aborted;
    },
  };
}
