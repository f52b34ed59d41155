/**
 * The archive objects that hold a cluster's configuration.
 *
 * ```
 * <timeline>/config/<version>.json          settings, quotas, token digests and backup policy from that version on
 * <timeline>/config/<version>-<base>.json   the same, with only the tokens that differ from the snapshot <base>
 * revoked/<token id>                        empty; shared by all timelines, and never deleted
 * ```
 *
 * @module
 */
import { getMetadata } from "./metadata_object.ts";
import type { ObjectStore, StoredObject } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** A configuration snapshot, as listed. */
export interface ListedConfiguration extends StoredObject {
  readonly version: number;
  /** Set for a differential snapshot: the name of the full one that has the other tokens. */
  readonly baseName?: string;
}

/** The fields that a differential snapshot has in place of `tokens`. */
export interface TokenDifference<Token = { readonly id: string }> {
  readonly changedTokens: readonly Token[];
  readonly removedIds: readonly string[];
}

const snapshotPattern = /^(.*\/config\/)(\d{8}T\d{6}\.\d{6})(?:-(\d{8}T\d{6}\.\d{6}))?\.json$/;
const revocationPattern = /^revoked\/([0-9a-f]{16})$/;

/** Returns the name of a snapshot. @param folder Of a timeline, a long-term backup or a pending log. */
export function configurationName(folder: string, version: number, base?: number): string {
  return `${folder}config/${versionName(version)}${base ? `-${versionName(base)}` : ""}.json`;
}

/** Returns the snapshots among listed objects. */
export function configurationsIn(objects: readonly StoredObject[]): ListedConfiguration[] {
  return objects.flatMap((object) => {
    const match = snapshotPattern.exec(object.name);
    if (match === null) return [];
    const [, folder, version, base] = match;
    const listed = { ...object, version: parseVersionName(version) };
    return base === undefined ? listed : { ...listed, baseName: `${folder}${base}.json` };
  });
}

/** Lists the snapshots of a folder, oldest first. @throws {ArchiveError} */
export async function listConfigurations(
  store: ObjectStore,
  folder: string,
): Promise<ListedConfiguration[]> {
  return configurationsIn(await store.list(`${folder}config/`))
    .filter(({ name, version }) => name.startsWith(`${folder}config/${versionName(version)}`));
}

/**
 * Reads a snapshot with all of its tokens. Returns undefined if it or its base is missing or has the wrong form.
 *
 * @param cache The objects that were read before, by name.
 * @throws {ArchiveError}
 */
export async function getConfiguration(
  store: ObjectStore,
  { name, baseName }: ListedConfiguration,
  cache: Map<string, object> = new Map(),
): Promise<object | undefined> {
  const known = cache.get(name);
  if (known !== undefined) return known;
  let content: object | undefined = await getMetadata<object>(store, name);
  if (content !== undefined && baseName !== undefined) {
    const base = await getConfiguration(store, { name: baseName, version: 0, sizeBytes: 0 }, cache);
    content = base && withBase(content, base);
  }
  if (content !== undefined) cache.set(name, content);
  return content;
}

function withBase(
  { changedTokens, removedIds, ...rest }: Partial<TokenDifference>,
  { tokens }: { readonly tokens?: TokenDifference["changedTokens"] },
): object | undefined {
  if (!Array.isArray(tokens) || !Array.isArray(changedTokens) || !Array.isArray(removedIds)) {
    return undefined;
  }
  const byId = new Map(tokens.concat(changedTokens).map((token) => [token?.id, token]));
  for (const id of removedIds) byId.delete(id);
  return { ...rest, tokens: [...byId.values()] };
}

/** Returns the snapshots of one folder that no restore to a version or a later one needs. */
export function supersededConfigurations(
  snapshots: readonly ListedConfiguration[],
  version: number,
): ListedConfiguration[] {
  const start = snapshots.reduce(
    (last, one) => one.version <= version ? Math.max(last, one.version) : last,
    0,
  );
  const bases = new Set(snapshots.filter((one) => one.version >= start).map((one) => one.baseName));
  return snapshots.filter((one) => one.version < start && !bases.has(one.name));
}

/** Records that a token was revoked. @throws {ArchiveError} */
export function putRevocation(store: ObjectStore, id: string): Promise<void> {
  return store.put(`revoked/${id}`, new Uint8Array(0));
}

/** Returns the ids of the tokens that were revoked in any timeline. @throws {ArchiveError} */
export async function listRevocations(store: ObjectStore): Promise<Set<string>> {
  const objects = await store.list("revoked/");
  return new Set(objects.flatMap(({ name }) => revocationPattern.exec(name)?.[1] ?? []));
}
