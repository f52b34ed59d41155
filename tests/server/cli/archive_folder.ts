/**
 * An archive in a folder of this machine, for servers of tests.
 *
 * @module
 */
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { DenoDisk } from "../../../storage/env/mod.ts";
import { PairArchive } from "../backup/pair_archive.ts";

/** Writes an archive into a folder. Returns what stood in the cluster at its end, as `key=text`. */
export async function writeArchive(folder: string): Promise<PairArchive> {
  const pairs = await PairArchive.begun();
  await pairs.log(5);
  const store = new FolderStore(new DenoDisk(), folder);
  for (const { name } of await pairs.store.list("")) {
    await store.put(name, await pairs.store.get(name) ?? new Uint8Array());
  }
  return pairs;
}
