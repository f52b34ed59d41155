/**
 * Runs the real kube-apiserver with its data in Ankylo, logged in by a client certificate.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { certificates } from "../../../support/certificates.ts";
import { runCommand } from "../../../support/command_process.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { startListening, untilPasses } from "../../../support/installed_programs.ts";
import { findProgram } from "../../../support/programs.ts";
import { ServerProcess } from "../../../support/server_process.ts";
import { isSweep } from "../../../support/share.ts";
import { withFolder } from "../../../support/temporary_folder.ts";

Deno.test("kube-apiserver lists, watches and detects conflicts, also after a kill of the node", {
  ignore: !isSweep || findProgram("kube-apiserver") === undefined,
}, () =>
  withFolder(async (folder) => {
    const file = (name: string, text: string) => {
      Deno.writeTextFileSync(`${folder}/${name}`, text, { mode: 0o600 });
      return `${folder}/${name}`;
    };
    const pems = await certificates("kube", "IP:127.0.0.1");
    const [cert, key, ca] = (["cert", "key", "ca"] as const).map((name) => file(name, pems[name]));
    const [etcdPort, port] = freePorts(2);
    const secret = crypto.randomUUID();
    const options = {
      dataDirectory: `${folder}/data`,
      denoFlags: ["-A"],
      arguments: [
        ...["--access-token", secret, "--tls-cert", cert, "--tls-key", key],
        ...["--etcd-listen", `127.0.0.1:${etcdPort}`, "--etcd-client-ca", ca],
      ],
    };
    let node = await ServerProcess.start(options);
    await using stack = new AsyncDisposableStack();
    stack.defer(() => node.kill());
    const admin = ["--url", node.url, "--token", secret, "--tls-ca", ca];
    await runCommand("token", "create", "kube", "--all", "write", ...admin);
    const apiServer = await startListening([
      ...["kube-apiserver", "--etcd-servers", `https://127.0.0.1:${etcdPort}`],
      ...["--etcd-cafile", ca, "--etcd-certfile", cert, "--etcd-keyfile", key],
      ...["--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1"],
      ...["--secure-port", String(port), "--endpoint-reconciler-type", "none"],
      ...["--tls-cert-file", cert, "--tls-private-key-file", key, "--cert-dir", folder],
      ...["--token-auth-file", file("tokens", `${secret},admin,1,system:masters\n`)],
      ...["--service-account-key-file", cert, "--service-account-signing-key-file", key],
      ...["--service-account-issuer", "https://127.0.0.1"],
      ...["--service-cluster-ip-range", "10.96.0.0/24"],
    ], port);
    stack.use(apiServer);
    const client = stack.use(Deno.createHttpClient({ caCerts: [pems.ca] }));
    const send = (method: string, path: string, body?: object) =>
      fetch(`https://127.0.0.1:${port}/api/v1/namespaces/default/configmaps${path}`, {
        client,
        method,
        headers: { authorization: `Bearer ${secret}`, "content-type": "application/json" },
        body: JSON.stringify(body),
      });
    const call = async (...args: Parameters<typeof send>) => await (await send(...args)).json();
    const create = (name: string) =>
      untilPasses(async () => {
        await call("POST", "", { metadata: { name } });
        equal((await call("GET", `/${name}`)).kind, "ConfigMap");
      });

    await create("a");
    const first = await call("GET", "/a");
    deepEqual((await call("PUT", "/a", { ...first, data: { n: "1" } })).data, { n: "1" });
    equal((await call("PUT", "/a", { ...first, data: { n: "2" } })).reason, "Conflict");
    await node.kill();
    node = await ServerProcess.start(options);
    await create("b");
    const page = await call("GET", "?limit=1");
    const next = await call("GET", `?limit=1&continue=${page.metadata.continue}`);
    deepEqual([page.items[0].data, next.items[0].metadata.name], [{ n: "1" }, "b"]);

    const watch = await send("GET", `?watch=1&resourceVersion=${page.metadata.resourceVersion}`);
    await call("DELETE", "/a");
    let text = "";
    for await (const chunk of watch.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      if ((text += chunk).includes("\n")) break;
    }
    const { type, object } = JSON.parse(text.split("\n")[0]);
    deepEqual([type, object.metadata.name], ["DELETED", "a"]);
  }));
