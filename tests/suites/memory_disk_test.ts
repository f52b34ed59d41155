import { diskSuite } from "./disk_suite.ts";
import { MemoryDisk } from "../support/storage/memory_disk.ts";

diskSuite("MemoryDisk", () => {
  const disk = new MemoryDisk();
  disk.createDirectory("root");
  return { disk, root: "root", done() {} };
});

diskSuite("MemoryDisk with absolute paths", () => {
  const disk = new MemoryDisk();
  disk.createDirectory("/var/root");
  return { disk, root: "/var/root", done() {} };
});
