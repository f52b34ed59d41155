/**
 * Tokens with rights, made past the API.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { hash } from "node:crypto";
import type { ClusterAdmin, MadeToken, Right } from "../../../../server/node/mod.ts";

/**
 * Makes a token whose id is its name, and returns the headers that show it.
 *
 * @param rights A level for each prefix.
 */
export async function grant(
  cluster: Pick<ClusterAdmin, "run">,
  given: Partial<MadeToken> & Pick<MadeToken, "name">,
  rights: Readonly<Record<string, Right["can"]>>,
): Promise<{ authorization: string }> {
  const { name } = given;
  const secret = `ank_${name}_secret`;
  const token: MadeToken = {
    id: name,
    rights: Object.entries(rights).map(([prefix, can]) => ({ prefix, can })),
    digest: hash("sha256", secret),
    makers: ["root"],
    tenant: name,
    createdAtMicros: 0,
    ...given,
  };
  const change = { step: "create", token } as const;
  const outcome = await cluster.run({ kind: "access", change }, { deadlineMs: Infinity });
  deepEqual(outcome.isDone ? [] : [outcome], []);
  return { authorization: `Bearer ${secret}` };
}
