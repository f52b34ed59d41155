/**
 * Recognizes a saved API response that is not the last page.
 *
 * @module
 */
import { isObject } from "./json_wrappers.ts";
import { fieldAt } from "./key_template.ts";

const nextPage = /^(has_?more|LastEvaluatedKey|next|next_?(page|page_?token|token|cursor|link))$/i;
const pagingSection = /^(meta|links|paging|pagination)$/;

/**
 * Returns the field that announces further records, if any.
 *
 * @param envelope The last response of a file, without its records.
 * @param recordCount The number of records in the file.
 */
export function nextPageField(envelope: unknown, recordCount: number): string | undefined {
  const last = Array.isArray(envelope) ? envelope.findLast(isObject) : envelope;
  if (!isObject(last)) return undefined;
  // Elasticsearch states only the total.
  if (Number(fieldAt(last, "hits.total.value") ?? fieldAt(last, "hits.total")) > recordCount) {
    return "hits.total";
  }
  if (isObject(last.UnprocessedKeys) && Object.keys(last.UnprocessedKeys).length > 0) {
    return "UnprocessedKeys";
  }
  if (Number(last.page) > 0 && Number(last.page) < Number(last.pages)) return "pages";
  for (const [name, value] of Object.entries(last)) {
    if (value && nextPage.test(name)) return name;
    const inner = pagingSection.test(name) ? nextPageField(value, recordCount) : undefined;
    if (inner !== undefined) return `${name}.${inner}`;
  }
  return undefined;
}
