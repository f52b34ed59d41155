/**
 * JSON Merge Patch (RFC 7396).
 *
 * @module
 */
import { Mark } from "./json_scan.ts";
import { Container, firstByteOf, type JsonNode, type Member, opened } from "./json_tree.ts";
import type { PatchBudget } from "./limits.ts";

const nullStart = "n".charCodeAt(0);

/** Returns the patched value, which nests no deeper than one of the two. Both are spans. @throws {PatchError} */
export function merged(
  target: JsonNode | undefined,
  patch: JsonNode,
  budget: PatchBudget,
): JsonNode {
  const changes = objectIn(patch, budget);
  if (changes === undefined) return patch;
  const result = (target && objectIn(target, budget)) ?? new Container(true);
  for (const [name, change] of changes.members as Map<string, Member>) {
    const { head, value } = result.get(name) ?? { head: change.head, value: undefined };
    if (firstByteOf(change.value) === nullStart) result.remove(name);
    else result.put(name, { head, value: merged(value, change.value, budget) });
  }
  return result;
}

function objectIn(node: JsonNode, budget: PatchBudget): Container | undefined {
  return firstByteOf(node) === Mark.objectStart ? opened(node, budget) : undefined;
}
