/**
 * Data that an import cannot copy. Losing it is an error, unless `--ignore` names its kind.
 *
 * @module
 */
import { CliError } from "../support/cli_error.ts";
import { shellWord } from "../support/output.ts";
import type { ImportOptions } from "./options.ts";
import type { ImportReport } from "./report.ts";
import type { TextInput } from "./text_input.ts";

/** An import copies all of such a source. It is only stale or one page of several, so it cannot confirm a cutover. */
const verifiedKinds: readonly string[] = ["changes", "replica", "pages"];

/** Counts a part of a record that is lost. @throws {TypeError} to reject the record, unless the loss is accepted. */
export function acceptLoss(
  { options, context }: Pick<TextInput, "options" | "context">,
  { kind, text }: { readonly kind: string; readonly text: string },
): void {
  if (options.ignore?.includes(kind)) return context.note(text);
  context.omit(kind, `records that need --ignore ${kind}`);
  throw new TypeError(`--ignore ${kind} is needed for ${text}`);
}

/** Returns the error for the data that has been left out so far, unless all of it is accepted. */
export function omissionError(
  { omittedKinds }: ImportReport,
  { ignore = [], verify }: ImportOptions,
): CliError | undefined {
  const kinds = [...omittedKinds].filter((kind) =>
    verify === true || !verifiedKinds.includes(kind)
  );
  if (kinds.every((kind) => ignore.includes(kind))) return undefined;
  const advice = `To accept that, use --ignore ${shellWord(kinds.join(","))}`;
  return verify === true
    ? new CliError(
      "verify_failed",
      `The entries that were read match, but the source has or may have other data, as listed above. ${advice}`,
    )
    : new CliError(
      "import_incomplete",
      `The import cannot copy all that the source has or may have, as listed above. ${advice}`,
    );
}
