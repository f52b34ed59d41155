/**
 * The errors of patches, with the statuses of RFC 5789, section 2.2.
 *
 * @module
 */
import {
  patchDepthMax,
  type PatchFailure,
  patchOperationCountMax,
  patchWorkBytesMax,
} from "../node/mod.ts";
import { type ProblemCode, type ProblemDetails, RequestError } from "./errors.ts";
import { keyDetails, keyShown } from "./keys.ts";

const problems: Record<PatchFailure["reason"], readonly [code: ProblemCode, limit?: number]> = {
  malformed: ["invalid_request"],
  absent: ["key_not_found"],
  not_json: ["patch_failed"],
  path_not_found: ["patch_failed"],
  test_failed: ["patch_failed"],
  too_large: ["value_too_large"],
  too_deep: ["patch_too_complex", patchDepthMax],
  too_many_operations: ["patch_too_complex", patchOperationCountMax],
  too_much_work: ["patch_too_complex", patchWorkBytesMax],
  path_in_name: ["patch_failed"],
  replaces_array: ["patch_failed"],
};

/** Messages are replicated and cannot change, so the advice is added here. */
const advice: Partial<Record<PatchFailure["reason"], string>> = {
  not_json: "; to replace the value, set it (PUT)",
  path_in_name: '; nest objects, as in {"address":{"city":"Graz"}}, or use a JSON Patch for ' +
    'an element of an array or a name with "." or "["',
  replaces_array: "; use a JSON Patch to change one element, or to replace the array",
};

/** Returns the error for a patch that cannot be applied. */
export function patchProblem(
  { key, reason, message, operation }: Omit<PatchFailure, "outcome">,
  details?: ProblemDetails,
): RequestError {
  const [code, limit] = problems[reason];
  const { index, op, path } = operation ?? {};
  const where = operation ? `operation ${index} (${op} ${JSON.stringify(path)}): ` : "";
  const verb = reason === "malformed" ? "read the patch of" : "update";
  return new RequestError(
    code,
    `Cannot ${verb} ${keyShown(key)}: ${where}${message}${advice[reason] ?? ""}`,
    {
      ...keyDetails(key),
      reason,
      ...operation && { operation: index, op, path },
      ...limit && { limit },
      ...details,
    },
  );
}
