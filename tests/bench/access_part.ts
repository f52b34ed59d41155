/**
 * The cost of letting a request in: token, right and share, with one token and with 1,000.
 *
 * A route that checks a key and does nothing else is served in this process. The same route without any check is
 * taken off. Each request has a header of its own, as from a socket, so its text is hashed anew. Requests are
 * stand-ins: the time that the runtime takes to hand headers over is not counted.
 *
 * @module
 */
import type { Route } from "../../server/middleware/route.ts";
import { traits } from "../../server/middleware/route_traits.ts";
import { grant } from "../server/access/made_tokens.ts";
import { harness } from "../support/server/harness.ts";
import { runAuditPart } from "./audit_part.ts";
import { measureBesideBodies } from "./beside_bodies.ts";
import type { RunSettings, Samples } from "./samples.ts";

const requestCount = 2_000;
const roundCount = 100;
const decoder = new TextDecoder();
const answer = new Response();
const route = {
  method: "GET",
  path: "",
  operation: "get",
  traits: traits.dataRead,
  summary: "",
  forms: [],
} as const;
const unchecked: Route = { ...route, access: "open", handle: () => answer };
const checked: Route = {
  ...route,
  access: "token",
  handle({ caller }) {
    caller.rights.checkKey("read", "shop/orders/1");
    return answer;
  },
};

/** Measures the checks of a request. */
export async function runAccessPart(settings: RunSettings, samples: Samples): Promise<void> {
  for (const tokenCount of [1, 1_000]) {
    const { server, cluster, closing } = harness({ tokens: [{ name: "root", token: "root" }] });
    const headers: Uint8Array[] = [];
    for (let count = 0; count < tokenCount; count++) {
      // As long as a real token.
      const given = { name: `${count}`.padStart(74, "0"), makers: [`maker${count}`] };
      const { authorization } = await grant(cluster, given, { "news/": "read", "shop/": "write" });
      headers.push(new TextEncoder().encode(authorization));
    }
    const microsOf = (served: Route) => {
      const requests = Array.from({ length: requestCount }, (_, place) => {
        return requestWith(decoder.decode(headers[place % tokenCount]));
      });
      const startMs = performance.now();
      for (const request of requests) {
        if (server.serve(served, request) !== answer) throw new Error("A request was refused");
      }
      return (performance.now() - startMs) * 1_000 / requestCount;
    };
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      const rounds = Array.from({ length: roundCount }, () => [checked, unchecked].map(microsOf));
      const [withChecks, without] = [0, 1].map((side) =>
        Math.min(...rounds.map((one) => one[side]))
      );
      const metric = `checks of a request, ${tokenCount.toLocaleString("en")} made`;
      const value = withChecks - without;
      samples.add({ metric, system: "ankylo", value, unit: "µs" });
      settings.onStep(`${metric}: ${value.toFixed(2)} µs`);
    }
    closing.abort();
  }
  await measureBesideBodies(settings, samples);
  await runAuditPart(settings, samples);
}

function requestWith(authorization: string): Request {
  const get = (name: string) => name === "authorization" ? authorization : null;
  const headers = { get, has: () => false };
  return { method: "GET", url: "http://127.0.0.1/v1/kv/a", headers } as unknown as Request;
}
