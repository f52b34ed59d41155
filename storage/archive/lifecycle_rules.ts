/**
 * Learns from the responses to uploads whether a bucket will delete backups or log by itself.
 *
 * S3 names the rule that applies to an object in the header `x-amz-expiration`. Reading the bucket's configuration
 * instead would need another permission.
 *
 * @module
 */
import { listConfigurations } from "./configuration_objects.ts";
import type { LifecycleRule, ObjectStore } from "./object_store.ts";
import { ifReadable, timelineOf } from "./timeline.ts";

/** An uploaded object, and the store's time of the upload. */
interface Upload {
  readonly name: string;
  readonly sizeBytes: number;
  readonly atMs: number;
}

/** The rules that have applied to the latest uploads. */
export class LifecycleRules {
  /** By the kind of object and its order of magnitude, because a rule can filter by prefix and by size. */
  readonly #rules = new Map<string, LifecycleRule>();
  /** The rule of the last test object. It stands in until the first upload of a segment. */
  #probed: LifecycleRule | undefined;
  #hasSegments = false;

  get shortest(): LifecycleRule | undefined {
    if (!this.#hasSegments) return this.#probed;
    return [...this.#rules.values()].sort((left, right) => left.lifetimeMs - right.lifetimeMs).at(
      0,
    );
  }

  /** @param header The response's `x-amz-expiration`, or "". */
  record({ name, sizeBytes, atMs }: Upload, header: string): void {
    const kind = /^[^/]+\/(log|backup)\//.exec(name)?.[1];
    const id = /rule-id="([^"]*)"/.exec(header)?.[1] ?? "";
    const lifetimeMs = Date.parse(/expiry-date="([^"]*)"/.exec(header)?.[1] ?? "") - atMs;
    const rule = Number.isNaN(lifetimeMs) ? undefined : { id, lifetimeMs };
    if (name.startsWith("check/")) this.#probed = rule;
    if (kind === undefined) return;
    this.#hasSegments = true;
    const group = `${kind} ${Math.clz32(sizeBytes)}`;
    // A rule that no longer applies to like objects has been removed, and one that has changed has done so for all.
    const previousId = this.#rules.get(group)?.id;
    for (const [other, known] of this.#rules) {
      if (rule !== undefined && known.id === id) this.#rules.set(other, rule);
      else if (known.id === previousId) this.#rules.delete(other);
    }
    if (rule !== undefined) this.#rules.set(group, rule);
  }
}

/**
 * Uploads a timeline's record and its last configuration snapshot again, so that they live as long as a new backup.
 * Otherwise even a rule that outlasts the recovery window would eventually delete them.
 *
 * @throws {ArchiveError}
 */
export async function renewMetadata(
  { store, folder }: { readonly store: ObjectStore; readonly folder: string },
): Promise<void> {
  const snapshots = (await listConfigurations(store, folder)).slice(-1)
    .flatMap(({ name, baseName }) => [baseName ?? [], name].flat());
  for (const name of [`past/${timelineOf(folder)}.json`, ...snapshots]) {
    const bytes = await ifReadable(store.get(name));
    if (bytes !== undefined) await store.put(name, bytes);
  }
}
