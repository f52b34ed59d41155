/**
 * The parameters of a list, as the log of slow requests shows them.
 *
 * @module
 */

/** Parameters that have only keys, field names or options. A cursor contains its query's conditions. */
const shownParameter =
  /^(?:prefix|start|end|delimiter|limit|reverse|keys_only|count_only|order|select|group|sum|avg|min|max|index|explain|consistency|max_staleness|at)$/;
/** The field and the operator of a condition, or all of a test for presence. */
const conditionStart =
  /^!?(?:"(?:[^"\\]|\\.)*"|[\w$@\u0080-\uffff./-])+(?:(!=|<=|>=|\^=|[=<>:])|$)/;

/** Returns a query with `?` in place of the operands of conditions, and of anything that may be a secret. */
export function loggedQuery(query: string): string {
  return query.split("&").map((part) => {
    const [[name, value] = ["", ""]] = new URLSearchParams(part);
    if (shownParameter.test(name)) return part;
    if (name !== "where") return part.includes("=") ? `${encodeURIComponent(name)}=?` : "?";
    return `where=${conditionShape(value, encodeURIComponent)}`;
  }).join("&");
}

/** Returns a condition with `?` in place of its operands. */
export function conditionShape(
  condition: string,
  escape: (text: string) => string = String,
): string {
  const [start = "", operator] = conditionStart.exec(condition) ?? [];
  return escape(start) + (start === "" || operator !== undefined ? "?" : "");
}
