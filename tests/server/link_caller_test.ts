import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { HttpLinkCaller } from "../../server/link_caller.ts";
import type { LinkError, LinkPeer } from "../../server/node/mod.ts";
import { SystemClock } from "../../storage/env/mod.ts";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { freePorts } from "../support/free_ports.ts";

const packed = { headers: { "content-type": "application/msgpack" } };
const [closedPort] = freePorts(1);

/** Starts a peer that answers as the test says, and a caller. */
function peer(answer: Deno.ServeHandler<Deno.NetAddr>, tls = {}) {
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {}, ...tls }, answer);
  const url = `${"cert" in tls ? "https" : "http"}://127.0.0.1:${server.addr.port}`;
  const clock = new SystemClock();
  const caller = new HttpLinkCaller(clock);
  return {
    url,
    call: (to: Partial<LinkPeer> = {}, timeMs = 60_000) =>
      caller.call({ url, token: "secret", ...to }, Uint8Array.of(7), {
        deadlineMs: clock.monotonicMs() + timeMs,
        signal: new AbortController().signal,
      }),
    async [Symbol.asyncDispose]() {
      caller.close();
      await server.shutdown();
    },
  };
}

Deno.test("HttpLinkCaller goes past a dead node, sends the token, and keeps its connection", async () => {
  const seen: string[] = [];
  await using west = peer(async (request, { remoteAddr }) => {
    seen.push(`${request.url} ${request.headers.get("authorization")} ${remoteAddr.port}`);
    return new Response(await request.bytes(), packed);
  });
  const url = `http://127.0.0.1:${closedPort},${west.url}`;
  for (let count = 0; count < 5; count++) deepEqual(await west.call({ url }), Uint8Array.of(7));
  match(seen[0], /\/v1\/link Bearer secret /);
  ok(new Set(seen).size < seen.length);
  await rejects(west.call({ url: `http://127.0.0.1:${closedPort}` }), { code: "unreachable" });
});

Deno.test("HttpLinkCaller goes on at the next node after one that is silent", async () => {
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  await using west = peer(() => new Response("a", packed));
  const url = `http://127.0.0.1:${silent.addr.port},${west.url}`;
  await rejects(west.call({ url }, 20), { code: "unreachable", reason: "timeout" });
  equal((await west.call({ url })).length, 1);
});

Deno.test("HttpLinkCaller tells a denial from an absence, follows no redirect, and repeats no token", async () => {
  const cases: [number, object, string][] = [
    [401, { detail: "not secret\u001b" }, "denied token"],
    [404, { code: "not_found" }, "denied no_links"],
    [200, {}, "denied no_links"],
    [307, {}, "denied redirect"],
    [400, { code: "invalid_request" }, "invalid message"],
    [409, { code: "refused", reason: "name_taken" }, "refused name_taken"],
    [503, { code: "no_leader" }, "unreachable no_leader"],
    [502, {}, "unreachable unreachable"],
  ];
  for (const [status, body, wanted] of cases) {
    await using west = peer(({ url }) =>
      url.endsWith("/other")
        ? new Response("a", packed)
        : Response.json(body, { status, headers: { location: "/other" } })
    );
    await rejects(west.call(), ({ code, reason, message }: LinkError) => {
      equal(`${code} ${reason}`, wanted);
      return !/secret|\p{Cc}/u.test(message);
    });
  }
});

Deno.test("HttpLinkCaller reads no answer without end", async () => {
  const piece = new Uint8Array(1 << 20);
  await using west = peer(() =>
    new Response(new ReadableStream({ pull: (stream) => stream.enqueue(piece) }), packed)
  );
  await rejects(west.call(), { code: "invalid" });
});

Deno.test({
  name: "HttpLinkCaller believes only the authority of its link",
  ignore: !hasOpenssl,
  async fn() {
    const { cert, key, ca } = await certificates("west", "IP:127.0.0.1");
    await using west = peer(() => new Response("a", packed), { cert, key });
    equal((await west.call({ ca })).length, 1);
    await rejects(west.call(), { code: "denied", reason: "certificate", message: /--ca/ });
  },
});

Deno.test({
  name: "HttpLinkCaller says what to do if the process may not reach the peer",
  permissions: { net: ["127.0.0.1"] },
  async fn() {
    await using west = peer(() => new Response());
    await rejects(west.call({ url: "https://127.0.0.2:4512" }), {
      code: "denied",
      reason: "not_permitted",
      message: /add 127\.0\.0\.2:4512 to --allow-net/,
    });
  },
});

Deno.test("HttpLinkCaller logs once that a CA expires", { ignore: !hasOpenssl }, async () => {
  const { ca } = await certificates("west");
  const events: string[] = [];
  const logger = { log: (_level: string, event: string) => void events.push(event) };
  const caller = new HttpLinkCaller(new SystemClock(), { logger, warningMs: 14 * 86_400_000 });
  const options = { deadlineMs: Infinity, signal: new AbortController().signal };
  const to = { url: `https://127.0.0.1:${closedPort}`, ca };
  for (const byte of [1, 2]) await rejects(caller.call(to, Uint8Array.of(byte), options));
  caller.close();
  deepEqual(events, ["certificate_expiring"]);
});
