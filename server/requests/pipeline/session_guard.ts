/**
 * Checks the site of a request's session again when the response is ready. A node that has just started, or that lags,
 * may learn only by reading that its cluster is linked.
 *
 * @module
 */
import type { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "../exchange/exchange.ts";
import { foreignSessionError } from "../exchange/request_parsing.ts";

/** A session that the site should have refused. */
export interface ForeignSession {
  readonly text: string;
  readonly error: RequestError;
}

/** Returns the request's session if it is from another site. */
export function foreignSessionOf(exchange: Exchange): ForeignSession | undefined {
  const { givenSession, isAnsweredElsewhere, context: { database } } = exchange;
  const site = givenSession === 0 || isAnsweredElsewhere ? undefined : database.site;
  if (site === undefined) return undefined;
  const text = exchange.header("ankylo-session") ?? "";
  const error = foreignSessionError(text, givenSession, site);
  return error && { text, error };
}
