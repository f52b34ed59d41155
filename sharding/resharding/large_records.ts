/**
 * Divides a change record that is too large for a log entry. A bulk deletion of linked keys names each key several times.
 *
 * @module
 */
import type { ContentEntry } from "../../storage/mod.ts";
import { ChangeRecordBuilder, decodeChangeRecord } from "../shard/model/change_record.ts";
import { versionCharacters } from "../shard/model/key_codec.ts";

/** Just below the size of the largest proposal. */
const wholeSizeBytesMax = 40 * 1_048_576 - 65_536;
const partChangeCount = 2_048;

/** Returns the records that replace one. Only its last commit can be large. */
export function divided(entry: ContentEntry): ContentEntry[] {
  if (entry.value.length <= wholeSizeBytesMax) return [entry];
  const parts: ContentEntry[] = [];
  let suffix = "";
  const record = new ChangeRecordBuilder((_key, _version, bytes) =>
    parts.push({ ...entry, key: entry.key + suffix, value: bytes.slice() })
  );
  for (const { version, writer, changes } of decodeChangeRecord(entry.value)) {
    const count = version === entry.version ? partChangeCount : changes.length;
    for (let start = 0; start < changes.length; start += count) {
      const some = changes.slice(start, start + count);
      if (start > 0) {
        record.flush();
        record.discard();
        // An earlier merge may have used the number for other changes of the commit.
        suffix = versionCharacters(parts.length) + (some[0].entry ?? some[0].key);
      }
      record.begin(version, { writer, changeCount: some.length });
      for (const { key, kind, entry = key } of some) record.add(entry, kind);
    }
  }
  record.flush();
  return parts;
}
