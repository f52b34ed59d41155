/**
 * Reads the pages of the list of quotas.
 *
 * @module
 */
import { withQuery } from "./key_argument.ts";
import type { Quota, Quotas } from "./responses.ts";
import type { ServerCalls } from "./server_calls.ts";

const pageCountMax = 1_000;

/** Returns the quotas under a prefix, or the fullest instances of a pattern. `more` is set if it has left some out. */
export async function readQuotas(
  client: ServerCalls,
  { prefix, limit, signal }: { prefix?: Uint8Array; limit?: number; signal?: AbortSignal },
): Promise<Quotas> {
  const quotas: Quota[] = [];
  let after: string | undefined;
  for (;;) {
    // Release 0.6.0 knows neither `limit` nor `after`.
    const count = limit && String(Math.min(limit - quotas.length, pageCountMax)) || undefined;
    const path = withQuery("/v1/admin/quotas", { prefix, after, limit: count });
    const page = await client.json<Partial<Quotas>>(path, { signal });
    quotas.push(...page.quotas ?? []);
    after = page.next;
    if (after === undefined || quotas.length === limit) {
      return { quotas, ...page.more && { more: true } };
    }
  }
}
