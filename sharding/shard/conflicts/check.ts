/**
 * The check of a write from another cluster. It comes before the log: an error in a commit would end every replica.
 *
 * @module
 */
import { MalformedBytesError, UnknownFormatError } from "../../../storage/env/mod.ts";
import { valueBodyStart, valueExpiry } from "../model/value.ts";
import { countOf } from "./count.ts";
import { fieldCountMax } from "./document.ts";
import type { Stamp, Write } from "./write.ts";

const identityMax = 2 ** 48;
/** The year 2112. Twice as much is still a safe integer, and ranks have room to rise. */
const versionEnd = 2 ** 52;
const textLengthMax = 64;
/** Most identities in a past, and most amounts that are noted. */
const countMax = 1_024;

/**
 * Checks a write as `decodeWrite` has returned it. No view, join or tidy throws on one that passes. The size of
 * its envelope is left to the caller.
 *
 * @throws {MalformedBytesError}
 */
export function checkWrite(write: Write): void {
  const { kind, envelope, noted, past, fields, birth = "", root = "" } = write;
  const need = (isSound: boolean, part: string) => {
    if (!isSound) throw new MalformedBytesError(`A write has an invalid ${part}`);
  };
  need([write, ...fields?.stamps ?? []].every(isStamp), "name or rank");
  need(write.isAmount === (kind === "add"), "kind");
  need((past?.size ?? 0) <= countMax && !past?.has(0), "past");
  need((noted?.size ?? 0) <= countMax, "count of notes");
  const texts = [birth, root, ...noted?.keys() ?? []];
  need(texts.every(({ length }) => length <= textLengthMax), "name of another write");
  need(Math.max(fields?.stamps.length ?? 0, fields?.open.length ?? 0) <= fieldCountMax, "document");
  try {
    const bodyStart = valueBodyStart(envelope, 0, envelope.length);
    const expiry = valueExpiry(envelope, 0, envelope.length);
    // Records have a meaning of their own for 0 and 1.
    need(expiry > 1, "expiry");
    if (kind === "none") need(bodyStart === envelope.length, "value");
    else if (kind !== "value" && kind !== "fields") {
      need(countOf(envelope) !== undefined, "number");
    }
  } catch (error) {
    need(!(error instanceof UnknownFormatError), "content type");
    throw error;
  }
}

function isStamp({ identity, version, rank }: Stamp): boolean {
  return identity >= 1 && identity <= identityMax && version >= 1 && version < versionEnd &&
    rank < versionEnd;
}
