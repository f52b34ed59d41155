import { deepEqual, match } from "node:assert/strict";
import { once } from "node:events";
import tls from "node:tls";
import { ClientCertificates } from "../../../../server/requests/access/client_certificates.ts";
import { credentialProblems } from "../../../../server/api/routes/monitoring/overview_credentials.ts";
import { createServer, readConfig } from "../../../../server/mod.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { authority, issue, mount } from "../../../support/certificate_authority.ts";
import { type Certificates, hasOpenssl } from "../../../support/certificates.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { trustingFetch } from "../../../../server/formats/trusting_fetch.ts";
import { smallNode } from "../../cli/harness.ts";
import { RawClient } from "../../raw_http2.ts";

Deno.test({
  name: "The CA and the certificates of etcd clients are reported until they are renewed",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const [issuer, successor] = [await authority("old", { to: 10 }), await authority("new")];
      const own = await issue("node", { issuer: await authority("servers") });
      mount(folder, { ...own, ca: issuer.ca });
      const flags = {
        ...{ dataDir: `${folder}/data`, listen: "127.0.0.1:0", etcdListen: "127.0.0.1:0" },
        ...{ tlsCert: `${folder}/cert`, tlsKey: `${folder}/key`, etcdClientCa: `${folder}/ca` },
        ...smallNode,
      };
      const server = createServer({
        config: readConfig({ flags }),
        parts: { logger: silentLogger },
      });
      await server.start();
      const api = trustingFetch(own.ca);
      const read = async (path: string) => await (await api.fetch(server.url + path, {})).text();
      const codes = async (): Promise<string[]> =>
        JSON.parse(await read("/v1/overview")).problems.map(({ code }: { code: string }) => code)
          .filter((code: string) => code.includes("certificate"));
      const connect = async (certificates: Certificates): Promise<void> => {
        const port = Number(new URL(server.etcdUrl).port);
        const socket = tls.connect({ host: "127.0.0.1", port, ...certificates, ca: own.ca });
        await using client = new RawClient(socket);
        await once(socket, "secureConnect");
        socket.write("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
        await client.until(() => client.received.includes("HTTP/1.1 200"));
      };
      try {
        await connect(await issue("app", { issuer, from: -80, to: 5 }));
        deepEqual(await codes(), ["certificate_expiring", "client_certificate_expiring"]);
        const metrics = await read("/metrics");
        match(metrics, /^ankylo_certificate_end_time\{use="etcd_client_ca"\} \d+$/m);
        match(metrics, /^ankylo_client_certificate_end_time \d+$/m);
        mount(folder, { ...own, ca: issuer.ca + successor.ca });
        await server.reload();
        // A short-lived certificate is not reported early in its life.
        await connect(await issue("app", { issuer: successor, from: -1, to: 1 }));
        deepEqual(await codes(), []);
      } finally {
        api.close();
        await server.stop();
      }
    }),
});

Deno.test("A client certificate stays a problem for 25 hours after its expiry, or until it is renewed", () => {
  const hourMs = 3_600_000;
  const certificate = { name: "app", startsAtMs: -1_000 * hourMs, endsAtMs: 0 };
  const seen = new ClientCertificates();
  const codesAt = (hours: number): string[] => {
    const credentials = seen.inUse(hours * hourMs).filter(({ state }) => state !== "valid");
    return credentialProblems({ told: new Map([["n1", { credentials }]]) }).map(({ code }) => code);
  };
  seen.note(certificate, -24 * hourMs);
  const expired = ["client_certificate_expired"];
  deepEqual([-1, 0, 24.9, 25].map(codesAt), [
    ["client_certificate_expiring"],
    expired,
    expired,
    [],
  ]);
  seen.note({ name: "app", startsAtMs: 0, endsAtMs: 1_000 * hourMs }, hourMs);
  deepEqual(codesAt(2), []);
  // Neither a client that has left, nor one that has not reconnected since early in a short lifetime.
  seen.note(certificate, -26 * hourMs);
  seen.note({ name: "job", startsAtMs: -2 * hourMs, endsAtMs: 0 }, -hourMs);
  deepEqual(codesAt(1), []);
});
