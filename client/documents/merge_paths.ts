/**
 * Finds names in a merge patch that were probably meant as paths, by the server's rules.
 *
 * The client needs them for `memory()`, and for names that a schema strips before the server sees them.
 *
 * @module
 */
import { isObject } from "./documents.ts";
import { find } from "./patches.ts";
import type { Warning } from "../types.ts";

const pathPattern = /^([\p{L}_$][\p{L}\p{N}_$-]*)(?:\.[\p{L}\p{N}_$-]+|\[\d*\])+$/u;
const positionPattern = /^(?:-?\d+|[-$])(?:\.|$)/;

/** Yields a warning for each such name. @param target The value before the merge. */
export function* pathWarningsOf(patch: unknown, target: unknown): Generator<Warning> {
  if (!isObject(patch)) return;
  const hasDottedNames = isObject(target) && Object.keys(target).some((one) => one.includes("."));
  for (const [name, change] of Object.entries(patch)) {
    const stored = find(target, [name]);
    const quoted = JSON.stringify(name.slice(0, 60));
    const [head] = name.split(/[.[]/, 1);
    const parent = find(target, [head]);
    const isPath = head !== name && typeof parent === "object" && parent !== null
      ? change !== null || stored === undefined
      : !hasDottedNames && pathPattern.test(name);
    if (isPath) {
      const message = `a merge reads ${quoted} as one name, not as a path; nest objects instead`;
      yield { code: "merge_dotted_name", message };
    }
    if (!Array.isArray(stored)) yield* pathWarningsOf(change, stored);
    else if (isObject(change) && Object.keys(change).some((one) => positionPattern.test(one))) {
      const message = `a merge replaces the whole array ${quoted}; use patch() for one element`;
      yield { code: "merge_replaces_array", message };
    }
  }
}
