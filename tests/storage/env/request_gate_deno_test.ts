import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { RequestGate } from "../../../storage/env/request_gate_deno.ts";
import { HeldLookups, settled } from "./held_lookups.ts";

function fixture() {
  const dns = new HeldLookups();
  const gate = new RequestGate(dns.lookup);
  const sent: string[] = [];
  /** Starts a request that gets no response until it is told to. */
  const request = (host: string) => {
    const control = new AbortController();
    const response = Promise.withResolvers<void>();
    const done = gate.run(`http://${host}/`, control.signal, () => {
      sent.push(host);
      control.signal.onabort = () => response.reject(control.signal.reason);
      return response.promise;
    });
    done.catch(() => {});
    return { done, respond: response.resolve, abort: () => control.abort() };
  };
  const abandon = async (host: string): Promise<void> => {
    const { done, abort } = request(host);
    await settled();
    abort();
    await rejects(done, { name: "AbortError" });
  };
  /** Runs 20 short requests, and returns how many of them started while another was active. */
  const countOverlaps = async (host: string): Promise<number> => {
    let activeCount = 0;
    let overlapCount = 0;
    const send = async (): Promise<void> => {
      if (activeCount++ > 0) overlapCount++;
      await settled();
      activeCount--;
    };
    const { signal } = new AbortController();
    await Promise.all(Array.from({ length: 20 }, () => gate.run(`http://${host}/`, signal, send)));
    return overlapCount;
  };
  return { dns, gate, sent, request, abandon, countOverlaps };
}

Deno.test("RequestGate sends no retry while the lookup of an aborted request may be running", async () => {
  const { dns, sent, abandon } = fixture();
  for (let count = 0; count < 10; count++) await abandon("s3.test");
  deepEqual([sent, dns.names], [["s3.test"], ["s3.test"]]);
  await dns.end(new Error("EAI_AGAIN"));
  await abandon("s3.test");
  equal(sent.length, 2);
});

Deno.test("RequestGate bounds the lookups of many dead names, and admits a working one", async () => {
  const { dns, sent, request, abandon } = fixture();
  const first = request("good.test");
  first.respond();
  await first.done;
  for (let round = 0; round < 3; round++) {
    sent.length = 0;
    await Promise.all(Array.from({ length: 40 }, (_, at) => abandon(`dead${at}.test`)));
    ok(sent.length > 0 && sent.length + dns.names.length <= 12);
    const { done, respond } = request("good.test");
    respond();
    await done;
    await dns.end(new Error("EAI_AGAIN"));
  }
});

Deno.test("RequestGate sends one request at a time once overlaps may have left lookups running", async () => {
  const { dns, countOverlaps } = fixture();
  const counts: number[] = [];
  for (const name of "aabc") counts.push(await countOverlaps(`${name}.test`));
  deepEqual(counts, [6, 0, 2, 0]);
  for (let round = 0; round < 2; round++) await dns.end(["127.0.0.1"]);
  equal(await countOverlaps("a.test"), 6);
});

Deno.test("RequestGate does not queue requests behind a long poll while DNS hangs", async () => {
  const { dns, sent, request } = fixture();
  request("link.test").respond();
  request("link.test");
  for (let count = 0; count < 20; count++) {
    await settled();
    request("link.test").respond();
  }
  await settled();
  equal(sent.length, 22);
  ok(dns.names.length <= 1);
});

Deno.test("RequestGate does not limit slow requests while DNS works", async () => {
  const { dns, sent, request } = fixture();
  for (let count = 0; count < 20; count++) request("s3.test");
  await settled();
  for (let round = 0; round < 20; round++) await dns.end(["127.0.0.1"]);
  deepEqual([sent.length, dns.names], [20, []]);
});

Deno.test("RequestGate needs no lookup for requests that succeed, or for IP addresses", async () => {
  const { dns, sent, request, abandon } = fixture();
  for (let count = 0; count < 5; count++) {
    const { done, respond } = request("s3.test");
    respond();
    await done;
    await abandon("127.0.0.1:9000");
    await abandon("[::1]:9000");
  }
  deepEqual([sent.length, dns.names], [15, []]);
});

Deno.test("RequestGate extends timeouts after a slow lookup, but not after a failed one", async () => {
  const { dns, gate, abandon } = fixture();
  await abandon("s3.test");
  for (const endMs = performance.now() + 2; performance.now() < endMs;) await settled();
  await dns.end(["127.0.0.1"]);
  ok(gate.allowanceMs("http://s3.test/bucket") >= 4);
  await abandon("s3.test");
  await dns.end(new Error("EAI_AGAIN"));
  equal(gate.allowanceMs("http://s3.test/bucket"), 0);
});
