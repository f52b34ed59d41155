/**
 * Runs the manual's HAProxy configuration for client certificates in front of a node.
 *
 * @module
 */
import { equal, rejects } from "node:assert/strict";
import { rootToken } from "../conformance/caller.ts";
import { withNode } from "../server/cli/harness.ts";
import { authority, issue } from "../support/certificate_authority.ts";
import type { Certificates } from "../support/certificates.ts";
import { freePorts } from "../support/free_ports.ts";
import { canUse, startListening, untilPasses } from "../support/installed_programs.ts";
import { codeOf } from "../support/manual_code.ts";

Deno.test({
  name: "the manual's HAProxy recipe admits only certificates that have a token",
  ignore: !canUse("haproxy", "openssl"),
  async fn() {
    await using stack = new AsyncDisposableStack();
    const folder = Deno.makeTempDirSync({ prefix: "ankylo_haproxy_" });
    stack.defer(() => Deno.removeSync(folder, { recursive: true }));
    const file = (name: string, text: string): string => {
      Deno.writeTextFileSync(`${folder}/${name}`, text, { mode: 0o600 });
      return `${folder}/${name}`;
    };
    const [servers, clients] = await Promise.all([authority("servers"), authority("clients")]);
    const [own, shop, unknown, expired, foreign] = await Promise.all([
      issue("server", { issuer: servers }),
      issue("shop", { issuer: clients }),
      issue("shop2", { issuer: clients }),
      issue("shop", { issuer: clients, to: -1 }),
      issue("shop", { issuer: servers }),
    ]);
    const statusOf = async (url: string, holder?: Certificates, headers = {}): Promise<number> => {
      using client = Deno.createHttpClient({
        caCerts: [servers.cert],
        ...holder && { cert: holder.cert, key: holder.key },
      });
      const response = await fetch(url, { method: "PUT", body: "1", headers, client });
      await response.bytes();
      return response.status;
    };
    const flags = {
      accessToken: rootToken,
      tlsCert: file("cert", own.cert),
      tlsKey: file("key", own.key),
    };
    await withNode(async (_run, server) => {
      const root = { authorization: `Bearer ${rootToken}` };
      const order = async (method: string, path: string, body?: object): Promise<string> => {
        const headers = { ...root, "content-type": "application/json" };
        const init = { method, headers, body: body && JSON.stringify(body) };
        return await (await server.fetch(new Request(`${server.url}/v1/admin/${path}`, init)))
          .text();
      };
      const rights = [{ prefix: "shop/", can: "write" }];
      const { id, token } = JSON.parse(await order("POST", "tokens", { name: "shop", rights }));
      file("tokens.map", `shop ${token}\n`);
      file("nodes-ca.pem", servers.cert);
      file("ankylo.pem", own.cert + own.key);
      file("clients-ca.pem", clients.cert);
      const [port] = freePorts(1);
      const configuration = codeOf("reference/load-balancers.md", "haproxy")
        .replaceAll("/etc/haproxy", folder)
        .replace("0.0.0.0:4500", `127.0.0.1:${port}`)
        .replaceAll(/10\.0\.0\.\d:4512/g, new URL(server.url).host);
      await using _proxy = await startListening([
        "haproxy",
        "-db",
        "-f",
        file("cfg", configuration),
      ], port);
      const url = `https://127.0.0.1:${port}/v1/kv`;
      await untilPasses(async () =>
        equal(Math.floor(await statusOf(`${url}/shop/a`, shop) / 100), 2)
      );
      equal(await statusOf(`${url}/other`, shop, root), 403);
      equal(await statusOf(`${url}/shop/a`, unknown, root), 403);
      equal(await statusOf(`${url}/shop/a`, shop, { origin: "https://page.invalid" }), 403);
      for (const holder of [undefined, expired, foreign]) {
        await rejects(statusOf(`${url}/shop/a`, holder, root), TypeError);
      }
      equal(await statusOf(`${server.url}/v1/kv/shop/a`, shop), 401);
      await order("DELETE", `tokens/${id}`);
      equal(await statusOf(`${url}/shop/a`, shop), 401);
    }, flags);
  },
});
