import { deepEqual, equal, match } from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { followCertificateFiles } from "../../server/config/certificate_files.ts";
import { CertificateHealth } from "../../server/config/certificate_health.ts";
import { readConfig } from "../../server/config/config.ts";
import { readCredentials } from "../../server/config/credentials.ts";
import { CredentialReloader } from "../../server/credential_reloader.ts";
import { type Clock, type Logger, silentLogger, SystemClock } from "../../storage/env/mod.ts";
import { authority, issue, mount } from "../support/certificate_authority.ts";
import { type Certificates, hasOpenssl } from "../support/certificates.ts";
import { settled } from "../storage/env/held_lookups.ts";
import { withFolder } from "../support/temporary_folder.ts";

const dayMs = 86_400_000;

function test(name: string, body: (folder: string, issuer: Certificates) => Promise<void>): void {
  const fn = (): Promise<void> => withFolder(async (folder) => body(folder, await authority("ca")));
  Deno.test({ name, ignore: !hasOpenssl, fn });
}

/** Follows files that serve both the API and peers, on a clock that the test moves. */
function follow(folder: string, first: Certificates) {
  mount(folder, first);
  const [cert, key, ca] = ["cert", "key", "ca"].map((name) => `${folder}/${name}`);
  const config = readConfig({
    flags: { tlsCert: cert, tlsKey: key, peerTlsCert: cert, peerTlsKey: key, peerTlsCa: ca },
  });
  const state = {
    nowMs: Date.now(),
    inUse: readCredentials(config),
    renewalCount: 0,
    fails: false,
  };
  let tick = (): void => {};
  const clock = {
    wallMicros: () => state.nowMs * 1_000,
    setTimer: (_delayMs: number, run: () => void) => (tick = run, { cancel() {} }),
  } as unknown as Clock;
  const lines: string[] = [];
  const logger: Logger = { log: (level, event) => void lines.push(`${level} ${event}`) };
  const health = new CertificateHealth(state.inUse, config.number("certWarning"));
  const parts = { clock, logger, health, closing: new AbortController().signal };
  const reloader = new CredentialReloader(state.inUse, {
    ...parts,
    config,
    renew: (credentials) => state.inUse = credentials,
    tryHandshake: () => Promise.resolve(undefined),
    renewListener: () => {
      state.renewalCount++;
      return state.fails ? Promise.reject(new Error("unsupported key")) : Promise.resolve();
    },
  });
  followCertificateFiles(config, { ...parts, reload: (part) => reloader.reloadCertificates(part) });
  return {
    state,
    problems: () => health.problems(state.nowMs).map(({ code, detail }) => `${code} ${detail}`),
    /** Polls four times, and returns the new log lines. */
    poll: async (): Promise<string[]> => {
      for (let count = 0; count < 4; count++) {
        tick();
        await settled();
      }
      return lines.splice(0);
    },
  };
}

test(
  "certificates reload after a symlink swap, and after key and certificate change apart",
  async (folder, issuer) => {
    const [first, second, third] = await Promise.all(
      [1, 2, 3].map(() => issue("node", { issuer })),
    );
    const { state, poll, problems } = follow(folder, first);
    deepEqual(await poll(), []);
    mount(folder, second);
    deepEqual(await poll(), ["info reloaded", "info reloaded"]);
    deepEqual([state.inUse.tls?.cert, state.inUse.peerTls], [second.cert, second]);
    Deno.writeTextFileSync(`${folder}/key`, third.key);
    deepEqual(await poll(), ["error reload_failed", "error reload_failed"]);
    match(problems()[0], /^certificate_rejected .*key does not match/);
    deepEqual(state.inUse.peerTls, second);
    Deno.writeTextFileSync(`${folder}/cert`, third.cert);
    await poll();
    deepEqual([state.inUse.peerTls, problems(), state.renewalCount], [third, [], 2]);
  },
);

