/**
 * Programs that use the default transport: the authorities that they trust, their permissions, and their exit.
 *
 * @module
 */
import { equal, match, ok, throws } from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { promisify } from "node:util";
import { connect } from "../../../client/mod.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { findProgram } from "../../support/programs.ts";
import { withFolder } from "../../support/temporary_folder.ts";
import { transpileClient } from "../../support/transpiled_client.ts";

const deno = [Deno.execPath(), "run", "--no-prompt"];
const runtimes: Readonly<Record<string, readonly (string | undefined)[]>> = {
  Deno: [...deno, "-A"],
  "Node.js": [findProgram("node")],
  Bun: [findProgram("bun")],
};

/** Prints the result of one attempt, and leaves its client open. */
const program = `import { Connection } from "./client/mod.js";
  const [url, options] = process.argv.slice(2);
  const ending = new AbortController();
  if (process.argv[4]) process.stdin.resume().once("end", () => ending.abort(new Error("aborted")));
  const request = { path: "/", options: { signal: ending.signal }, isLast: () => true };
  console.log(await new Connection([url], JSON.parse(options)).send(request).catch((error) => error.message));`;

interface Run {
  readonly url: string;
  readonly options?: object;
  readonly env?: Record<string, string>;
  /** The program aborts its request when this resolves. */
  readonly abortion?: Promise<unknown>;
}

type Runner = (command: readonly (string | undefined)[], run: Run) => Promise<string>;

function withProgram(use: (run: Runner, folder: string) => Promise<void>): Promise<void> {
  return withFolder(async (cwd) => {
    await transpileClient(cwd, { files: [] });
    Deno.writeTextFileSync(`${cwd}/program.js`, program);
    await use(async ([path, ...flags], { url, options = {}, env, abortion }) => {
      ok(path);
      const args = [...flags as string[], "program.js", url, JSON.stringify(options)];
      if (abortion) args.push("abort");
      const settings = { cwd, env: { ...Deno.env.toObject(), ...env }, timeout: 20_000 };
      const running = promisify(execFile)(path, args, settings);
      abortion?.then(() => running.child.stdin?.end());
      return (await running).stdout.trim();
    }, cwd);
  });
}

/** Starts a server under a new CA, which it writes to a file. */
async function startServer(caPath: string): Promise<AsyncDisposable & { url: string }> {
  const { ca, cert, key } = await certificates("node", "IP:127.0.0.1");
  Deno.writeTextFileSync(caPath, ca);
  const options = { hostname: "127.0.0.1", port: 0, cert, key, onListen() {} };
  const server = Deno.serve(options, () => Response.json("served"));
  const url = `https://127.0.0.1:${server.addr.port}`;
  return { url, [Symbol.asyncDispose]: () => server.shutdown() };
}

for (const [name, command] of Object.entries(runtimes)) {
  Deno.test(`on ${name}, tlsCa and ANKYLO_TLS_CA add to the runtime's authorities`, {
    ignore: !hasOpenssl || !command[0],
  }, () =>
    withProgram(async (run, folder) => {
      await using server = await startServer(`${folder}/ca.pem`);
      await using _other = await startServer(`${folder}/other.pem`);
      const { url } = server;
      equal(await run(command, { url, env: { ANKYLO_TLS_CA: "ca.pem" } }), "served");
      const env = { ANKYLO_TLS_CA: "other.pem" };
      equal(await run(command, { url, env, options: { tlsCa: "ca.pem" } }), "served");
      match(await run(command, { url, env }), /certificate/);
      const trusted = { [name === "Deno" ? "DENO_CERT" : "NODE_EXTRA_CA_CERTS"]: "ca.pem" };
      // Deno does not list the authorities of `DENO_CERT`, so they cannot be combined with another.
      if (name !== "Deno") {
        equal(await run(command, { url, env: { ...trusted, ...env } }), "served");
      }
      const missing = { ANKYLO_TLS_CA: "missing.pem" };
      equal(await run(command, { url, env: { ...trusted, ...missing } }), "served");
      match(await run(command, { url, env: missing }), /ANKYLO_TLS_CA .*ENOENT/);
    }));

  Deno.test(`on ${name}, an aborted handshake ends the call and lets the process exit`, {
    ignore: !command[0],
  }, () =>
    withProgram(async (run) => {
      const sockets: Socket[] = [];
      const server = createServer((socket) => sockets.push(socket.on("error", () => {})));
      await once(server.listen(0, "127.0.0.1"), "listening");
      try {
        const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
        equal(await run(command, { url, abortion: once(server, "connection") }), "aborted");
      } finally {
        for (const socket of sockets) socket.destroy();
        await once(server.close(), "close");
      }
    }));
}

Deno.test(
  "a Deno program needs only --allow-net",
  { ignore: !hasOpenssl },
  () =>
    withProgram(async (run, folder) => {
      await using server = await startServer(`${folder}/ca.pem`);
      const { url } = server;
      const command = [...deno, `--allow-net=${new URL(url).host}`];
      const env = { ANKYLO_TLS_CA: "ca.pem" };
      equal(await run([...command, "--cert=ca.pem"], { url, env }), "served");
      const tlsCa = Deno.readTextFileSync(`${folder}/ca.pem`);
      equal(await run(command, { url, options: { tlsCa } }), "served");
      match(await run(command, { url, env }), /--allow-env=ANKYLO_TLS_CA/);
      command.push("--allow-env=ANKYLO_*");
      match(await run(command, { url, env }), /--allow-read/);
      equal(await run([...command, "--allow-read=ca.pem"], { url, env }), "served");
    }),
);

Deno.test("connect refuses a tlsCa that would have no effect", () => {
  const garbled = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
  const wrong = ["", "missing.pem", import.meta.filename, garbled].map((tlsCa) => ({ tlsCa }));
  for (const options of [...wrong, { tlsCa: "ca.pem", fetch }]) {
    throws(() => connect("https://127.0.0.1", options), { code: "invalid", message: /tlsCa/ });
  }
});
