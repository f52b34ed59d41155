/**
 * One part of `deno task test`.
 *
 * @module
 */
import { loadPart } from "../gate/suites.ts";

await loadPart(import.meta.url);
