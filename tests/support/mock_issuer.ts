/**
 * An issuer of JWTs, which publishes its keys on loopback. It signs with `node:crypto`, and so shares no code with
 * the verifier.
 *
 * @module
 */
import { generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import type { Certificates } from "./certificates.ts";

/** Options of a {@linkcode MockIssuer}. */
export interface MockIssuerOptions {
  readonly algorithm?: "ES256" | "RS256" | "EdDSA";
  readonly tls?: Certificates;
}

/** Returns a part of a JWT. */
export function jwtPart(value: object | Uint8Array): string {
  const bytes = value instanceof Uint8Array
    ? value
    : new TextEncoder().encode(JSON.stringify(value));
  return bytes.toBase64({ alphabet: "base64url", omitPadding: true });
}

/** Serves its key set until it is disposed. */
export class MockIssuer implements AsyncDisposable {
  readonly url: string;
  /** The published keys. The last one signs. */
  keys: { readonly kid?: string; readonly publicKey: KeyObject; readonly privateKey: KeyObject }[] =
    [];
  /** Replaces the response with the keys. */
  fault: ((request: Request) => Response | Promise<Response> | undefined) | undefined;
  readonly #algorithm: string;
  readonly #server: Deno.HttpServer<Deno.NetAddr>;

  constructor({ algorithm = "ES256", tls }: MockIssuerOptions = {}) {
    this.#algorithm = algorithm;
    this.#server = Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen() {}, ...tls && { cert: tls.cert, key: tls.key } },
      (request) => this.fault?.(request) ?? Response.json(this.keySet),
    );
    this.url = `${tls ? "https" : "http"}://127.0.0.1:${this.#server.addr.port}`;
    this.rotate();
  }

  get keySet(): object {
    return {
      keys: this.keys.map(({ kid, publicKey }) => ({
        ...publicKey.export({ format: "jwk" }),
        kid,
      })),
    };
  }

  /** Returns its entry in `--jwt-issuers-file`. */
  entry(
    rules: readonly { subject: string; token: string }[] = [{ subject: "pod:*", token: "app" }],
  ) {
    return { issuer: this.url, audience: "ankylo", keys: `${this.url}/keys`, rules };
  }

  /** Publishes another key, and signs with it from now on. */
  rotate({ kid }: { readonly kid?: string } = { kid: crypto.randomUUID() }): void {
    const pair = this.#algorithm === "RS256"
      ? generateKeyPairSync("rsa", { modulusLength: 2_048 })
      : this.#algorithm === "EdDSA"
      ? generateKeyPairSync("ed25519")
      : generateKeyPairSync("ec", { namedCurve: "P-256" });
    this.keys.push({ kid, ...pair });
  }

  /** Returns a JWT that is valid for an hour, unless the claims say otherwise. */
  sign(claims: object = {}, header: object = {}): string {
    const { kid, privateKey: key } = this.keys[this.keys.length - 1];
    const exp = Math.floor(Date.now() / 1_000) + 3_600;
    const usual = { iss: this.url, aud: ["ankylo"], sub: "pod:web", exp, jti: crypto.randomUUID() };
    const text = `${jwtPart({ alg: this.#algorithm, kid, ...header })}.${
      jwtPart({ ...usual, ...claims })
    }`;
    const digest = this.#algorithm === "EdDSA" ? null : "sha256";
    const signature = sign(digest, new TextEncoder().encode(text), {
      key,
      dsaEncoding: "ieee-p1363",
    });
    return `${text}.${jwtPart(new Uint8Array(signature))}`;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.shutdown();
  }
}
