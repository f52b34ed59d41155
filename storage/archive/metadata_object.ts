/**
 * The small JSON objects of an archive, such as timeline records, restore points and configuration snapshots.
 *
 * ```
 * {…the fields,"checksum":"<8 hex digits>"}
 * ```
 *
 * The checksum covers the JSON text without that field, and is seeded with the object's name. The earliest releases
 * wrote none, so an object without a checksum is accepted.
 *
 * @module
 */
import { ArchiveError, corrupt, type ObjectStore } from "./object_store.ts";
import { checksumText } from "./segment.ts";
import { ignoring } from "../env/mod.ts";

const namePattern = /^(?:past|promoted)\/[^/]+\.json$|\/(?:point|drill|config|clock)\/[^/]+$/;

/** Tells whether a name is that of a metadata object. */
export function isMetadataObject(name: string): boolean {
  return namePattern.test(name);
}

/** Writes a metadata object. @throws {ArchiveError} */
export async function putMetadata(
  store: ObjectStore,
  name: string,
  content: object,
): Promise<void> {
  const checksum = checksumText(name, JSON.stringify(content));
  await store.put(name, new TextEncoder().encode(`${JSON.stringify({ ...content, checksum })}\n`));
}

/** Reads a metadata object, if it exists. @throws {ArchiveError} `object_damaged` if it is corrupt. */
export async function getMetadata<Content>(
  store: ObjectStore,
  name: string,
): Promise<Content | undefined> {
  try {
    const bytes = await store.get(name);
    return bytes && decodeMetadata<Content>(name, bytes);
  } catch (error) {
    if (
      error instanceof ArchiveError && error.code === "object_damaged" && isMetadataObject(name)
    ) {
      store.observer?.onDamage({ name, reason: error.message });
    }
    throw error;
  }
}

/** Verifies the checksum, and returns the other fields unvalidated. @throws {ArchiveError} `object_damaged` */
export function decodeMetadata<Content>(name: string, bytes: Uint8Array): Content {
  const { checksum, ...content } = parseJsonObject(name, bytes);
  const wanted = checksumText(name, JSON.stringify(content));
  if (checksum === undefined || checksum === wanted) return content as Content;
  throw corrupt(name, `its checksum is ${String(checksum)}, want ${wanted}`);
}

/** Parses the content of a metadata object or a manifest. @throws {ArchiveError} `object_damaged` */
export function parseJsonObject(name: string, bytes: Uint8Array): Record<string, unknown> {
  const text = new TextDecoder().decode(bytes);
  const fields = ignoring(SyntaxError, () => JSON.parse(text));
  if (fields === undefined) throw corrupt(name, "it is not JSON");
  if (!text.trimStart().startsWith("{")) throw corrupt(name, "it is not a JSON object");
  return fields;
}
