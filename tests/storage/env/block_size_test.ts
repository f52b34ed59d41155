import { equal } from "node:assert/strict";
import { countedBlockBytes, usableBlockCount } from "../../../storage/env/block_size.ts";

Deno.test("countedBlockBytes() corrects a virtiofs share, but not NFS or a small FUSE mount", () => {
  const share = { type: 0x65735546, bsize: 2 ** 20, blocks: 120_000_000 };
  equal(countedBlockBytes(share), 4_096);
  equal(countedBlockBytes({ ...share, frsize: 512 }), 512);
  equal(countedBlockBytes({ ...share, type: 0x6969 }), 2 ** 20);
  equal(countedBlockBytes({ ...share, blocks: 1_000_000 }), 2 ** 20);
});

Deno.test("usableBlockCount() does not count reserved blocks as used", () => {
  const disk = { blocks: 100, bfree: 90, bavail: 85 };
  equal(usableBlockCount(disk) - disk.bavail, 10);
});
