/**
 * Derives the sizes of buffers and the number of threads from the memory limit.
 *
 * @module
 */

const mebibyte = 1_048_576;
/** Resident size of an idle node. */
const runtimeBytes = 128 * mebibyte;
/** Storage takes a quarter of the limit, and a tenth stays free. */
const freeRatio = 0.65;
const requestBytesMin = 16 * mebibyte;
const smallLimitBytes = 1_024 * mebibyte;
/** The part of the limit that each optional thread needs, with its buffers and garbage. */
const threadBytes = 256 * mebibyte;

/** Upper bounds for one node. `Infinity` leaves a component its default. */
export interface MemoryPlan {
  /** Set if one burst of requests, or its garbage, could exhaust the memory. */
  readonly isSmall: boolean;
  /** Memory for all large requests together. */
  readonly requestBytes: number;
  /** Values that one request may read. */
  readonly resultBytes: number;
  /** Uploads or reads of one workload that are in progress, and the values of one page. */
  readonly windowBytes: number;
  /** Large writes of one workload that this node has admitted. Replication copies them several times. */
  readonly writeBytes: number;
  /** Requests of one kind that all other nodes together have forwarded. */
  readonly forwardedBytes: number;
  /** Each pool of buffers: HTTP/2 uploads, and unread HTTP/2 responses. */
  readonly bufferBytes: number;
  /** Each of the buffers that are kept for a peer: four for each connection. */
  readonly peerBufferBytes: number | undefined;
  /** Applies to reader threads, and separately to automatic HTTP workers. */
  readonly threadCount: number;
  readonly hasCompactionThread: boolean;
}

/** Returns the plan for a memory limit. */
export function memoryPlan(limitBytes: number): MemoryPlan {
  const isSmall = limitBytes < smallLimitBytes;
  const requestBytes = Math.max(requestBytesMin, freeRatio * limitBytes - runtimeBytes);
  const part = (divisor: number): number => isSmall ? Math.floor(requestBytes / divisor) : Infinity;
  return {
    isSmall,
    requestBytes,
    resultBytes: part(8),
    windowBytes: part(16),
    writeBytes: part(48),
    forwardedBytes: part(24),
    bufferBytes: part(4),
    peerBufferBytes: isSmall ? part(256) : undefined,
    threadCount: Math.max(0, Math.floor(limitBytes / threadBytes) - 2),
    hasCompactionThread: limitBytes >= 3 * threadBytes,
  };
}
