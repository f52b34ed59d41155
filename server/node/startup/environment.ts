/**
 * The inputs that every step of a node's startup shares.
 *
 * @module
 */
import type { Clock, Disk, Logger, Random } from "../../../storage/env/mod.ts";
import type { FileGuard } from "../files/file_guard.ts";
import type { NodeOptions } from "../options.ts";

/** The host's interfaces, and the node's tuning options. */
export interface Environment {
  /** The host's disk, as `guard` wraps it. */
  readonly disk: Disk;
  readonly guard: FileGuard;
  readonly dataDirectory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: Random;
  /** With the defaults filled in. */
  readonly options: NodeOptions;
  /** Called with errors after which the process must end. */
  readonly onFatal: (error: unknown) => void;
}
