/**
 * The machine under the database: clock, disk, random numbers, keys, log lines, bytes. Every room may use
 * this door.
 *
 * @module
 */
export { buggify, coverageMark, raceWindow } from "./buggify.ts";
export * from "./bytes.ts";
export type { Clock, Deadline, Timer } from "./clock.ts";
export { nextSocketPoll, ServingClock, SystemClock } from "./clock_system.ts";
export { filePool } from "./file_pool_deno.ts";
export { DescriptorReserve, hasRoomForThread } from "./descriptors_deno.ts";
export * from "./disk.ts";
export {
  collectGarbage,
  collectYoungGarbage,
  countBuffer,
  garbageChecks,
  hasJustCollected,
  shrinkHeap,
  trimAllocator,
} from "./collector_deno.ts";
export * from "./collections.ts";
export { DenoDisk, diskSpaceBytes } from "./disk_deno.ts";
export { inheritOwner } from "./ownership_deno.ts";
export { type DiskStatistics, MeteredDisk } from "./disk_metered.ts";
export * from "./duration_histogram.ts";
export { CodedError, errorText, ignore, ignoring } from "./errors.ts";
export { readFile, removeQuietly, withFile } from "./files.ts";
export {
  brokenInvariant,
  invariant,
  isolateInvariants,
  onBrokenInvariant,
  within,
} from "./invariant.ts";
export { type JobState, JobTracker } from "./job_state.ts";
export * from "./json.ts";
export { compactJson, jsonName, JsonScanner, jsonSpaceEnd, jsonStringEnd } from "./json_text.ts";
export * from "./key_ring.ts";
export { type LogFields, type Logger, type LogLevel, silentLogger } from "./logger.ts";
export { PeriodicTask, type RunResult } from "./periodic_task.ts";
export { type Random, SeededRandom } from "./random_seeded.ts";
export { secureRandom, seedFromHost } from "./random_system.ts";
export { MemoryPool, type PoolOptions, Reservation } from "./memory_pool.ts";
export { type OtherThreads, Shares } from "./shares.ts";
export { fitsReserve, limitWithReserve, Slots } from "./slots.ts";
export { Semaphore } from "./semaphore.ts";
export { type SliceClock, type SliceOptions, Slices } from "./slices.ts";
export { noteRequest } from "./thread_activity.ts";
export * from "./steps.ts";
export { pieceThreshold, SyncPacer } from "./sync_pacer.ts";
export { isIpAddress, type Lookup, mayConnect, systemLookup } from "./lookup_deno.ts";
export { withTimeLimit } from "./time_limit.ts";
export { LookupSlots } from "./lookup_slots.ts";
export { requestGate } from "./request_gate_deno.ts";
