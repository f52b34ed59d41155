/**
 * Access tokens in `Authorization: Bearer`.
 *
 * A token is found in one step, by its digest. The digest begins with a secret of this process, so that
 * nobody can choose tokens whose digests are alike: the time of an answer reveals nothing about a token.
 *
 * A token named `db.NAME` opens the database NAME of Deno KV, and nothing else.
 *
 * @module
 */
import { hash, randomBytes } from "node:crypto";
import type { AccessState } from "../../sharding/mod.ts";
import type { AccessToken } from "../context.ts";
import { RequestError } from "../errors.ts";
import { type Caller, everybody } from "./caller.ts";
import { Rights } from "./rights.ts";

const bearer = /^bearer +(\S+) *$/i;
const headerLengthMax = 4_096;

/** Recognizes access tokens. */
export class Authenticator {
  /** Without tokens the API is open to everybody. */
  readonly isOpen: boolean;
  /** True if the tokens have several tenants. */
  readonly isShared: boolean;
  readonly #givenByDigest: ReadonlyMap<string, Caller>;
  readonly #madeByDigest: ReadonlyMap<string, Caller>;

  /** @param given The tokens from flag and file. */
  constructor(given: readonly AccessToken[], access: AccessState) {
    this.isOpen = given.length === 0 && !access.isClosed;
    this.#givenByDigest = new Map(
      given.map(({ name: id, token }) => [digestOf(token), { id, tenant: id, rights: Rights.all }]),
    );
    this.#madeByDigest = new Map(
      access.tokens.map((
        made,
      ) => [made.digest, {
        id: made.id,
        tenant: made.tenant,
        rights: new Rights(made.rights),
        made,
      }]),
    );
    const callers = [...this.#givenByDigest.values(), ...this.#madeByDigest.values()];
    this.isShared = new Set(callers.map(({ tenant }) => tenant)).size > 1;
  }

  /**
   * Returns the holder of the token in an `Authorization` header.
   *
   * @throws {RequestError} `unauthorized` without a known token.
   */
  callerOf(authorization: string | null): Caller {
    if (this.isOpen) return everybody;
    if (authorization === null) {
      throw new RequestError("unauthorized", "Cannot answer without Authorization: Bearer <token>");
    }
    const [, token] = authorization.length <= headerLengthMax && bearer.exec(authorization) || [];
    if (token === undefined) {
      throw new RequestError(
        "unauthorized",
        "Cannot read Authorization: it must be Bearer <token>",
      );
    }
    const caller = this.#givenByDigest.get(digestOf(token)) ??
      this.#madeByDigest.get(hash("sha256", token));
    if (caller === undefined) {
      throw new RequestError("unauthorized", "Cannot answer: the access token is unknown");
    }
    return caller;
  }
}

/** Also `db.` alone, as from a script whose variable was empty: it opens nothing. */
const databaseName = /^db\.(.*)$/;

/** Checks that a token opens a path. @throws {RequestError} `forbidden` */
export function checkReach(tokenName: string, path: string): void {
  const [, database] = databaseName.exec(tokenName) ?? [];
  if (database === undefined || `${path}/`.startsWith(`/db/${database}/`)) return;
  throw new RequestError(
    "forbidden",
    `Cannot answer: the access token opens the database ${database} of Deno KV only`,
  );
}

const secret = randomBytes(32).toString("hex");

function digestOf(token: string): string {
  return hash("sha256", secret + token);
}
