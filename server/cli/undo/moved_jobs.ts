/**
 * Keeps an undo from deleting a job that was moved into its range. Such a job is a copy, like `paid/{jobId}`, and only
 * the history of its old key, which is outside the range, tells them apart.
 *
 * @module
 */
import { isItemKey } from "../../queues/formats/queue_item.ts";
import { roleInType } from "../../queues/formats/role_type.ts";
import { versionstampText } from "../../formats/times.ts";
import { CliError } from "../support/cli_error.ts";
import type { PastWrites } from "../support/responses.ts";
import type { UndoContext } from "./context.ts";
import type { Ledger } from "./ledger.ts";
import { isVacuumed, writesPage } from "./retained_history.ts";
import type { UndoRequest } from "./selection.ts";

/** Skips the moved jobs of a decided plan. If the other keys cannot be read, it deletes no copy. */
export async function skipMovedJobs(context: UndoContext, ledger: Ledger): Promise<void> {
  if (!ledger.deletesCopies()) return;
  const { start, end } = ledger.selection.request.range;
  try {
    if (start !== "") await skipMovedFrom(context, ledger, { start: "", end: start });
    if (end !== undefined) await skipMovedFrom(context, ledger, { start: end, end: undefined });
  } catch (error) {
    const isForbidden = error instanceof CliError && error.code === "forbidden";
    if (!isForbidden && !isVacuumed(error)) throw error;
    ledger.keepAllCopies();
    context.warn(
      "cannot tell whether the new keys that are named after a job are moved jobs, so they stay: " +
        (isForbidden ? "the token cannot read all keys" : "the retained history is too short"),
    );
  }
}

async function skipMovedFrom(
  context: UndoContext,
  ledger: Ledger,
  range: UndoRequest["range"],
): Promise<void> {
  const after = versionstampText(ledger.selection.since);
  let cursor: string | undefined;
  let count = 0;
  do {
    const page: PastWrites = await writesPage(context, range, { after, cursor });
    for (const { keyBase64, written, base } of page.writes) {
      const key = atob(keyBase64);
      if (!isItemKey(key)) continue;
      if (written && roleInType(written) === "job") ledger.keepCopiesOf(key, written);
      // A job that had been moved before was already a copy.
      if (base && roleInType(base) !== "receipt") ledger.keepCopiesOf(key, base);
    }
    context.progress("other writes read", count += page.writes.length);
    cursor = page.cursor ?? undefined;
  } while (cursor !== undefined);
}
