/**
 * Finds the memory limits of this process's cgroup and its ancestors. The runtime reports only the hard limit of the
 * process's own cgroup, and misses even that in a cgroup v1 container.
 *
 * Deno opens `/proc` and `/sys` only with `--allow-all`. A process that may run any program reads them with `cat`.
 * One with narrower permissions gets the values from `deploy/with_cgroup_limits.sh`, which visits the same files.
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";

/** The files that hold a controller's limits, by cgroup version. */
export interface LimitNames {
  readonly controller: string;
  readonly v1: readonly string[];
  readonly v2: readonly string[];
}

const mountPoint = "/sys/fs/cgroup";
const memoryNames: LimitNames = {
  controller: "memory",
  v1: ["memory.limit_in_bytes", "memory.stat"],
  v2: ["memory.max", "memory.high"],
};

/**
 * Returns the smallest limit in bytes, or `Infinity`.
 *
 * @param read Returns the concatenated contents of those files that exist.
 */
export function cgroupLimitBytes(read: (paths: string[]) => string = readFiles): number {
  const lines = launcherValue("ANKYLO_CGROUP_LIMITS")?.split(" ") ??
    read(limitFiles(read(["/proc/self/cgroup"]), memoryNames)).split("\n");
  const limits = lines.map((line) => /^(?:hierarchical_memory_limit )?([1-9]\d*)$/.exec(line)?.[1]);
  return Math.min(...limits.map((limit) => Number(limit ?? Infinity)));
}

/** Returns what the launcher has read, unless this process can open the files itself. */
export function launcherValue(variable: string): string | undefined {
  const { state } = Deno.permissions.querySync({ name: "env", variable });
  return state === "granted" && !hasAllPermissions() ? Deno.env.get(variable) : undefined;
}

/** A v1 container shows the host's path but mounts its own cgroup at the top, where the walk ends. */
export function limitFiles(memberships: string, { controller, v1, v2 }: LimitNames): string[] {
  return [...memberships.matchAll(/^\d+:([^:\n]*):(\/.*)$/gm)].flatMap(([, controllers, path]) => {
    const isV2 = controllers === "";
    if (!isV2 && !controllers.split(",").includes(controller)) return [];
    const top = isV2 ? mountPoint : `${mountPoint}/${controller}`;
    const parts = [top, ...path.split("/").filter(Boolean)];
    const names = isV2 ? v2 : v1;
    return parts.flatMap((_, depth) =>
      names.map((name) => [...parts.slice(0, depth + 1), name].join("/"))
    );
  });
}

/** Tells whether this process may open `/proc` and `/sys`. */
export function hasAllPermissions(): boolean {
  return (["read", "write", "net", "env", "sys", "run", "ffi"] as const).every(isGranted);
}

function isGranted(name: Deno.PermissionName): boolean {
  return Deno.permissions.querySync({ name }).state === "granted";
}

/** Returns the concatenated contents of those files that exist and may be read. */
export function readFiles(paths: string[]): string {
  if (Deno.build.os !== "linux" || paths.length === 0) return "";
  // Anything less than all permissions could prompt the user.
  // Most of the files do not exist, and a minimal image has no `cat`.
  if (hasAllPermissions()) {
    return paths.map((path) => ignoring(Error, () => Deno.readTextFileSync(path)) ?? "").join("");
  }
  if (!isGranted("run")) return "";
  const command = new Deno.Command("cat", { args: paths, stdin: "null", stderr: "null" });
  return ignoring(Error, () => new TextDecoder().decode(command.outputSync().stdout)) ?? "";
}
