/**
 * Reads the ID of a lease from the command line.
 *
 * @module
 */
import { usageError } from "../support/cli_error.ts";

/** Rejects an empty ID, which is what an unset shell variable gives. */
export function givenLease(id: string): string {
  if (id === "") throw usageError("The lease ID is empty");
  return id;
}
