/**
 * Prints the warnings that arrive within a stream instead of in its headers.
 *
 * @module
 */
import { streamedWarningOf } from "../../formats/entries.ts";
import type { CliIo } from "../cli_io.ts";

/** Returns a function that examines the JSON of a line or an event, and prints the first warning. */
export function streamWarner(io: CliIo): (json: string) => void {
  let hasWarned = false;
  return (json) => {
    const warning = hasWarned ? undefined : streamedWarningOf(json);
    if (warning === undefined) return;
    hasWarned = true;
    io.writeError(`warning: ${warning}\n`);
  };
}
