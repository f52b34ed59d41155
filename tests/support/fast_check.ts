/**
 * `fast-check`, with inputs that the commit draws. So a run repeats itself, and a planted bug is caught in each
 * run or in none.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { configureGlobal } from "fast-check";
import { commit } from "./share.ts";

configureGlobal({ seed: crc32(commit()) });

export * from "fast-check";
