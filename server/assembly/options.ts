/**
 * The inputs of `assemble.ts`.
 *
 * @module
 */
import type { Clock, DescriptorReserve, Disk, Logger } from "../../storage/env/mod.ts";
import type { ArchiveSetup } from "../config/archive_settings.ts";
import type { CertificateHealth } from "../config/certificate_health.ts";
import type { ClusterSetup } from "../config/cluster_settings.ts";
import type { ServerConfig } from "../config/config.ts";
import type { Credentials } from "../config/credentials.ts";

/** Adapters that replace those of the host. */
export interface HostParts {
  readonly clock?: Clock;
  readonly disk?: Disk;
  readonly logger?: Logger;
}

/** Options of `assemble`. */
export interface AssembleOptions {
  readonly config: ServerConfig;
  readonly credentials: Credentials;
  /** Absent in additional data threads: the main thread reports for the process. */
  readonly certificates?: CertificateHealth;
  readonly parts?: HostParts;
  readonly setup: ClusterSetup;
  readonly archives: readonly ArchiveSetup[];
  /** File descriptors that are reserved for storage, so that connections cannot use them up. */
  readonly reserve: DescriptorReserve;
  /** Opens no peer port, so no other node can reach this one. */
  readonly isAlone?: boolean;
  /** The number of HTTP workers that will be started. */
  readonly frontCount?: number;
  /** Aborted when the server begins to stop. */
  readonly closing: AbortSignal;
  /** Returns the API's URL for other nodes. Called once peers are served. */
  advertisedUrl(): string;
  /** Set if this thread serves etcd's API: the URL for clients. */
  readonly etcdUrl?: string;
  /** Called periodically while a new node waits for others. */
  onWaiting(why: string): void;
  /** Called when the process must end. */
  onFatal(error: unknown): void;
}

/** Returns false in an additional data thread, which leaves process-wide checks and logs to the main thread. */
export function isMainThread({ setup }: AssembleOptions): boolean {
  return setup.machine === undefined;
}
