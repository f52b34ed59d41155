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
import type { AccessToken } from "../context.ts";
import { RequestError } from "../errors.ts";

const bearer = /^bearer +(\S+) *$/i;
const headerLengthMax = 4_096;

/** Recognizes access tokens. */
export class Authenticator {
  /** Without tokens the API is open to everybody. */
  readonly isOpen: boolean;
  /** True if the tokens have several names. */
  readonly isShared: boolean;
  readonly #nameByDigest: ReadonlyMap<string, string>;

  constructor(tokens: readonly AccessToken[]) {
    this.isOpen = tokens.length === 0;
    this.isShared = new Set(tokens.map(({ name }) => name)).size > 1;
    this.#nameByDigest = new Map(tokens.map(({ name, token }) => [digestOf(token), name]));
  }

  /**
   * Returns the name of the token in an `Authorization` header; empty if the API is open.
   *
   * @throws {RequestError} `unauthorized` without a known token.
   */
  nameOf(authorization: string | null): string {
    if (this.isOpen) return "";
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
    const name = this.#nameByDigest.get(digestOf(token));
    if (name === undefined) {
      throw new RequestError("unauthorized", "Cannot answer: the access token is unknown");
    }
    return name;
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
