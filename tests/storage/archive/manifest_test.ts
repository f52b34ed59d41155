import { deepEqual, equal, throws } from "node:assert/strict";
import { type Backup, decodeManifest, encodeManifest } from "../../../storage/archive/manifest.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";

const backup: Backup = {
  kind: "full",
  from: 0,
  to: 5,
  cluster: { clusterId: "ab", shardCount: 2, partition: { kind: "tag" } },
  rules: [],
  tables: [],
  startedAtMs: 1,
  tookMs: 2,
};

Deno.test("decodeManifest() reads what encodeManifest() writes", () => {
  deepEqual(decodeManifest("m", encodeManifest("m", backup)), backup);
});

Deno.test("decodeManifest() refuses every flipped byte and every cut", () => {
  const bytes = encodeManifest("m", backup);
  for (let at = 0; at < bytes.length - 1; at++) {
    const flipped = bytes.slice();
    flipped[at] ^= 0x11;
    for (const wrong of [flipped, bytes.slice(0, at)]) {
      throws(() => decodeManifest("m", wrong), (error) => error instanceof ArchiveError);
    }
  }
});

Deno.test("decodeManifest() refuses the manifest of another backup, but not a copy that is kept", () => {
  const bytes = encodeManifest("past/backup/2-0-a/manifest.json", backup);
  deepEqual(decodeManifest("past/kept/year/backup/2-0-a/manifest.json", bytes), backup);
  throws(() => decodeManifest("past/backup/3-0-a/manifest.json", bytes), /its checksum is/);
});

Deno.test("decodeManifest() calls a manifest damaged that has its checksum and lacks a part", () => {
  const tables = [null, [null], [{ name: "0-000001.sst" }]].map((tables) => ({ tables }));
  const cluster = { ...backup.cluster, shardCount: 100_000 };
  for (const wrong of [{ cluster: null }, { cluster }, { rules: null }, ...tables]) {
    const bytes = encodeManifest("m", { ...backup, ...wrong } as unknown as Backup);
    throws(() => decodeManifest("m", bytes), { code: "object_damaged" });
  }
});

Deno.test("decodeManifest() names a later format", () => {
  const later = new TextEncoder().encode('{"format":3}');
  throws(() => decodeManifest("m", later), (error) => {
    equal((error as ArchiveError).code, "invalid_archive");
    return true;
  });
});

Deno.test("decodeManifest() refuses an impossible shard count under a valid checksum", () => {
  for (const shardCount of [0, -1, 1.5, 1_025]) {
    const bytes = encodeManifest("m", { ...backup, cluster: { ...backup.cluster, shardCount } });
    throws(() => decodeManifest("m", bytes), { code: "object_damaged" });
  }
});
