/**
 * Refuses requests for data while the first copy of a linked site is incomplete (`server/links/first_copy.ts`). A
 * missing key would otherwise look absent, to reads and to the conditions of writes alike.
 *
 * @module
 */
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import { RequestError } from "../../formats/errors.ts";
import { servesData, showsData } from "./role_guard.ts";

/** Time in which followers and HTTP workers usually learn that the copy is complete. */
const noticeMs = 400;
const pollMs = 50;

/** Returns the error of a site that awaits some peers. Health checks show it without a token, so it names none. */
export function firstCopyError(): RequestError {
  const message = "Not ready: this site's first copy from a linked site is incomplete; " +
    "use that site, or see `ankylo link list`";
  return new RequestError("no_leader", message, { reason: "first_copy" });
}

/** Tells whether a request needs data that the site may lack. */
export function needsFirstCopy(route: RouteDescription, { context }: Exchange): boolean {
  return context.database.site?.firstCopyFrom !== undefined && servesData(route);
}

/** Resolves if the copy has just ended, and this thread learns that in time. @throws {RequestError} */
export async function whenFirstCopyEnds({ context, deadlineMs }: Exchange): Promise<void> {
  const { clock, database } = context;
  const endMs = Math.min(deadlineMs, clock.monotonicMs() + noticeMs);
  while (database.site?.firstCopyFrom !== undefined) {
    if (clock.monotonicMs() >= endMs) throw firstCopyError();
    await clock.sleep(pollMs);
  }
}

/** Tells whether a response must be withheld. A lagging node may learn of the copy only by reading. */
export function showsIncompleteData(
  route: RouteDescription,
  exchange: Exchange,
  response: Response,
): boolean {
  return needsFirstCopy(route, exchange) && !exchange.isAnsweredElsewhere &&
    showsData(exchange, response);
}
