/**
 * The one who sends a request, as its access token tells.
 *
 * @module
 */
import type { MadeToken } from "../../node/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import type { JwtLogin } from "../context/jwt_verdict.ts";
import { Rights } from "./rights.ts";

/** The holder of an access token. */
export interface Caller {
  /** Stands in histories, logs and the audit, and scopes `Idempotency-Key`. Empty without a token. */
  readonly id: string;
  /** The id under which it takes its shares of the node. */
  readonly tenant: string;
  readonly rights: Rights;
  /** Set if it was made at run time. */
  readonly made?: MadeToken;
  /** The end of its secret, which a rotation may bring forward. */
  readonly endsAtMicros?: number;
  /** Turns true once its secret does not count any more. */
  readonly isEnded?: boolean;
  /** True while the node cannot tell whether its root token was retired. It then has no rights. */
  readonly isUnconfirmed?: boolean;
  /** Set if it has presented a JWT, which a rule maps to the token. */
  readonly jwt?: Pick<JwtLogin, "issuer" | "subject">;
}

/** Returns the error for a request whose secret has ended while it was in work. */
export function tokenEnded(): RequestError {
  return new RequestError("unauthorized", "The access token is no longer valid");
}

/** The caller of an API that is open. */
export const everybody: Caller = { id: "", tenant: "", rights: Rights.all };

/** The caller of a request that has not shown a token yet, or needs none. */
export const stranger: Caller = { id: "", tenant: "", rights: new Rights([]) };
