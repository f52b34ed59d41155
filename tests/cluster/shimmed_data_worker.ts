/**
 * A data thread with the faults of `host_shim.ts`, which `--preload` gives only to the main thread.
 *
 * @module
 */
import "./host_shim.ts";
import "../../server/threads/data_worker.ts";
