/**
 * The result of verifying a JWT (`requests/access/jwt/verifier.ts`). Plain data, which threads pass on.
 *
 * @module
 */
import type { ProblemCode, ProblemDetails } from "../../formats/errors.ts";

/** What a verified JWT stands for. */
export interface JwtLogin {
  readonly issuer: string;
  readonly subject: string;
  readonly tokenName: string;
  /** Its `exp`, on the wall clock. */
  readonly endsAtMicros: number;
}

/** A login, or the error for the request. */
export type JwtVerdict = JwtLogin | {
  readonly code: ProblemCode;
  readonly message: string;
  readonly details?: ProblemDetails;
};

/** The node's verifier, which may be in another thread. */
export interface JwtVerification {
  verify(jwt: string, isCached: boolean): Promise<JwtVerdict>;
}
