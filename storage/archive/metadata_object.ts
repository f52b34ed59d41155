/**
 * Notes: the small objects of an archive. They tell of a past, a restore point, a drill or a configuration.
 *
 * ```
 * {…the fields,"checksum":"<8 hex digits>"}
 * ```
 *
 * The checksum is the CRC-32 of the JSON text without it. It begins with the name of the note (`seedOf`). On disk
 * since format 1; the first notes have no checksum.
 *
 * @module
 */
import { ArchiveError, ifIntact, type ObjectStore } from "./object_store.ts";
import { checksumText } from "./segment.ts";

const notePattern = /^(?:past|promoted)\/[^/]+\.json$|\/(?:point|drill|config|clock)\/[^/]+$/;

/** Tells whether an object is a note, by its name. */
export function isMetadataObject(name: string): boolean {
  return notePattern.test(name);
}

/** Writes a note. @throws {ArchiveError} As the store. */
export async function putMetadata(
  store: ObjectStore,
  name: string,
  content: object,
): Promise<void> {
  const checksum = checksumText(name, JSON.stringify(content));
  await store.put(name, new TextEncoder().encode(`${JSON.stringify({ ...content, checksum })}\n`));
}

/** Reads a note; undefined if there is none. @throws {ArchiveError} `object_damaged`, and as the store. */
export async function getMetadata<Content>(
  store: ObjectStore,
  name: string,
): Promise<Content | undefined> {
  const bytes = await store.get(name);
  return bytes && decodeMetadata<Content>(name, bytes);
}

/** Returns the content of a note. @throws {ArchiveError} `object_damaged`. */
export function decodeMetadata<Content>(name: string, bytes: Uint8Array): Content {
  const damaged = (why: string) =>
    new ArchiveError("object_damaged", `Cannot read ${name}: ${why}`);
  const text = new TextDecoder().decode(bytes);
  let fields: Record<string, unknown>;
  try {
    fields = JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw damaged("it is not JSON");
  }
  if (!text.startsWith("{")) throw damaged("it is not a JSON object");
  const { checksum, ...content } = fields;
  const wanted = checksumText(name, JSON.stringify(content));
  if (checksum === undefined || checksum === wanted) return content as Content;
  throw damaged(`its checksum is ${String(checksum)}, want ${wanted}`);
}

/** Reads a note; undefined if there is none, or it is damaged. @throws {ArchiveError} As the store. */
export function getIntactMetadata<Content>(
  store: ObjectStore,
  name: string,
): Promise<Content | undefined> {
  return ifIntact(getMetadata<Content>(store, name));
}
