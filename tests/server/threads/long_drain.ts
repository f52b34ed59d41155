/**
 * Loaded after `quick_demand.ts`: a drain outlasts the few megabytes that a slow link still has to carry when a download
 * has ended, as it does by default.
 *
 * @module
 */
import { demandLimits } from "../../../server/threads/worker_demand.ts";

Object.assign(demandLimits, { drainMsMin: 6_000 });
