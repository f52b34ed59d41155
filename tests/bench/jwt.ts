/**
 * Compares the rate of a cached JWT with that of the token which it stands for, on one node with TLS.
 *
 * Usage: `deno run -A --lock=deno.lock tests/bench/jwt.ts [ROUNDS] [SECONDS]`. It needs wrk and OpenSSL, and exits with
 * 1 if a median ratio is below 0.95. The JWT has the claims and the size of a Kubernetes pod's.
 *
 * @module
 */
import { certificates } from "../support/certificates.ts";
import { runCommand } from "../support/command_process.ts";
import { MockIssuer } from "../support/mock_issuer.ts";
import { ServerProcess } from "../support/server_process.ts";
import { generators } from "./native_load.ts";

const ratioMin = 0.95;
const [roundCount = 9, seconds = 2] = Deno.args.map(Number);

await using stack = new AsyncDisposableStack();
const directory = Deno.makeTempDirSync({ prefix: "ankylo_jwt_" });
stack.defer(() => Deno.removeSync(directory, { recursive: true }));
const issuer = stack.use(new MockIssuer({ algorithm: "RS256" }));
const { cert, key, ca } = await certificates("node", "IP:127.0.0.1");
const root = crypto.randomUUID();
const server = await ServerProcess.start({
  dataDirectory: `${directory}/data`,
  denoFlags: ["-A"],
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

for (const operation of ["puts", "gets"] as const) {
  const load = {
    port: Number(new URL(server.url).port),
    operation,
    clientCount: 64,
    seconds,
    directory,
    ca,
  };
  const rounds: { token: number; jwt: number }[] = [];
  for (let round = 0; round <= roundCount; round++) {
    const rates = { token: 0, jwt: 0 };
    for (const kind of round % 2 ? ["jwt", "token"] as const : ["token", "jwt"] as const) {
      rates[kind] = await generators.ankylo.run({ ...load, secret: { token, jwt }[kind] });
    }
    // The first round warms up.
    if (round > 0) rounds.push(rates);
  }
  const ratios = rounds.map((rates) => rates.jwt / rates.token);
  const rateOf = (kind: "token" | "jwt"): number =>
    Math.round(median(rounds.map((one) => one[kind])));
  await Deno.stdout.write(new TextEncoder().encode(
    `${operation}: token ${rateOf("token")}/s, JWT of ${jwt.length} bytes ${
      rateOf("jwt")
    }/s, median ratio ` +
      `${median(ratios).toFixed(3)} (${Math.min(...ratios).toFixed(2)} to ${
        Math.max(...ratios).toFixed(2)
      })\n`,
  ));
  if (median(ratios) < ratioMin) Deno.exitCode = 1;
}

function file(name: string, text: string): string {
  Deno.writeTextFileSync(`${directory}/${name}`, text, { mode: 0o600 });
  return `${directory}/${name}`;
}

function median(numbers: readonly number[]): number {
  return numbers.toSorted((left, right) => left - right)[numbers.length >> 1];
}
