/**
 * A follower's endorsement of its leader, as part of a request: `varint node id | varint term`.
 *
 * @module
 */
import type { Endorsement } from "../../../consensus/mod.ts";
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";

/** Appends an endorsement. */
export function writeEndorsement(out: ByteWriter, { nodeId, term }: Endorsement): void {
  out.varint(nodeId);
  out.varint(term);
}

/** Reads an endorsement. @throws {MalformedBytesError} */
export function readEndorsement(reader: ByteReader): Endorsement {
  return { nodeId: reader.varint(), term: reader.varint() };
}
