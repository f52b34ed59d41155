/**
 * What an undo needs from the links of a cluster: the writes that are still on their way, and those that arrived but
 * lost a conflict, which the history of their key does not have.
 *
 * @module
 */
import { segment } from "../support/api_paths.ts";
import { CliError } from "../support/cli_error.ts";
import { withQuery } from "../support/key_argument.ts";
import { visible } from "../support/output.ts";
import type { Links, LostWrites } from "../support/responses.ts";
import type { UndoContext } from "./context.ts";
import type { Ledger } from "./ledger.ts";
import { onPrimary, rangeQuery, valueOf, versionOf } from "./retained_history.ts";

const waitLimit = "5s";
const consequence = "writes that arrive later are neither reverted nor considered, " +
  "and one that loses to this command is listed by `ankylo conflicts`";

/** Waits briefly until each linked site has sent its earlier writes. A mistake must be reversible while one is down. */
export async function awaitLinks(context: UndoContext): Promise<void> {
  const { client } = context;
  const { links } = await client.json<Partial<Links>>("/v1/admin/links", { accepted: [403] });
  if (links === undefined) return context.warn(`this token cannot wait for links: ${consequence}`);
  await Promise.all(links.map(async ({ name }) => {
    const path = `/v1/admin/links/${segment(name)}/wait` as const;
    const headers = { "ankylo-timeout": waitLimit };
    await client.json(path, { method: "POST", headers, json: { twoWay: true } }).catch((error) => {
      if (!(error instanceof CliError)) throw error;
      context.warn(
        `the link to ${visible(name)} has not caught up (${error.message}): ${consequence}`,
      );
    });
  }));
}

/** Adds the writes that have lost a conflict since the start of the period. */
export async function copyLostWrites(context: UndoContext, ledger: Ledger): Promise<void> {
  const { since, request: { range } } = ledger.selection;
  let cursor: string | undefined;
  let count = 0;
  do {
    const path = withQuery("/v1/undo/lost", { ...rangeQuery(range), cursor });
    const page: LostWrites = await context.client.json<LostWrites>(path, onPrimary);
    for (const { keyBase64, lostAt, op, versionstamp, value, partial, ...writer } of page.writes) {
      const version = versionOf(lostAt);
      if (version <= since) continue;
      const time = Math.min(version, versionOf(versionstamp));
      ledger.addLost(atob(keyBase64), {
        ...writer,
        version,
        time,
        op: op === "delete" ? "delete" : "put",
        increment: op === "add" ? atob(value?.valueBase64 ?? "") : undefined,
        isPartial: partial,
      }, value && valueOf(value));
    }
    context.progress("conflicts read", count += page.writes.length);
    cursor = page.cursor ?? undefined;
  } while (cursor !== undefined);
}
