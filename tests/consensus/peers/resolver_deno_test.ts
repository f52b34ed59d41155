import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { PeerResolver } from "../../../consensus/peers/resolver_deno.ts";
import { splitAddress } from "../../../consensus/peers/stream_deno.ts";
import type { LogFields } from "../../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { canUse } from "../../support/installed_programs.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { isLongRun, isSweep } from "../../support/share.ts";
import { HeldLookups } from "../../storage/env/held_lookups.ts";
import { secret, tcpNode, until } from "./tcp_fixture.ts";

const outage = new Error("EAI_AGAIN");
const target = { hostname: "b.test", port: 1 };

function fixture(): { dns: HeldLookups; resolver: PeerResolver } {
  const dns = new HeldLookups();
  return { dns, resolver: new PeerResolver({ lookup: dns.lookup }) };
}

Deno.test("PeerResolver runs one lookup for a name, and keeps its late result", async () => {
  const { dns, resolver } = fixture();
  for (let port = 1; port <= 5; port++) {
    await rejects(resolver.addressesOf({ ...target, port }, 1), /b\.test has not finished/);
  }
  deepEqual(dns.names, ["b.test"]);
  await dns.end(["127.0.0.1"]);
  deepEqual(await resolver.addressesOf(target, 1), ["127.0.0.1"]);
});

Deno.test("PeerResolver keeps the last addresses through failures, and follows new ones", async () => {
  const { dns, resolver } = fixture();
  const resolve = async (result: readonly string[] | Error): Promise<readonly string[]> => {
    const resolving = resolver.addressesOf(target, 600_000);
    resolving.catch(() => {});
    await until(() => dns.names.length === 1);
    await dns.end(result);
    return await resolving;
  };
  await rejects(resolve(outage), /b\.test failed \(EAI_AGAIN\)/);
  deepEqual(await resolve(["127.0.0.1"]), ["127.0.0.1"]);
  deepEqual(await resolve(outage), ["127.0.0.1"]);
  match(resolver.whyStale(target) ?? "", /EAI_AGAIN.*last known address/);
  await resolve(["127.0.0.2"]);
  equal(resolver.whyStale(target), undefined);
  deepEqual(await resolve(outage), ["127.0.0.2"]);
});

Deno.test("PeerResolver bounds the lookups of many dead names, which then delay no new name", async () => {
  const { dns, resolver } = fixture();
  const dialAll = () =>
    Promise.all(
      Array.from(
        { length: 50 },
        (_, at) => rejects(resolver.addressesOf({ hostname: `dead${at}.test`, port: 1 }, 1)),
      ),
    );
  await dialAll();
  while (dns.names.length > 0) {
    ok(dns.names.length <= 12);
    await dns.end(outage);
  }
  await dialAll();
  await rejects(resolver.addressesOf(target, 1));
  ok(dns.names.includes("b.test") && dns.names.length <= 12);
});

for (const hasTls of [false, true]) {
  Deno.test({
    name: `TcpTransport reconnects while DNS hangs, ${hasTls ? "with" : "without"} TLS`,
    ignore: hasTls && !hasOpenssl,
    fn: async () => {
      const { dns, resolver } = fixture();
      const tls = hasTls ? await certificates("peer") : undefined;
      const a = await tcpNode(1, { tls, resolver });
      let b = await tcpNode(2, { tls });
      const { address } = b.transport;
      const peers = [1, 2].map((nodeId) => (
        { nodeId, address: `b.test:${splitAddress(address).port}` }
      ));
      for (const { transport } of [a, b]) transport.setPeers(peers);
      await until(() => dns.names.length > 0);
      // Nothing listens on the first address.
      await dns.end(["127.0.0.2", "127.0.0.1"]);
      await until(() => a.handler.up.has(2));
      equal(a.transport.whyDisconnected(2), undefined);
      await b.transport.close();
      await until(() => /refused.*DNS lookup/i.test(a.transport.whyDisconnected(2) ?? ""));
      b = await tcpNode(2, { tls, listen: address });
      b.transport.setPeers(peers);
      await until(() => a.handler.up.has(2));
      deepEqual(dns.names, ["b.test"]);
      await Promise.all([a.transport.close(), b.transport.close()]);
    },
  });
}

