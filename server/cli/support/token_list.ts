/**
 * Reads the paged list of API-issued tokens.
 *
 * @module
 */
import { withQuery } from "./key_argument.ts";
import type { Tokens } from "./responses.ts";
import type { ServerCalls } from "./server_calls.ts";

const route = "/v1/admin/tokens";

interface ListOptions {
  /** Also names revoked and expired tokens. */
  readonly withEnded?: boolean;
  /** A token ID or name. The result may then lack the other tokens. */
  readonly only?: string;
  /** Error statuses that give an empty list. */
  readonly accepted?: number[];
}

/** Returns the tokens of all pages. */
export async function listTokens(
  client: Pick<ServerCalls, "json">,
  { withEnded, only, accepted }: ListOptions = {},
): Promise<Tokens> {
  const read = (query: Record<string, string | undefined>): Promise<Partial<Tokens>> =>
    client.json<Partial<Tokens>>(withQuery(route, query), { accepted });
  // Only a server with a further page knows the parameters for it.
  let { tokens = [], ended, next } = await read({ ended: withEnded ? "true" : undefined });
  if (next !== undefined && only !== undefined) ({ tokens = [], next } = await read({ only }));
  while (next !== undefined) {
    const page = await read({ after: next });
    tokens = tokens.concat(page.tokens ?? []);
    next = page.next;
  }
  return { tokens, ...ended && { ended } };
}
