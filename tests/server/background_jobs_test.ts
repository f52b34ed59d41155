/**
 * The background jobs that only a real process has. All others fail in `node/job_sources_test.ts`.
 *
 * @module
 */
import { deepEqual, equal, match, ok } from "node:assert/strict";
import { untilHolds } from "../cluster/cluster_life.ts";
import { certificates, hasOpenssl } from "../support/certificates.ts";
import { RunningProcess } from "../support/running_process.ts";
import { isSweep } from "../support/share.ts";
import { withFolder } from "../support/temporary_folder.ts";

Deno.test({
  name:
    "The audit log, token and certificate reloads and HTTP workers are problems while they fail",
  ignore: !isSweep || !hasOpenssl || Deno.build.os !== "linux",
  fn: () =>
    withFolder(async (folder) => {
      const { ca, cert, key } = await certificates("api", "IP:127.0.0.1");
      const token = "t".repeat(32);
      const write = (files: Readonly<Record<string, string>>) => {
        for (const [name, text] of Object.entries(files)) {
          Deno.writeTextFileSync(`${folder}/${name}`, text, { mode: 0o600 });
        }
      };
      const sound = { cert, key, tokens: token, secret: "s".repeat(32), block: "" };
      write(sound);
      const node = new RunningProcess([
        ...["run", "-A", "--no-check", "--preload", "./tests/server/blocked_front.ts"],
        ...[
          "server/main.ts",
          "serve",
          "--data-dir",
          `${folder}/data`,
          "--http-workers-always",
          "--http-workers",
          "1",
        ],
        ...["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--audit", "all"],
        ...["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`, "--cert-warning", "1h"],
        ...["--access-token-file", `${folder}/tokens`, "--cluster-secret-file", `${folder}/secret`],
      ]);
      try {
        const line = await node.ready;
        ok(line !== undefined, node.lines.join("\n"));
        const read = async (path: string) => {
          using client = Deno.createHttpClient({ caCerts: [ca] });
          const init = { client, headers: { authorization: `Bearer ${token}` } };
          // A worker may end during a request.
          return await fetch(line.slice("ready ".length) + path, init)
            .then((response) => response.text()).catch(() => "");
        };
        const untilFailing = (jobs: readonly string[]) =>
          untilHolds(async () => {
            await read("/v1/status");
            const metrics = await read("/metrics");
            match(metrics, /^ankylo_job_failing/m);
            deepEqual(metrics.match(/(?<=^ankylo_job_failing\{kind=")\w+(?="\} 1$)/gm) ?? [], jobs);
          }, { waitMsMax: 120_000, pollMs: 1_000 });
        // A file takes the place of the audit log's directory.
        const audit = `${folder}/data/audit`;
        if (Deno.readDirSync(`${folder}/data`).some(({ name }) => name === "audit")) {
          Deno.removeSync(audit, { recursive: true });
        }
        write({ "data/audit": "", cert: "garbage", tokens: "", secret: "", block: "yes" });
        node.signal("SIGHUP");
        await untilFailing([
          "audit_log",
          "token_reload",
          "secret_reload",
          "certificate_reload",
          "http_workers",
        ]);
        const { problems } = JSON.parse(await read("/v1/overview"));
        const codes = problems.map(({ code, job }: Record<string, string>) => job ?? code);
        equal(codes.filter((code: string) => code.startsWith("certificate_re")).length, 1);
        for (const job of ["audit_log", "token_reload", "secret_reload", "http_workers"]) {
          ok(codes.includes(job), job);
        }

        Deno.removeSync(audit);
        write(sound);
        node.signal("SIGHUP");
        await untilFailing([]);
      } finally {
        node.signal("SIGKILL");
        await node.ended;
      }
    }),
});
