/**
 * Compares the rate of a cached JWT with that of the token which it stands for, on one node with TLS. It exits with 1
 * if a JWT's ratio is below 0.95.
 *
 * Usage: `deno run -A --lock=deno.lock tests/bench/jwt.ts [SECONDS]`, for each load and login. It needs Linux, wrk,
 * h2load and OpenSSL. One JWT has only the required claims, and the other those of a Kubernetes pod. Two controls
 * separate the cost of the login from that of a longer request: the token with as many bytes in another header, and a
 * `Deno.serve` that reads no header.
 *
 * @module
 */
import { type Client, connect } from "../../client/mod.ts";
import { print } from "../gate/processes.ts";
import { certificates } from "../support/certificates.ts";
import { launcherFlags, runCommand } from "../support/command_process.ts";
import { MockIssuer } from "../support/mock_issuer.ts";
import { ServerProcess } from "../support/server_process.ts";
import { loadAlternately } from "./alternating_load.ts";
import { loadHttp2, nativeEntry, type NativeLoad } from "./native_load.ts";
import { figure, median, medianRatio } from "./statistics.ts";

const [seconds = 6] = Deno.args.map(Number);
const ratioMin = 0.95;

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
    ...["--memory-limit", "1GiB"],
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

const shortJwt = issuer.sign({ sub: "system:web" });
const bare = stack.use(Deno.serve(
  { hostname: "127.0.0.1", port: 0, cert, key, onListen: () => {} },
  () => new Response(nativeEntry.value),
));

const secrets = [token, shortJwt, jwt];
const names = ["token", `JWT of ${shortJwt.length} bytes`, `JWT of ${jwt.length} bytes`, "control"];
const headerSets = [
  ...secrets.map((secret) => ({ authorization: `Bearer ${secret}` })),
  // h2load repeats this header in every request, as it does `authorization`. HPACK would index most others.
  { authorization: `Bearer ${token}`, location: jwt.slice(token.length) },
];
const clients = new Map<string | undefined, Client>();
const common = { port: server.port, clientCount: 64, seconds, directory, ca };

for (const operation of ["puts", "gets"] as const) {
  const load = { ...common, operation };
  for (const clientCount of [1, 64]) {
    const rates = await alternate(
      secrets,
      0.05,
      (secret, seconds) => loadClient({ ...load, clientCount, seconds, secret }),
    );
    check(`TypeScript client, ${clientCount} at a time, ${operation}`, rates);
  }
  const whole = { ...load, seconds: seconds * headerSets.length };
  check(`HTTP/1.1, 64 connections, ${operation}`, await loadAlternately(whole, headerSets));
  const rates = await alternate(
    headerSets,
    1,
    (headers, seconds) => loadHttp2({ ...load, seconds }, headers),
  );
  check(`HTTP/2, 64 streams, ${operation}`, rates);
}
const bareLoad = {
  ...common,
  port: bare.addr.port,
  seconds: seconds * secrets.length,
  operation: "gets",
} as const;
report(
  "Deno.serve alone, HTTP/1.1, gets",
  await loadAlternately(bareLoad, headerSets.slice(0, secrets.length)),
);

/** Returns each login's rate in each round. The first second warms up. */
async function alternate<Login>(
  logins: readonly Login[],
  roundSeconds: number,
  run: (login: Login, seconds: number) => Promise<number>,
): Promise<number[][]> {
  const rates = logins.map((): number[] => []);
  const entries = [...logins.entries()];
  for (let round = -1 / roundSeconds; round < seconds / roundSeconds; round++) {
    for (const [index, login] of round % 2 === 0 ? entries : entries.toReversed()) {
      const rate = await run(login, roundSeconds);
      if (round >= 0) rates[index].push(rate);
    }
  }
  return rates;
}

function check(title: string, rates: readonly number[][]): void {
  const ratios = report(title, rates).slice(0, secrets.length - 1);
  if (!ratios.every((ratio) => ratio >= ratioMin)) Deno.exitCode = 1;
}

/** Prints and returns the ratios to the ordinary token. */
function report(title: string, [ordinary, ...others]: readonly number[][]): number[] {
  const ratios = others.map((rates) => medianRatio(rates, ordinary));
  const texts = ratios.map((ratio, index) => `${names[index + 1]} ${ratio.toFixed(2)}x`);
  print(`${title}: ${names[0]} ${figure(median(ordinary))}/s, ${texts.join(", ")}`);
  return ratios;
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
