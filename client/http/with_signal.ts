/**
 * Sends a request under an `AbortSignal`.
 *
 * @module
 */
import type { HttpRequest, Reply, Transport } from "./transport.ts";

/** The signal also ends the reading of the body. Its listener remains, so it must not be a long-lived one. */
export async function sendWithSignal(
  transport: Transport,
  request: HttpRequest,
  signal: AbortSignal,
): Promise<Reply> {
  signal.throwIfAborted();
  const exchange = transport.send(request);
  if (signal.aborted) exchange.abort(signal.reason);
  else signal.addEventListener("abort", () => exchange.abort(signal.reason), { once: true });
  return await exchange.reply;
}
