/**
 * The verifier and the cache, with a manual clock. `jwt_login_test.ts` covers running nodes.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { createHmac } from "node:crypto";
import { setImmediate } from "node:timers/promises";
import { loadJose } from "../../../../../server/requests/access/jwt/issuer_keys.ts";
import { JwtLogins } from "../../../../../server/requests/access/jwt/logins.ts";
import { JwtVerifier } from "../../../../../server/requests/access/jwt/verifier.ts";
import { silentLogger } from "../../../../../storage/env/mod.ts";
import { ManualClock } from "../../../../support/manual_clock.ts";
import { jwtPart, MockIssuer } from "../../../../support/mock_issuer.ts";

class Scene {
  readonly clock = new ManualClock({ startMs: 0, wallAheadMs: Date.now() });
  readonly verifier: JwtVerifier;
  readonly logins: JwtLogins;
  readonly silentIssuers = new Set<string>();
  readCount = 0;

  constructor(...issuers: readonly MockIssuer[]) {
    const rules = [{ subject: "pod:admin", token: "operator" }, { subject: "pod:*", token: "app" }];
    this.verifier = new JwtVerifier(issuers.map((issuer) => issuer.entry(rules)), {
      clock: this.clock,
      logger: silentLogger,
      closing: new AbortController().signal,
      readKeySet: ({ issuer }, signal) => {
        this.readCount++;
        return this.silentIssuers.has(issuer)
          ? new Promise((_, reject) => signal.onabort = () => reject(signal.reason))
          : Promise.resolve(issuers.find(({ url }) => url === issuer)?.keySet);
      },
    });
    this.logins = new JwtLogins(this.verifier, this.clock);
  }

  async pass(durationMs: number): Promise<void> {
    await loadJose();
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 1_000) {
      this.clock.advance(Math.min(leftMs, 1_000));
      await setImmediate();
    }
  }

  /** Lets time pass until some work ends. */
  async until<Result>(work: Promise<Result>): Promise<Result> {
    let isDone = false;
    work.finally(() => isDone = true).catch(() => {});
    while (!isDone) await this.pass(10);
    return await work;
  }

  /** Returns the token's name, or the error. Time passes only if `mayWait`. */
  async outcome(jwt: string, { mayWait = true } = {}): Promise<string> {
    const work = this.verifier.verify(jwt);
    const verdict = await (mayWait ? this.until(work) : work);
    return "code" in verdict ? `${verdict.code}: ${verdict.message}` : verdict.tokenName;
  }
}

for (const algorithm of ["ES256", "RS256", "EdDSA"] as const) {
  Deno.test(`a JWT with ${algorithm} gets the token of the first rule that matches`, async () => {
    await using issuer = new MockIssuer({ algorithm });
    const scene = new Scene(issuer);
    equal(await scene.outcome(issuer.sign({ sub: "pod:admin", aud: "ankylo" })), "operator");
    equal(await scene.outcome(issuer.sign({ sub: "pod:admins", aud: ["x", "ankylo"] })), "app");
    equal(await scene.outcome(issuer.sign({ nbf: Date.now() / 1_000 + 30, exp: 1e300 })), "app");
  });
}

