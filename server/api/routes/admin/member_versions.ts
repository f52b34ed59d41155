/**
 * The release and the peer protocol of each member, for following a rolling upgrade.
 *
 * @module
 */
import { askMembers } from "../../../requests/context/node_question.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { described } from "../../../formats/schemas.ts";
import { productVersion } from "../../../formats/version.ts";

/** Both are null for a member that does not respond. */
export interface MemberVersion {
  readonly version: string | null;
  readonly protocol: number | null;
}

type Reported = { readonly version: string; readonly protocol: number };
type Member = { readonly name: string };

/** Schema of the fields of {@linkcode MemberVersion}. */
export const memberVersionProperties = {
  version: described("string|null", "Release that the member runs; null if it does not respond"),
  protocol: described("integer|null", "Highest peer protocol that it offers; null likewise"),
} as const;

const responseMsMax = 250;

/** Returns the version of a member from its response, if it gave one. */
export function memberVersion(reported: Reported | undefined): MemberVersion {
  return { version: reported?.version ?? null, protocol: reported?.protocol ?? null };
}

/** Queries the connected members, and returns a lookup of their responses. */
export async function fetchMemberVersions(
  context: AppContext,
  deadlineMs: number,
  { waitMs = responseMsMax }: { readonly waitMs?: number } = {},
): Promise<(member: Member) => MemberVersion> {
  const { clock, config, peers } = context;
  const others = await askMembers<Reported>(context, {
    kind: "figures",
    question: null,
    deadlineMs: Math.min(deadlineMs, clock.monotonicMs() + waitMs),
  });
  const own = { version: productVersion, protocol: peers.ownProtocol };
  return ({ name }) => name === config.nodeName ? own : memberVersion(others.get(name));
}
