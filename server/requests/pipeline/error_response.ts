/**
 * Converts the error of a request into its response.
 *
 * @module
 */
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import { problemOf, RequestError } from "../../formats/errors.ts";
import { withRolePreference } from "./role_guard.ts";

/** Returns the response in the route's error format. Logs an error that is the server's fault. */
export function errorResponse(
  route: RouteDescription,
  exchange: Exchange,
  error: unknown,
): Response {
  const { logger } = exchange.context;
  const { problem: plain, isOurs } = problemOf(error);
  const problem = withRolePreference(exchange, plain);
  if (isOurs) {
    logger.log("error", "request_failed", {
      requestId: exchange.requestId,
      method: exchange.request.method,
      path: route.path,
      error: error instanceof Error ? error.stack ?? error.message : String(error),
    });
  }
  exchange.answered = problem;
  try {
    return route.answerProblem?.(exchange, problem) ?? exchange.answerProblem(problem);
  } catch (refusal) {
    // An error that quotes much of the request needs response memory. The one that says it is full does not.
    if (refusal instanceof RequestError) return errorResponse(route, exchange, refusal);
    throw refusal;
  }
}
