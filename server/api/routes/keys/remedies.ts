/**
 * Adds a remedy to the error for a parameter that belongs to another route of keys, or to none.
 *
 * @module
 */
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import type { ProblemBody } from "../../../formats/errors.ts";

const listParameter =
  /^(prefix|start|end|limit|cursor|reverse|keys_only|count_only|delimiter|where|order|select|group)$/;

/** Responds with an error of `/v1/kv` or `/v1/kv/{key}`. */
export function answerKeyProblem(exchange: Exchange, problem: ProblemBody): Response {
  const remedy = problem.code === "invalid_request"
    ? remedyOf(exchange, String(problem.parameter))
    : undefined;
  return exchange.answerProblem(
    remedy === undefined ? problem : { ...problem, detail: `${problem.detail}; ${remedy}` },
  );
}

function remedyOf({ path, method, isRead }: Exchange, parameter: string): string | undefined {
  if (path === "/v1/kv") {
    if (isRead) {
      return /^(offset|skip|page)$/.test(parameter)
        ? "pass the cursor of the previous page"
        : undefined;
    }
    return parameter === "where"
      ? "list the matches, and delete them with ifMatch in POST /v1/batch"
      : undefined;
  }
  const mayBeRange = isRead || method === "DELETE";
  if (path === "/v1/kv/" && mayBeRange) return "for a range, remove the slash after /v1/kv";
  if (parameter === "where" && !isRead) {
    return "a condition on the value is a check of POST /v1/txn";
  }
  if (/^if[-_]?(none[-_]?)?match$/i.test(parameter)) {
    return "If-Match and If-None-Match are headers";
  }
  return mayBeRange && listParameter.test(parameter)
    ? "this path names one key, and a range is /v1/kv?prefix=PREFIX"
    : undefined;
}