Deno.test("wrong algorithms, keys, issuers, audiences, times and subjects are refused", async () => {
  await using issuer = new MockIssuer();
  await using other = new MockIssuer();
  const scene = new Scene(issuer, other);
  const now = Date.now() / 1_000;
  const [{ kid, publicKey }] = issuer.keys;
  const [header, claims, signature] = issuer.sign().split(".");
  const symmetric = `${jwtPart({ alg: "HS256", kid })}.${claims}`;
  const secret = publicKey.export({ type: "spki", format: "pem" });
  const foreignKey = other.keys[0].publicKey.export({ format: "jwk" });
  const cases: readonly (readonly [string, RegExp])[] = [
    [`${jwtPart({ alg: "none" })}.${claims}.`, /asymmetric/],
    [
      `${symmetric}.${createHmac("sha256", secret).update(symmetric).digest("base64url")}`,
      /asymmetric/,
    ],
    [issuer.sign({}, { alg: "RS256" }), /current key/],
    [issuer.sign({}, { crit: ["other"], other: 1 }), /malformed/],
    [`${header}.${claims}.`, /current key/],
    [`${header}.${issuer.sign({ sub: "pod:admin" }).split(".")[1]}.${signature}`, /current key/],
    [other.sign({ iss: issuer.url }), /current key/],
    [other.sign({ iss: issuer.url }, { kid, jwk: foreignKey, jku: other.url }), /current key/],
    [other.sign({ iss: issuer.url, sub: "no rule" }), /current key/],
    ...[`${issuer.url}/`, undefined, [issuer.url]].map((iss) =>
      [issuer.sign({ iss }), /\(iss\)/] as const
    ),
    ...["ankylo2", undefined, [], ["a"]].map((aud) => [issuer.sign({ aud }), /\(aud\)/] as const),
    ...[undefined, "", 1].map((sub) => [issuer.sign({ sub }), /\(sub\)/] as const),
    ...[undefined, String(now + 99)].map((exp) => [issuer.sign({ exp }), /no expiry/] as const),
    [issuer.sign({ exp: now - 1 }), /has expired/],
    [issuer.sign({ nbf: now + 3_000 }), /not valid yet/],
    [issuer.sign({ iat: now + 3_000 }), /not valid yet/],
    [issuer.sign({ nbf: "never" }), /malformed/],
    [issuer.sign({ sub: "a pod:web" }), /matches no rule/],
    ["e30.bnVsbA.AA", /asymmetric/],
    [`${header}.bnVsbA.${signature}`, /malformed/],
  ];
  for (const [jwt, reason] of cases) {
    match(await scene.outcome(jwt), new RegExp(`^unauthorized: .*${reason.source}`), jwt);
  }
});

Deno.test("no rotation of the keys refuses a JWT, however soon it follows the last", async () => {
  await using issuer = new MockIssuer();
  const scene = new Scene(issuer);
  await scene.pass(1);
  const jwts = [issuer.sign()];
  for (const kid of ["a", "b", "b", undefined, undefined]) {
    equal(await scene.outcome(jwts[jwts.length - 1]), "app");
    issuer.rotate({ kid });
    jwts.push(issuer.sign());
  }
  for (const jwt of jwts) equal(await scene.outcome(jwt), "app");
  equal(scene.readCount, 6);
});

Deno.test("a cached JWT ends at its expiry, or once its key is withdrawn", async () => {
  await using issuer = new MockIssuer();
  const scene = new Scene(issuer);
  const { logins, clock } = scene;
  const isCached = (jwt: string): boolean => !!logins.find(`Bearer ${jwt}`, clock.monotonicMs());
  await scene.pass(1);
  const [short, long] = [issuer.sign({ exp: clock.wallMicros() / 1e6 + 10 }), issuer.sign()];
  await Promise.all([logins.verify(short), logins.verify(long)]);
  // Only the end of the signature is the cache's key.
  const forged = issuer.sign({ sub: "pod:admin" }).replace(/[^.]+$/, long.split(".")[2]);
  deepEqual([short, long, forged].map(isCached), [true, true, false]);
  await scene.pass(10_001);
  deepEqual([short, long].map(isCached), [false, true]);
  await rejects(logins.verify(short), /has expired/);
  issuer.rotate();
  issuer.keys.shift();
  await scene.pass(55_000);
  equal(isCached(long), false);
  await rejects(scene.until(logins.verify(long)), /current key/);
});

Deno.test("a silent issuer is a failing job, and delays no known key or other issuer", async () => {
  await using issuer = new MockIssuer();
  await using other = new MockIssuer();
  const scene = new Scene(issuer, other);
  await scene.pass(1);
  const known = issuer.sign();
  scene.silentIssuers.add(issuer.url);
  issuer.rotate();
  const waiting = scene.verifier.verify(issuer.sign());
  for (const jwt of [known, other.sign()]) {
    equal(await scene.outcome(jwt, { mayWait: false }), "app");
  }
  deepEqual(Reflect.get(await scene.until(waiting), "details"), { reason: "issuer_unreachable" });
  match(await scene.outcome(issuer.sign(), { mayWait: false }), /^no_leader/);
  equal(await scene.outcome(known, { mayWait: false }), "app");
  const failures = (): unknown[] => scene.verifier.jobs().map(([, state]) => state?.failure);
  match(failures().join("|"), /no response in 3 seconds\|$/);
  scene.silentIssuers.clear();
  await scene.pass(10_000);
  deepEqual(failures(), [undefined, undefined]);
  equal(await scene.outcome(issuer.sign(), { mayWait: false }), "app");
});

