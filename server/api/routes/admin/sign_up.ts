/**
 * The `create` permission: a sign-up service issues the first token of a tenant, and gains access to no other tenant.
 *
 * The meta group refuses a second token for the segment, but knows no keys. So the route finds the segment empty
 * before it commits the token, and unchanged afterwards. Only then is the secret returned.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import {
  instanceOf,
  linksOf,
  type MadeToken,
  overlaps,
  prefixRange,
  type RangeRequest,
  type Right,
  ShardError,
} from "../../../node/mod.ts";
import type { Authenticator } from "../../../requests/access/authenticator.ts";
import type { Caller } from "../../../requests/access/caller.ts";
import { meteredReads } from "../../../requests/access/metered_reads.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { RequestError } from "../../../formats/errors.ts";
import { keyShown, prefixDetails } from "../../../formats/keys.ts";
import { checkRole } from "../../../formats/roles.ts";

/** The fields that a sign-up adds to a token. */
export type Claim = Required<Pick<MadeToken, "claimedPrefix" | "historyFrom">>;

const pageWriteCount = 1_000;

/**
 * Returns the prefix of the tenant that a request for some permissions creates; undefined if it is no sign-up.
 *
 * @throws {RequestError} `forbidden` if only a sign-up could grant them, and they are not those of one tenant.
 */
export function signUpPrefixOf({ rights }: Caller, asked: readonly Right[]): string | undefined {
  const heads = rights.granted.filter(({ can }) => can === "create").map(({ prefix }) => prefix);
  const mayAdminister = asked.every(({ prefix }) => rights.covers("admin", prefixRange(prefix)));
  if (heads.length === 0 || mayAdminister) return undefined;
  // The widest prefix has to be unused if the service's own prefixes are nested.
  const tenant = heads.sort().flatMap((head) =>
    instanceOf({ head, tail: "" }, asked[0].prefix) ?? []
  )
    .find(({ segment, prefix }) =>
      segment !== "*" && asked.every((right) => right.prefix.startsWith(prefix))
    );
  if (tenant !== undefined) return tenant.prefix;
  const message = "Permission denied: with the create permission, all prefixes of a new token " +
    `must lie within one segment, such as ${keyShown(`${heads[0]}NAME/`)}`;
  throw new RequestError("forbidden", message, { field: "rights", needs: "admin" });
}

/**
 * Finds a prefix without keys, for which no token can exist outside the meta group.
 *
 * @throws {RequestError} `refused`. @throws {ShardError}
 */
export async function claimOf(
  exchange: MainExchange,
  prefix: string,
  authenticator: Pick<Authenticator, "hasGivenUnder">,
): Promise<Claim> {
  const { context: { database }, deadlineMs } = exchange;
  const historyFrom = await emptyVersionOf(exchange, prefix);
  if (authenticator.hasGivenUnder(prefix)) throw tenantExists(prefix);
  const links = linksOf(await database.catalog({ deadlineMs }), database.abandoned);
  if (links?.prefixes.some((linked) => overlaps(linked, prefix))) {
    const message = `Cannot create the tenant ${keyShown(prefix)}: a linked cluster may have it ` +
      "already; have an administrator issue its token";
    throw new RequestError("refused", message, { ...prefixDetails(prefix), reason: "linked" });
  }
  return { claimedPrefix: prefix, historyFrom };
}

/** Returns a current version, at which a prefix has no keys. */
async function emptyVersionOf(exchange: MainExchange, prefix: string): Promise<number> {
  // Another cluster may have the tenant already.
  checkRole(exchange, "forPrimary");
  const options = { deadlineMs: exchange.deadlineMs, limit: 1, keysOnly: true };
  const { entries, version } = await exchange.context.database.scan(prefixRange(prefix), options);
  if (entries.length > 0) throw tenantExists(prefix);
  return version;
}

/**
 * Checks that nothing was written since a claim. Another tenant may have come and gone while the token was committed.
 *
 * @throws {RequestError} `refused`. @throws {ShardError}
 */
export async function confirmClaim(
  exchange: MainExchange,
  { claimedPrefix: prefix, historyFrom: after }: Claim,
): Promise<void> {
  const { deadlineMs } = exchange;
  const at = await emptyVersionOf(exchange, prefix);
  const request = { range: prefixRange(prefix), after, limit: pageWriteCount, sizeBytesMax: 1 };
  let from: RangeRequest<"writes">["from"];
  do {
    const page = await meteredReads(exchange).read(
      "writes",
      { ...request, from },
      { deadlineMs, at },
    )
      // The retention is shorter than this request.
      .catch(ignore(ShardError, "version_vacuumed"));
    if (page !== undefined && page.writes.length > 0) throw tenantExists(prefix);
    from = page?.next;
  } while (from !== undefined);
}

/** The error is the same for keys and for tokens, so that it reveals only that the name is taken. */
export function tenantExists(prefix: string): RequestError {
  const message = `Cannot create the tenant ${keyShown(prefix)}: it has keys or a token; choose ` +
    "another name, or have an administrator remove it";
  return new RequestError("refused", message, {
    ...prefixDetails(prefix),
    reason: "tenant_exists",
  });
}
