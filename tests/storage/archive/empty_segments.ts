/**
 * Archives whose objects have names but no data, for tests of expiry.
 *
 * @module
 */
import { type Backup, encodeManifest } from "../../../storage/archive/manifest.ts";
import type { ObjectStore } from "../../../storage/archive/object_store.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";

/** Puts pieces without content. Each backup has one table. */
export async function putPieces(
  store: ObjectStore,
  segments: readonly Segment[],
  unread: readonly Segment[] = [],
): Promise<void> {
  for (const segment of segments) {
    const name = segmentName(segment);
    if (segment.job === undefined) await store.put(name, new Uint8Array(1));
    else {
      const manifest = `${name}manifest.json`;
      const tables = [{ name: "1.sst", meta: { sizeBytes: 1 } }];
      const backup = { cluster: { clusterId: "c1" }, rules: [], tables } as unknown as Backup;
      await store.put(`${name}1.sst`, new Uint8Array(1));
      await store.put(manifest, encodeManifest(manifest, backup));
      if (!unread.includes(segment)) await store.put(`${name}verified`, new Uint8Array(0));
    }
  }
}
