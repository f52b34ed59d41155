/**
 * The node under test, as the fixture and the bursts use it.
 *
 * @module
 */
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";

/** A real process or a simulated node. */
export interface Subject {
  /** Sends a request with the root token. */
  send(request: GeneratedRequest, signal?: AbortSignal): Promise<Response>;
  sleep(delayMs: number): Promise<void>;
  /** The work of its main thread so far. Unlike the time, it does not depend on the load of the machine. */
  workMs(): number;
}
