/**
 * Certificate problems and renewals in real processes, with HTTP workers and data threads.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { presentedCertificate } from "../../consensus/peers/stream_deno.ts";
import { authority, issue, mount } from "../support/certificate_authority.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { freePorts } from "../support/free_ports.ts";
import { untilPasses } from "../support/installed_programs.ts";
import { RunningProcess } from "../support/running_process.ts";
import { isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";
import { launcherFlags } from "../support/command_process.ts";

Deno.test({
  name: "any node reports another's certificates, and all its threads use renewed ones",
  ignore: !isSweep || !hasOpenssl || Deno.build.os !== "linux",
  fn: () =>
    withFolder(async (folder) => {
      const issuer = await authority("ca");
      const good = await issue("good", { issuer });
      const renewed = await issue("renewed", { issuer });
      mount(`${folder}/a`, good);
      mount(`${folder}/b`, await issue("short", { issuer, to: 1 }));
      const [apiA, peerA, apiB] = freePorts(3).map((port) => `127.0.0.1:${port}`);
      const start = (name: string, flags: readonly string[]): RunningProcess => {
        const [cert, key, ca] = ["cert", "key", "ca"].map((file) => `${folder}/${name}/${file}`);
        return new RunningProcess([
          ...["run", launcherFlags, "-A", "--no-check", "server/main.ts", "serve", "--name", name],
          ...["--data-dir", `${folder}/data-${name}`, "--tls-cert", cert, "--tls-key", key],
          ...["--peer-tls-cert", cert, "--peer-tls-key", key, "--peer-tls-ca", ca, ...flags],
        ]);
      };
      await using a = start("a", ["--listen", apiA, "--peer-listen", peerA, "--http-workers", "0"]);
      ok(await a.ready, a.lines.join("\n"));
      await using b = start("b", [
        ...["--listen", apiB, "--peer-listen", "127.0.0.1:0", "--join", peerA],
        ...["--http-workers-always", "--http-workers", "2", "--data-threads", "2"],
      ]);
      ok(await b.ready, b.lines.join("\n"));
      const get = async (address: string, path: string) => {
        using client = Deno.createHttpClient({ caCerts: [issuer.cert] });
        return await (await fetch(`https://${address}${path}`, { client })).json();
      };
      const untilProblems = (wanted: readonly string[]): Promise<void> =>
        untilPasses(async () => {
          for (const address of [apiA, apiB]) {
            const { problems } = await get(address, "/v1/overview");
            const found = (problems as { code: string; nodes: string[] }[])
              .filter(({ code }) => code.startsWith("certificate_"));
            deepEqual([...new Set(found.map(({ code, nodes }) => `${code} ${nodes}`))], wanted);
          }
        });
      await untilProblems(["certificate_expiring b"]);
      mount(`${folder}/b`, { ...renewed, key: good.key });
      await untilProblems(["certificate_rejected b", "certificate_expiring b"]);
      mount(`${folder}/b`, renewed);
      await untilProblems([]);
      match(b.lines.join(), /certificate_expiring.*reload_failed.*reloaded/);

      const { members } = await get(apiA, "/v1/cluster");
      const second = members.find(({ name }: { name: string }) => name === "b");
      const peers = [second.peerAddress, second.threads[0].peerAddress];
      await untilPasses(async () => {
        for (const address of [...peers, ...Array<string>(12).fill(apiB)]) {
          const presented = await presentedCertificate(address, { tls: good, timeoutMs: 5_000 });
          equal(presented?.subject, "CN=renewed", address);
        }
      });
    }),
});
