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

/** See `metadata_copies.ts`. On disk. */
export const copyFolder = "copies/";
/** The empty objects that the archiver cannot derive from its own state. */
const markerPattern =
  /^revoked\/[^/]+$|^(?:past|promoted)\/[^/]+\.(?:restored|named)$|\/aborted\/\d+$/;

/** Tells whether a name is that of a metadata object. */
export function isMetadataObject(name: string): boolean {
  return namePattern.test(name);
}

/** Tells whether an object is of a kind that has a copy. */
export function isCopied(name: string): boolean {
  return isMetadataObject(name) || markerPattern.test(name);
}

/** Returns the name of an object's copy. The underscores keep readers from taking it for part of a timeline. */
export function copyName(name: string): string {
  return copyFolder + name.replaceAll("/", "_/");
}

/** Returns the name of a copy's original. Any other name is returned as it is. */
export function originalName(name: string): string {
  return name.startsWith(copyFolder) ? name.slice(copyFolder.length).replaceAll("_/", "/") : name;
}

/** Deletes an object on purpose. @throws {ArchiveError} */
export async function deleteWithCopy(store: ObjectStore, name: string): Promise<void> {
  if (!isCopied(name)) return await store.delete(name);
  await store.delete(copyName(name));
  await store.delete(name);
  // A survey may have written the copy again in between.
  await store.delete(copyName(name));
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
