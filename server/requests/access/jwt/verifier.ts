/**
 * Verifies JWTs, and finds the rule for their subject. HTTP workers use the verifier of the main thread.
 *
 * Each issuer has its own keys, waiters and allowance of verifications, so trouble with one affects no other.
 * Unverified claims only select the issuer and refuse a JWT early. Nothing tells of the rules before the signature
 * is verified.
 *
 * @module
 */
import type * as Jose from "npm:jose@6.3.3";
import type { JwtIssuer } from "../../../config/jwt_issuers.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { JobSample } from "../../../node/mod.ts";
import type { JwtLogin, JwtVerdict, JwtVerification } from "../../context/jwt_verdict.ts";
import { IssuerKeys, type IssuerKeysConfig, loadJose } from "./issuer_keys.ts";

/** With a symmetric algorithm, whoever has the published key could sign. */
const algorithms = [
  ...["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
  ...["ES256", "ES384", "ES512", "EdDSA", "Ed25519"],
];
/** The issuer's clock may be ahead by this much. The expiry has no tolerance. */
const toleranceSeconds = 60;
/** For each issuer. At about 0.2 ms each, a flood takes a tenth of a core. */
const verificationsPerSecond = 500;
const subjectLengthMax = 1_024;

interface Trusted extends JwtIssuer {
  readonly keySet: IssuerKeys;
  /** When its allowance of verifications is full again, on the monotonic clock. */
  fullAtMs: number;
}

/** Verifies the JWTs of the configured issuers. */
export class JwtVerifier implements JwtVerification {
  readonly #config: IssuerKeysConfig;
  readonly #issuers: readonly Trusted[];

  constructor(issuers: readonly JwtIssuer[], config: IssuerKeysConfig) {
    this.#config = config;
    this.#issuers = issuers.map((issuer) => ({
      ...issuer,
      keySet: new IssuerKeys(issuer, config),
      fullAtMs: -Infinity,
    }));
  }

  jobs(): JobSample[] {
    return this.#issuers.map(({ issuer, keySet }) => ["jwt_keys", keySet, issuer]);
  }

  /**
   * Never rejects.
   *
   * @param isCached Exempts it from the allowance, so that a flood of forged JWTs locks out nobody who has logged in.
   * The size of the cache bounds these verifications.
   */
  async verify(jwt: string, isCached = false): Promise<JwtVerdict> {
    try {
      return await this.#verify(jwt, isCached);
    } catch (error) {
      const { code, message, details } = error instanceof RequestError
        ? error
        : refusal("is malformed");
      return { code, message, details };
    }
  }

  async #verify(jwt: string, isCached: boolean): Promise<JwtLogin> {
    const jose = await loadJose().catch(() => Promise.reject(unreachable()));
    const { alg = "none" } = jose.decodeProtectedHeader(jwt);
    if (!algorithms.includes(alg)) throw refusal("is not signed with an asymmetric algorithm");
    const claims = jose.decodeJwt(jwt);
    const trusted = this.#issuerOf(claims);
    const { sub: subject } = claims;
    if (typeof subject !== "string" || subject === "" || subject.length > subjectLengthMax) {
      throw refusal(`needs a subject (sub) of 1 to ${subjectLengthMax} characters`);
    }
    const endsAtMicros = this.#endOf(claims);
    if (!isCached) this.#takeAllowance(trusted);
    if (await this.#checkSignature(jose, jwt, trusted) !== "valid") {
      // The issuer may have rotated its keys.
      await trusted.keySet.renew();
      const found = await this.#checkSignature(jose, jwt, trusted);
      const isStale = trusted.keySet.failure !== undefined || this.#config.closing.aborted;
      if (found === "unknown key" && isStale) throw unreachable();
      if (found !== "valid") throw refusal("is not signed with a current key of its issuer");
    }
    const rule = trusted.rules.find(({ subject: pattern }) =>
      pattern.endsWith("*") ? subject.startsWith(pattern.slice(0, -1)) : subject === pattern
    );
    if (rule === undefined) throw refusal(`has the subject ${subject}, which matches no rule`);
    return { issuer: trusted.issuer, subject, tokenName: rule.token, endsAtMicros };
  }

  #issuerOf({ iss, aud }: Jose.JWTPayload): Trusted {
    const named = this.#issuers.filter(({ issuer }) => issuer === iss);
    if (named.length === 0) throw refusal("has an issuer (iss) that is not configured");
    const trusted = named.find(({ audience }) => [aud].flat().includes(audience));
    if (trusted === undefined) throw refusal("is for another audience (aud)");
    return trusted;
  }

  /** Checks the times, and returns the expiry. */
  #endOf({ exp, nbf = 0, iat = 0 }: Jose.JWTPayload): number {
    const nowSeconds = this.#config.clock.wallMicros() / 1e6;
    if (typeof exp !== "number") throw refusal("has no expiry (exp)");
    if (exp <= nowSeconds) throw refusal("has expired");
    if (Math.max(nbf, iat) > nowSeconds + toleranceSeconds) throw refusal("is not valid yet");
    return Math.min(Math.floor(exp * 1e6), Number.MAX_SAFE_INTEGER);
  }

  #takeAllowance(trusted: Trusted): void {
    const nowMs = this.#config.clock.monotonicMs();
    const fullAtMs = Math.max(trusted.fullAtMs, nowMs) + 1_000 / verificationsPerSecond;
    if (fullAtMs > nowMs + 1_000) {
      throw new RequestError("overloaded", "Too many new JWTs to verify; retry later");
    }
    trusted.fullAtMs = fullAtMs;
  }

  async #checkSignature(
    { jwtVerify, errors }: typeof Jose,
    jwt: string,
    { issuer, audience, keySet: { current } }: Trusted,
  ): Promise<"valid" | "invalid" | "unknown key"> {
    if (current === undefined) return "unknown key";
    const options = {
      ...{ algorithms, issuer, audience, clockTolerance: toleranceSeconds },
      currentDate: new Date(this.#config.clock.wallMicros() / 1_000),
    };
    try {
      await jwtVerify(jwt, current, options);
      return "valid";
    } catch (error) {
      if (error instanceof errors.JWKSNoMatchingKey) return "unknown key";
      if (error instanceof errors.JWSSignatureVerificationFailed) return "invalid";
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      // An issuer without key IDs has several candidates during a rotation.
      for await (const key of error) {
        if (await jwtVerify(jwt, key, options).then(() => true, () => false)) return "valid";
      }
      return "invalid";
    }
  }
}

/** Returns the error for a JWT that is not accepted. @param found Continues "the JWT". */
export function refusal(found: string): RequestError {
  return new RequestError("unauthorized", `Authentication failed: the JWT ${found}`);
}

function unreachable(): RequestError {
  const message = "Cannot authenticate: the node cannot read the keys of the JWT's issuer";
  return new RequestError("no_leader", message, { reason: "issuer_unreachable" });
}
