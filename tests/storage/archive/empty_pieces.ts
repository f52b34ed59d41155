/**
 * Archives whose objects have names but no data, for tests of expiry.
 *
 * @module
 */
import { type Backup, encodeManifest } from "../../../storage/archive/manifest.ts";
import type { ObjectStore } from "../../../storage/archive/object_store.ts";
import { type Piece, pieceName } from "../../../storage/archive/piece.ts";

/** Puts pieces without content. Each backup has one table. */
export async function putPieces(
  store: ObjectStore,
  pieces: readonly Piece[],
  unread: readonly Piece[] = [],
): Promise<void> {
  for (const piece of pieces) {
    const name = pieceName(piece);
    if (piece.job === undefined) await store.put(name, new Uint8Array(1));
    else {
      const manifest = `${name}manifest.json`;
      const tables = [{ name: "1.sst", meta: { sizeBytes: 1 } }];
      const backup = { cluster: { clusterId: "c1" }, rules: [], tables } as unknown as Backup;
      await store.put(`${name}1.sst`, new Uint8Array(1));
      await store.put(manifest, encodeManifest(manifest, backup));
      if (!unread.includes(piece)) await store.put(`${name}verified`, new Uint8Array(0));
    }
  }
}