Deno.test("TcpTransport logs once why its dials keep failing", { ignore: !isSweep }, async () => {
  let lookupCount = 0;
  const lookup = (): Promise<never> => {
    lookupCount++;
    return Promise.reject(outage);
  };
  const lines: LogFields[] = [];
  const log = (_level: string, event: string, fields?: LogFields): void =>
    void lines.push({ event, ...fields });
  const a = await tcpNode(1, { resolver: new PeerResolver({ lookup }), logger: { log } });
  a.transport.setPeers([{ nodeId: 2, address: "b.test:1" }]);
  await until(() => lines.length > 0);
  const countBefore = lookupCount;
  await until(() => lookupCount > countBefore + 1);
  deepEqual(lines.map(({ event, nodeId }) => [event, nodeId]), [["peer_dial_failed", 2]]);
  match(String(lines[0].reason), /b\.test failed \(EAI_AGAIN\)/);
  await a.transport.close();
});

/**
 * Resolves every name to loopback after half a second, but `down.test` only once: its later lookups hang. Exits with
 * code 9 if a name has too many lookups at once. A peer may have one. An HTTP server may have four for the slots, one
 * for the probe, and six that overlapping requests left running or that a probe overtook.
 */
const slowResolverSource = `#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <unistd.h>
static int running[256], downCount;
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
  __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
  int limit = name[0] == 'h' || name[0] == 'd' ? 11 : 1;
  if (__sync_add_and_fetch(&running[(unsigned char)name[0]], 1) > limit) _exit(9);
  if (name[0] == 'd' && __sync_fetch_and_add(&downCount, 1) > 0) for (;;) pause();
  usleep(500000);
  __sync_sub_and_fetch(&running[(unsigned char)name[0]], 1);
  return real("127.0.0.1", port, hints, found);
}`;

Deno.test({
  name: "dials and requests outlast slow lookups when --allow-net lists only names and ports",
  ignore: !isLongRun || !hasOpenssl || !canUse("cc") || Deno.build.os !== "linux",
  fn: () =>
    withFolder(async (folder) => {
      await Deno.writeTextFile(`${folder}/resolver.c`, slowResolverSource);
      const args = ["-shared", "-fPIC", "-o", "resolver.so", "resolver.c"];
      ok((await new Deno.Command("cc", { args, cwd: folder }).output()).success);
      const tls = await certificates("peer");
      const nodes = [await tcpNode(2), await tcpNode(2, { tls })];
      const http = Deno.serve(
        { hostname: "127.0.0.1", port: 0, onListen() {} },
        () => new Response(),
      );
      const [plain, secure] = nodes.map(({ transport }) => splitAddress(transport.address).port);
      const hosts = [
        `plain.test:${plain}`,
        `tls.test:${secure}`,
        `http.test:${http.addr.port}`,
        `down.test:${http.addr.port}`,
      ];
      const { code, stderr } = await new Deno.Command(Deno.execPath(), {
        args: [
          ...["run", "--no-check", "--no-prompt", `--allow-net=${hosts.join()}`],
          fileURLToPath(new URL("./slow_lookups.ts", import.meta.url)),
          JSON.stringify({ hosts, tls, secret }),
        ],
        env: { LD_PRELOAD: `${folder}/resolver.so`, NO_PROXY: "*", DENO_NO_UPDATE_CHECK: "1" },
      }).output();
      await Promise.all([http.shutdown(), ...nodes.map(({ transport }) => transport.close())]);
      equal(code, 0, `exit code ${code}: ${new TextDecoder().decode(stderr)}`);
    }),
});
