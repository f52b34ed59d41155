/** Many issued tokens, each of one tenant. @module */
import { hash } from "node:crypto";
import type { MadeToken } from "../../sharding/cluster/state/made_token.ts";

export function tenantSecret(number: number): string {
  return `ank_${number}_secret`;
}

/** Returns the token `tNUMBER`, which administers `t/NUMBER/`. */
export function tenantToken(number: number): MadeToken {
  const id = number.toString(16).padStart(16, "0");
  return {
    id,
    name: `t${number}`,
    rights: [{ prefix: `t/${number}/`, can: "admin" }],
    digest: hash("sha256", tenantSecret(number)),
    makers: ["root"],
    tenant: id,
    createdAtMicros: number,
  };
}

export function tenantTokens(count: number): MadeToken[] {
  return Array.from({ length: count }, (_, number) => tenantToken(number));
}
