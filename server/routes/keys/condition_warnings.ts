/**
 * Warns of conditions that are written as in SQL.
 *
 * @module
 */
import { sqlAdviceFor } from "../../../client/sql_conditions.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { keyText } from "../../wire/keys.ts";
import { excerpt } from "../../wire/warnings.ts";

/** Longer conditions are not typed by hand, and a transaction may have thousands. */
const lengthMax = 512;
/** A plain field and an integer or simple quoted text, which need no further look. */
const usualPattern = /^!?[\w.]+(?:(?:[<>!^]?=|[<>])(?:-?\d+|"[^"\\]*"))?$/;

/** Warns of each suspect condition. @param conditions UTF-8, one character per byte, as in a query string. */
export function warnOfConditions(exchange: Exchange, conditions: readonly string[]): void {
  for (const bytes of conditions) {
    if (bytes.length > lengthMax || usualPattern.test(bytes)) continue;
    const condition = keyText(bytes) ?? "";
    const advice = sqlAdviceFor(condition, excerpt);
    if (advice !== undefined) exchange.warn("sql_condition", `in ${excerpt(condition)}, ${advice}`);
  }
}
