/**
 * Finds the absorbed writes of a linked key: those that arrived without changing its value or losing a conflict, such as
 * a second delete, an equal value or a smaller `max`. They have no version of the key, only one of its record.
 *
 * @module
 */
import { linkSpaces, type ReadTask, StorageError } from "../../../storage/mod.ts";
import type { AbsorbedWrite } from "../api/past_writes.ts";
import { readRecord, type RecordReading } from "../conflicts/record.ts";
import { type LinkSettings, mayHaveRecord } from "../conflicts/settings.ts";
import { isOver, viewOf } from "../conflicts/view.ts";
import { isSameName } from "../conflicts/write.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { valueWriter, writerNames } from "../model/value.ts";

/** A tree, and the versions (after, at] of it that are read. */
interface AbsorbedSource {
  readonly tree: ReadStore;
  readonly links: LinkSettings;
  readonly task: ReadTask;
  readonly after: number;
  readonly at: number;
}

/**
 * Returns the writes absorbed between a version of a key and the previous one and, if it is the latest, since then.
 * Of similar writes it returns the first and the last, which tell whether a period contains them all.
 */
export async function absorbedAround(
  key: string,
  version: number,
  { tree, links, task, after, at }: AbsorbedSource,
): Promise<AbsorbedWrite[]> {
  if (!mayHaveRecord(links, key)) return [];
  const versionOf = (treeKey: string, through: number): Promise<number> | number =>
    task.lookup(() => tree.entry(treeKey, through)?.version ?? 0);
  const similar = new Map<string, readonly AbsorbedWrite[]>();
  const collectDownFrom = async (through: number): Promise<void> => {
    const floor = Math.max(after, await versionOf(treeKeyOf(key), through));
    for (let next = through; next > floor; await task.pause()) {
      const arrival = await versionOf(linkSpaces.record + key, next);
      if (arrival <= floor) return;
      const reading = { store: tree, links, version: arrival };
      for (const write of await task.lookup(() => absorbedAt(key, reading))) {
        const kind = JSON.stringify([write.cluster, write.token, write.op]);
        similar.set(kind, [...similar.get(kind)?.slice(0, 1) ?? [], write]);
      }
      next = arrival - 1;
    }
  };
  try {
    if (await versionOf(treeKeyOf(key), at) === version) await collectDownFrom(at);
    await collectDownFrom(version - 1);
  } catch (error) {
    // A retention rule keeps old values, but not their records.
    if (!(error instanceof StorageError && error.code === "version_vacuumed")) throw error;
  }
  return [...similar.values()].flat();
}

function absorbedAt(key: string, reading: RecordReading): AbsorbedWrite[] {
  const { version, links } = reading;
  const { writes } = readRecord(key, reading);
  if (writes.length === 0) return [];
  const before = readRecord(key, { ...reading, version: version - 1 }).writes;
  return viewOf(writes, version, links).shown
    .filter((write) =>
      !write.isAmount && !isOver(write, version) && !before.some((old) => isSameName(old, write))
    )
    .map(({ envelope, kind, version: time }) => ({
      ...writerNames(valueWriter(envelope, 0, envelope.length)),
      version,
      time: Math.min(time, version),
      op: kind === "none" ? "delete" : "put",
    }));
}
