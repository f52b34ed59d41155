/**
 * Derives `storageMemory` from the machine, and divides it between the components that have no explicit size.
 *
 * @module
 */
import process from "node:process";
import { getHeapStatistics } from "node:v8";
import { memoryPlan } from "./memory_plan.ts";
import { cgroupLimitBytes, hasAllPermissions } from "./cgroup_memory.ts";
import { type NumberSettingName, settingBounds } from "./settings.ts";

const mebibyte = 1_048_576;

/** The fraction of `storageMemory` for each component, by the name of its setting. */
const fractions = {
  memoryBudget: 3 / 8,
  blockCache: 1 / 4,
  metadataCache: 1 / 4,
  raftCache: 1 / 8,
} as const satisfies Partial<Record<NumberSettingName, number>>;
type Component = keyof typeof fractions;
const components = Object.keys(fractions) as Component[];
/** Every component is kept within the bounds of `memoryBudget`, which are the narrowest. */
const [componentBytesMin, componentBytesMax] = settingBounds("memoryBudget");

/**
 * A default budget gives everything above this to table metadata. The other components fill whatever they get, for
 * little gain beside the page cache. Metadata takes only what the data needs, and is expensive to reload.
 */
const defaultDividedBytesMax = 256 * mebibyte;

/** The budget and its components in bytes, by the name of their setting. */
export type MemorySettings = Record<Component | "storageMemory", number>;

/** The limits of all visible cgroups and of the process's own, when they were first read. */
let first: { readonly allBytes: number; readonly ownBytes: number } | undefined;

/** Returns the current limit of the cgroup, or else the machine's memory; `Infinity` without the permission to ask. */
export function hostMemoryLimitBytes(): number {
  const { state } = Deno.permissions.querySync({ name: "sys", kind: "systemMemoryInfo" });
  const ownBytes = state === "granted"
    ? Math.min(process.constrainedMemory() || Infinity, Deno.systemMemoryInfo().total)
    : Infinity;
  if (hasAllPermissions()) return Math.min(ownBytes, cgroupLimitBytes());
  // Only the own limit can be read again. Another one still applies if it was lower.
  first ??= { allBytes: cgroupLimitBytes(), ownBytes };
  return first.allBytes < first.ownBytes ? Math.min(first.allBytes, ownBytes) : ownBytes;
}

/** Returns the memory limit of a node. */
export function memoryLimitOf(config: { number(name: "memoryLimit"): number }): number {
  return Math.min(config.number("memoryLimit") || Infinity, hostMemoryLimitBytes());
}

/** Has glibc return freed buffers at once, as `deploy/with_cgroup_limits.sh` does for narrower permissions. */
export function tuneAllocator(readLimitBytes: () => number = cgroupLimitBytes): void {
  if (!hasAllPermissions() || Deno.env.has("MALLOC_MMAP_THRESHOLD_")) return;
  const mebibytes = Math.floor(readLimitBytes() / mebibyte);
  if (mebibytes >= 32_768) return;
  const thresholdBytes = 1_024 * Math.max(128, mebibytes - 384);
  try {
    const signature = { parameters: ["i32", "i32"], result: "i32" } as const;
    const { mallopt } = Deno.dlopen("libc.so.6", { mallopt: signature }).symbols;
    mallopt(-3, thresholdBytes); // M_MMAP_THRESHOLD
    mallopt(-1, 2 * thresholdBytes); // M_TRIM_THRESHOLD
  } catch {
    // The system has another C library.
  }
}

/** Returns the host's limit, or an estimate: the runtime limits its heap to about half of a small host. */
function hostMemoryBytes(): number {
  const limitBytes = hostMemoryLimitBytes();
  return limitBytes < Infinity ? limitBytes : 2 * getHeapStatistics().heap_size_limit;
}

/**
 * Completes the memory settings. An explicit component is deducted from an explicit budget, and leaves the other
 * components of a default budget unchanged.
 *
 * @param explicit Returns a setting; undefined if it was not given.
 */
export function memorySettings(
  explicit: (name: keyof MemorySettings | "memoryLimit") => number | undefined,
  hostBytes: number = hostMemoryBytes(),
): MemorySettings {
  const limitBytes = Math.min(hostBytes, explicit("memoryLimit") ?? Infinity);
  const givenBytes = explicit("storageMemory");
  const budgetBytes = givenBytes ?? memoryPlan(limitBytes).parts.storage;
  const shareOf = (name: Component): number => {
    if (givenBytes === undefined) {
      const dividedBytes = Math.min(budgetBytes, defaultDividedBytesMax);
      const extraBytes = name === "metadataCache" ? budgetBytes - dividedBytes : 0;
      return fractions[name] * dividedBytes + extraBytes;
    }
    const leftBytes = budgetBytes - sumOf((other) => explicit(other) ?? 0);
    const leftFraction = sumOf((other) => explicit(other) === undefined ? fractions[other] : 0);
    return leftBytes * fractions[name] / leftFraction;
  };
  const sizes = Object.fromEntries(
    components.map((
      name,
    ) => [name, explicit(name) ?? wholeMebibytes(shareOf(name))]),
  ) as Record<Component, number>;
  return { ...sizes, storageMemory: sumOf((name) => sizes[name]) };
}

function sumOf(numberOf: (name: Component) => number): number {
  return components.reduce((sum, name) => sum + numberOf(name), 0);
}

function wholeMebibytes(sizeBytes: number): number {
  return Math.max(componentBytesMin, Math.min(componentBytesMax, sizeBytes - sizeBytes % mebibyte));
}
