/**
 * The stage of a run of linked clusters: all that its clients, its operator and its faults share.
 *
 * @module
 */
import type { History } from "./oracle.ts";
import type { Site } from "./site.ts";
import type { Way } from "./way.ts";
import type { World } from "./world.ts";

/** State of a run. */
export interface Stage extends World {
  readonly sites: readonly Site[];
  readonly way: Way;
  readonly history: History;
  /** Set while all links are there. */
  isLinked: boolean;
  /** Stands for a time in which all links have run, and none has had a reason to copy; else undefined. */
  calm: object | undefined;
  /** Set if the log is small, or once a cluster has begun a new past by itself after its start. */
  mayCopy: boolean;
  /** Set once all clusters have the policies. */
  hasPolicies: boolean;
  /** Set while clients are to write. */
  isBusy: boolean;
}

/** Returns the cluster of a name. */
export function siteOf({ sites }: Stage, name: string): Site {
  return sites.filter((site) => site.name === name)[0];
}
