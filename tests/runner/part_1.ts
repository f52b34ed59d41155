/**
 * One part of `deno task test`.
 *
 * @module
 */
import { loadPart } from "../together.ts";

await loadPart(import.meta.url);
