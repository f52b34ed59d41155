/**
 * One part of `deno task test`.
 *
 * @module
 */
import { loadPart } from "../support/together.ts";

await loadPart(import.meta.url);