Deno.test("a flood of forged JWTs is limited, and locks out no cached JWT or other issuer", async () => {
  await using issuer = new MockIssuer();
  await using other = new MockIssuer();
  const scene = new Scene(issuer, other);
  await scene.pass(1);
  const known = issuer.sign();
  await scene.logins.verify(known);
  await scene.pass(61_000);
  const readCount = scene.readCount;
  const forged = other.sign({ iss: issuer.url });
  const flood = Array.from({ length: 1_000 }, () => scene.outcome(forged, { mayWait: false }));
  match(await flood[999], /^overloaded: Too many new JWTs/);
  await scene.logins.verify(known);
  equal(await scene.outcome(other.sign(), { mayWait: false }), "app");
  const outcomes = await scene.until(Promise.all(flood));
  equal(outcomes.filter((outcome) => /new JWTs/.test(outcome)).length, 500);
  equal(outcomes.filter((outcome) => /^unauthorized/.test(outcome)).length, 256);
  equal(scene.readCount, readCount + 1);
});

Deno.test("requests that wait for a silent issuer lock out no cached JWT or other issuer", async () => {
  await using issuer = new MockIssuer();
  await using other = new MockIssuer();
  const scene = new Scene(issuer, other);
  const { logins } = scene;
  await scene.pass(1);
  const known = issuer.sign();
  await logins.verify(known);
  await scene.pass(61_000);
  scene.silentIssuers.add(issuer.url);
  issuer.rotate();
  const unknown = issuer.sign();
  const flood = Array.from(
    { length: 5_000 },
    () => logins.verify(unknown).catch(({ code }) => code),
  );
  equal(await flood[4_999], "overloaded");
  await Promise.all([known, known, other.sign()].map((jwt) => logins.verify(jwt)));
  const codes = await scene.until(Promise.all(flood));
  equal(codes.filter((code) => code === "no_leader").length, 1 + 4_096);
});

Deno.test("verifications are bounded while the verifier's thread does not respond", async () => {
  const verify = (): Promise<never> => new Promise(() => {});
  const logins = new JwtLogins({ verify }, new ManualClock({ startMs: 0 }));
  for (let count = 0; count < 8_192; count++) logins.verify(`${count}`);
  await rejects(logins.verify("another"), { code: "overloaded" });
});

Deno.test("a cached JWT expires when the wall clock is stepped past its expiry", async () => {
  let nowMicros = 0;
  const login = { issuer: "i", subject: "s", tokenName: "app", endsAtMicros: 30e6 };
  const logins = new JwtLogins(
    { verify: () => Promise.resolve(login) },
    { monotonicMs: () => 0, wallMicros: () => nowMicros },
  );
  await logins.verify("jwt");
  nowMicros = login.endsAtMicros - 1;
  ok(logins.find("Bearer jwt", 0));
  nowMicros++;
  equal(logins.find("Bearer jwt", 0), undefined);
  await rejects(logins.verify("jwt"), /has expired/);
});

Deno.test("the cache is bounded by count and size, and concurrent requests share a verification", async () => {
  for (const [length, keptCount] of [[100, 10_000], [8_185, 1_024]]) {
    let verifiedCount = 0;
    const login = { issuer: "i", subject: "s", tokenName: "app", endsAtMicros: Infinity };
    const verify = (): Promise<typeof login> => (verifiedCount++, Promise.resolve(login));
    const logins = new JwtLogins({ verify }, new ManualClock({ startMs: 0 }));
    const jwts = Array.from({ length: keptCount + 5 }, (_, at) => `${at}`.padStart(length, "e"));
    for (const jwt of jwts) await Promise.all([logins.verify(jwt), logins.verify(jwt)]);
    equal(verifiedCount, jwts.length);
    equal(jwts.findIndex((jwt) => logins.find(`Bearer ${jwt}`, 0)), 5);
    ok(logins.find(`Bearer ${jwts.at(-1)}`, 0));
  }
});
