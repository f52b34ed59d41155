import { equal } from "node:assert/strict";
import { countedBlockBytes } from "../../../storage/env/block_size.ts";

Deno.test("countedBlockBytes() corrects a virtiofs share, but not NFS or a small FUSE mount", () => {
  const share = { type: 0x65735546, bsize: 2 ** 20, blocks: 120_000_000 };
  equal(countedBlockBytes(share), 4_096);
  equal(countedBlockBytes({ ...share, frsize: 512 }), 512);
  equal(countedBlockBytes({ ...share, type: 0x6969 }), 2 ** 20);
  equal(countedBlockBytes({ ...share, blocks: 1_000_000 }), 2 ** 20);
});