test(
  "a bad certificate file is reported, and never replaces a good one",
  async (folder, issuer) => {
    const middle = await authority("middle", { issuer });
    const leaf = await issue("node", { issuer: middle });
    const good = { ...leaf, cert: leaf.cert + middle.cert };
    const oldRoot = await authority("old", { to: -1 });
    const underOldRoot = await issue("node", { issuer: oldRoot });
    const stranger = await issue("node", { issuer: await authority("ca") });
    const { raw } = new X509Certificate(leaf.cert);
    raw[raw.length - 1] ^= 1;
    const badlySigned = new X509Certificate(raw).toString().trimEnd();
    // The last column is set if the API has no reason to reject the files.
    const cases: [Partial<Certificates>, RegExp, boolean?][] = [
      [{ cert: "" }, /not a PEM certificate/],
      [{ cert: good.cert.slice(0, -100) }, /truncated/],
      [{ cert: `${leaf.cert}-----BEG` }, /truncated/],
      [{ cert: leaf.cert }, /lacks the intermediate/],
      [{ key: good.key.slice(0, 100) }, /not a PEM private key/],
      [await issue("node", { issuer, to: -1 }), /expired at/],
      [await issue("node", { issuer, from: 1 }), /not valid until/],
      [{ ca: good.ca + oldRoot.cert.slice(0, 200) }, /peerTlsCa.*truncated/, true],
      [{ cert: `${badlySigned}\n${middle.cert}` }, /peers would reject|intermediate/],
      [{ ca: stranger.ca }, /peers would reject/, true],
      [{ ...stranger, ca: good.ca }, /peers would reject/, true],
      [{ ...underOldRoot, ca: good.ca + oldRoot.cert }, /CN=old expired at/, true],
      [await issue("node", { issuer, purposes: "serverAuth" }), /clientAuth/, true],
    ];
    const { state, poll, problems } = follow(folder, good);
    for (const [texts, reason, isFitForApi] of cases) {
      mount(folder, { ...good, ...texts });
      match((await poll()).join(), /error reload_failed/);
      match(problems()[0], /^certificate_rejected/);
      match(problems()[0], reason);
      deepEqual(state.inUse.peerTls, good);
      if (!isFitForApi) equal(state.inUse.tls?.cert, good.cert);
      mount(folder, good);
      await poll();
      deepEqual(problems(), []);
    }
  },
);

test(
  "a peer certificate that fails handshakes never replaces a good one",
  async (folder, issuer) => {
    const good = await issue("node", { issuer });
    mount(folder, good);
    const config = readConfig({
      flags: {
        peerTlsCert: `${folder}/cert`,
        peerTlsKey: `${folder}/key`,
        peerTlsCa: `${folder}/ca`,
      },
    });
    let inUse = readCredentials(config);
    const health = new CertificateHealth(inUse, config.number("certWarning"));
    const reloader = new CredentialReloader(inUse, {
      config,
      health,
      clock: new SystemClock(),
      logger: silentLogger,
      closing: new AbortController().signal,
      renew: (credentials) => inUse = credentials,
      renewListener: () => Promise.resolve(),
    });
    const unusable = [
      { curve: "secp256k1" },
      { extensions: "basicConstraints=critical,CA:true" },
      { extensions: "1.2.3.4=critical,ASN1:NULL" },
    ];
    for (const options of unusable) {
      mount(folder, await issue("node", { issuer, ...options }));
      await reloader.reloadCertificates("peerTls");
      deepEqual(inUse.peerTls, good);
      match(health.rejections.get("peerTls") ?? "", /trial handshake failed/);
    }
    const middle = await authority("middle", { issuer });
    const leaf = await issue("node", { issuer: middle, curve: "secp384r1" });
    const renewed = { ...leaf, cert: leaf.cert + middle.cert };
    mount(folder, renewed);
    await reloader.reloadCertificates("peerTls");
    deepEqual([inUse.peerTls, health.rejections.size], [renewed, 0]);
  },
);

test("a certificate that was installed early is used once it is valid", async (folder, issuer) => {
  const { state, poll } = follow(folder, await issue("node", { issuer }));
  const early = await issue("node", { issuer, from: 1 });
  mount(folder, early);
  await poll();
  state.nowMs += 2 * dayMs;
  await poll();
  deepEqual(state.inUse.peerTls, early);
});

test("a certificate that the listener refuses is tried only once", async (folder, issuer) => {
  const first = await issue("node", { issuer });
  const { state, poll, problems } = follow(folder, first);
  state.fails = true;
  mount(folder, await issue("node", { issuer }));
  await poll();
  deepEqual([state.renewalCount, state.inUse.tls?.cert], [1, first.cert]);
  match(problems().join(), /^certificate_rejected .*unsupported key/);
});

test(
  "certificates and their CA warn before they expire, and are critical afterwards",
  async (folder, issuer) => {
    const { state, poll, problems } = follow(folder, await issue("node", { issuer, to: 30 }));
    state.nowMs += 17 * dayMs;
    deepEqual(await poll(), ["warn certificate_expiring", "warn certificate_expiring"]);
    match(problems().join(), /^certificate_expiring the API .*,certificate_expiring the peer cert/);
    state.nowMs += 14 * dayMs;
    deepEqual(await poll(), ["error certificate_expired", "error certificate_expired"]);
    state.nowMs += 50 * dayMs;
    match(problems()[2], /^certificate_expiring the peer CA/);
    state.nowMs += 10 * dayMs;
    match(problems()[2], /^certificate_expired the peer CA/);
    // Nothing is left to protect, so a new CA needs no overlap.
    mount(folder, await issue("node", { issuer: await authority("new", { to: 400 }), to: 300 }));
    await poll();
    deepEqual(problems(), []);
  },
);
