/**
 * Slows down the syncs of a real process, through a preloaded library.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { canUse } from "./installed_programs.ts";

/** While the switch file exists, each sync takes longer. */
const source = `
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

static int delayed(const char *name, int fd) {
  if (access(getenv("SLOW_DISK_SWITCH"), F_OK) == 0) usleep(atoi(getenv("SLOW_SYNC_US")));
  return ((int (*)(int)) dlsym(RTLD_NEXT, name))(fd);
}
int fsync(int fd) { return delayed("fsync", fd); }
int fdatasync(int fd) { return delayed("fdatasync", fd); }
`;

export const hasCompiler: boolean = Deno.build.os === "linux" && canUse("cc");

/** A disk that is fast until `slow` is called. */
export interface SlowDisk {
  /** The environment variables of the process that uses it. */
  readonly env: Readonly<Record<string, string>>;
  slow(): void;
  restore(): void;
}

/** Compiles the library into an existing directory. */
export function slowDisk(directory: string, syncDelayMs = 60): SlowDisk {
  const [code, library, flag] = ["c", "so", "on"].map((end) => `${directory}/slow_disk.${end}`);
  Deno.writeTextFileSync(code, source);
  const args = ["-shared", "-fPIC", "-o", library, code, "-ldl"];
  const { code: status, stderr } = new Deno.Command("cc", { args }).outputSync();
  equal(status, 0, new TextDecoder().decode(stderr));
  return {
    env: { LD_PRELOAD: library, SLOW_DISK_SWITCH: flag, SLOW_SYNC_US: `${syncDelayMs * 1_000}` },
    slow: () => Deno.writeTextFileSync(flag, ""),
    restore: () => Deno.removeSync(flag),
  };
}
