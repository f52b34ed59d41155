/**
 * Compares the rate of a cached JWT with that of the token which it stands for, on one node with TLS.
 *
 * Usage: `deno run -A --lock=deno.lock tests/bench/jwt.ts [ROUNDS]`. It needs wrk, h2load and OpenSSL. The JWT has the
 * claims and the size of a Kubernetes pod's. A control sends the token with as many bytes in another header, which
 * separates the cost of the login from that of a longer request.
 *
 * @module
 */
import { type Client, connect } from "../../client/mod.ts";
import { certificates } from "../support/certificates.ts";
import { launcherFlags, runCommand } from "../support/command_process.ts";
import { MockIssuer } from "../support/mock_issuer.ts";
import { ServerProcess } from "../support/server_process.ts";
import { generators, loadHttp2, nativeEntry, type NativeLoad } from "./native_load.ts";
import { figure, median, medianRatio } from "./statistics.ts";

const [roundCount = 15] = Deno.args.map(Number);

await using stack = new AsyncDisposableStack();
const directory = Deno.makeTempDirSync({ prefix: "ankylo_jwt_" });
stack.defer(() => Deno.removeSync(directory, { recursive: true }));
const issuer = stack.use(new MockIssuer({ algorithm: "RS256" }));
const { cert, key, ca } = await certificates("node", "IP:127.0.0.1");
const root = crypto.randomUUID();
const server = await ServerProcess.start({
  dataDirectory: `${directory}/data`,
  denoFlags: [launcherFlags, "-A"],
  arguments: [
    ...["--access-token", root, "--tls-cert", file("cert", cert), "--tls-key", file("key", key)],
    ...[
      "--jwt-issuers-file",
      file("issuers", JSON.stringify([issuer.entry([{ subject: "system:*", token: "app" }])])),
    ],
  ],
});
stack.defer(async () => void await server.stop());
const admin = ["--url", server.url, "--token", root, "--tls-ca", file("ca", ca)];
const token =
  (await runCommand("token", "create", "app", "--write", "bench", "--partial", ...admin)).trim();
const named = (name: string): object => ({ name, uid: crypto.randomUUID() });
const iat = Math.floor(Date.now() / 1_000);
const jwt = issuer.sign({
  ...{ sub: "system:serviceaccount:shop:web", iat, nbf: iat },
  "kubernetes.io": {
    namespace: "shop",
    node: named("worker-1"),
    pod: named("web-7d4b9c6f5d-x2x9k"),
    serviceaccount: named("web"),
  },
});

const logins = {
  token: { secret: token },
  jwt: { secret: jwt },
  control: { secret: token, header: `x-padding: ${jwt.slice(token.length)}` },
};
const clients = new Map<string | undefined, Client>();
const common = { port: server.port, clientCount: 64, seconds: 1, directory, ca };
const loads = [
  [
    "TypeScript client, 1 caller",
    (load: NativeLoad) => loadClient({ ...load, clientCount: 1 }),
    10,
  ],
  ["TypeScript client, 64 callers", loadClient, 10],
  ["HTTP/2, 64 streams", loadHttp2, 1],
  ["HTTP/1.1, 64 connections", generators.ankylo.run, 1],
] as const;

for (const [name, run, partCount] of loads) {
  for (const operation of ["puts", "gets"] as const) {
    const rates = { token: [] as number[], jwt: [] as number[], control: [] as number[] };
    // The client sends no further header.
    const kinds = (["token", "jwt", "control"] as const).slice(0, partCount > 1 ? 2 : 3);
    // The first second warms up.
    for (let round = -partCount; round < roundCount * partCount; round++) {
      for (const kind of round % 2 === 0 ? kinds : kinds.toReversed()) {
        const rate = await run({ ...common, ...logins[kind], operation, seconds: 1 / partCount });
        if (round >= 0) rates[kind].push(rate);
      }
    }
    const ratios = kinds.slice(1)
      .map((kind) => `${kind} ${medianRatio(rates[kind], rates.token).toFixed(2)}x`);
    const line = `${name}, ${operation}: token ${figure(median(rates.token))}/s, ${
      ratios.join(", ")
    }`;
    await Deno.stdout.write(new TextEncoder().encode(`${line}\n`));
  }
}

async function loadClient(
  { operation, clientCount, seconds, secret }: NativeLoad,
): Promise<number> {
  const db = clients.getOrInsertComputed(
    secret,
    () => stack.use(connect(server.url, { token: secret, tlsCa: `${directory}/ca` })),
  );
  const startMs = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: clientCount }, async (_, caller) => {
    const key = nativeEntry.key + caller;
    for (; performance.now() < startMs + seconds * 1_000; count++) {
      await (operation === "puts" ? db.set(key, nativeEntry.value) : db.get(key));
    }
  }));
  return count / (performance.now() - startMs) * 1_000;
}

function file(name: string, text: string): string {
  Deno.writeTextFileSync(`${directory}/${name}`, text, { mode: 0o600 });
  return `${directory}/${name}`;
}
