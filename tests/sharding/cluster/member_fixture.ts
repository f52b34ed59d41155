/**
 * Members and introductions for tests of a cluster.
 *
 * @module
 */
import type { Member, MemberIntroduction } from "../../../sharding/cluster/state/member.ts";

/** Returns a nonce that is told from others by a digit. */
export function nonceOf(digit: number): string {
  return digit.toString(16).padStart(32, "0");
}

/** Returns what a node says of itself. */
export function introduction(
  name: string,
  given: Partial<MemberIntroduction> = {},
): MemberIntroduction {
  return {
    name,
    role: "data",
    zone: "",
    peerAddress: name,
    apiUrl: `http://${name}`,
    nonce: nonceOf(1),
    ...given,
  };
}

/** Returns a member called after its id. */
export function member(nodeId: number, given: Partial<Member> = {}): Member {
  return {
    ...introduction(`n${nodeId}`, { nonce: nonceOf(nodeId) }),
    nodeId,
    isExpected: false,
    isDraining: false,
    ...given,
  };
}
