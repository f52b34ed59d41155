/**
 * The names that belong to an archive (`FORMAT.md`).
 *
 * Its folder or bucket may hold other things: `lost+found`, files of other programs, another archive. They are left
 * out of every listing, so no job reads, reports or deletes them. A new kind of object must be added here.
 *
 * @module
 */
import { copyFolder, copyName, isCopied, originalName } from "./metadata_object.ts";
import { type ObjectStore, type StoredObject, wrapStore } from "./object_store.ts";
import { isUnreadable } from "./timeline.ts";

// Regular expressions for the variable parts of names.
const timeline = String.raw`\d{8}T\d{6}-[0-9a-f]{8}`;
const version = String.raw`(?:0|\d{8}T\d{6}\.\d{6})`;
const label = String.raw`[A-Za-z0-9][\w.-]*`;

/** The objects in a timeline's directory, and in each long-term backup below it. */
const inTimeline: readonly string[] = [
  `log/${version}-${version}[.]sst`,
  `backup/${version}-${version}-[a-z0-9]+/(?:[0-9-]+[.]sst|manifest[.]json|verified)`,
  `point/${label}`,
  "aborted/[0-9]+",
  `discarded/${version}`,
  `gap/${version}-${version}`,
  `(?:drill|config|clock)/${version}[.]json`,
  `config/${version}-${version}[.]json`,
  `pending/${version}-${version}-[0-9a-f]{8}/${version}-${version}[.]sst`,
  `pending/${version}-${version}-[0-9a-f]{8}/(?:config|clock)/${version}[.]json`,
];

/** For each kind of object, one pattern for each part of its path. */
const layouts: readonly (readonly RegExp[])[] = [
  ...inTimeline.flatMap((path) => [`${timeline}/${path}`, `${timeline}/kept/${label}/${path}`]),
  `past/${timeline}[.]json`,
  `past/${timeline}-${version}-[0-9a-z]+[.]restored`,
  `promoted/${timeline}-[0-9]+[.]json`,
  "promoted/[0-9A-Za-z-]+[.]named",
  `standby/[0-9a-z]+-${version}-${timeline}-${version}-(?:held|current)`,
  "revoked/[0-9a-f]{16}",
  `check/${version}`,
  `deleted/${version}[.]json`,
  "standby/damaged/[0-9a-f]{8}[.]json",
].map((path) => path.split("/").map((part) => new RegExp(`^${part}$`)));

/** Restore points with a name such as `v1.2`. `README.txt` has the same form, so the content decides. */
const dottedPointPattern = /\/point\/[^/]*\.[^/]*$/;
/** A restore point, plain or encrypted, even if it is empty, zeroed or corrupt at one end. */
const pointContentPattern = /^\0*$|^\{"name":"|"checksum":"[0-9a-f]{8}"|^anky|^.{4}seal/s;
const pointSizeBytesMax = 1_024;

/** Tells whether a name is that of an object of an archive or, with a "/" at its end, of one of its folders. */
export function isArchiveName(name: string): boolean {
  if (name === copyFolder) return true;
  if (name.startsWith(copyFolder)) {
    const original = originalName(name);
    const hasCopy = name.endsWith("/") || isCopied(original);
    return name === copyName(original) && hasCopy && isArchiveName(original);
  }
  const isFolder = name.endsWith("/");
  const parts = (isFolder ? name.slice(0, -1) : name).split("/");
  return layouts.some((layout) =>
    (isFolder ? parts.length < layout.length : parts.length === layout.length) &&
    parts.every((part, index) => layout[index].test(part))
  );
}

/** Returns a view of a store that lists only the objects of the archive. Encryption must wrap this view. */
export function withoutForeignObjects(store: ObjectStore): ObjectStore {
  const view = wrapStore(store, (call) => call());
  view.copy = store.copy?.bind(store);
  view.list = async (prefix, options): Promise<StoredObject[]> => {
    const own: StoredObject[] = [];
    for (const object of await store.list(prefix, options)) {
      // S3 consoles create empty objects that stand for folders.
      if (object.name.endsWith("/") || !isArchiveName(object.name)) continue;
      if (!dottedPointPattern.test(object.name) || await isPoint(store, object)) own.push(object);
    }
    return own;
  };
  return view;
}

async function isPoint(store: ObjectStore, { name, sizeBytes }: StoredObject): Promise<boolean> {
  try {
    return sizeBytes <= pointSizeBytesMax &&
      pointContentPattern.test(new TextDecoder().decode(await store.get(name)));
  } catch (error) {
    // One offline object must not fail every listing.
    if (isUnreadable(error)) return false;
    throw error;
  }
}
