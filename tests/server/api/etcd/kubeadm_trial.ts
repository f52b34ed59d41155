/**
 * Runs kubeadm's preflight against a node. It binds Kubernetes' ports, so it needs a network namespace of its own.
 *
 * @module
 */
import { doesNotMatch, match } from "node:assert/strict";
import { findProgram } from "../../../support/programs.ts";
import { withNode } from "../../cli/harness.ts";

await withNode(async (_run, { etcdUrl }, folder) => {
  const kubeadm = async (...args: string[]) => {
    const env = { KUBEADM_INIT_DRYRUN_DIR: folder, PATH: folder };
    const { stdout, stderr } = await new Deno.Command(findProgram("kubeadm") ?? "", {
      args,
      env,
      clearEnv: true,
    }).output();
    return [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("");
  };
  // Without a version, it would look up the latest release.
  const kubernetesVersion = (await kubeadm("version", "-o", "short")).trim();
  const preflight = async (endpoint: string) => {
    const apiVersion = "kubeadm.k8s.io/v1beta4";
    const documents = [{
      apiVersion,
      kind: "InitConfiguration",
      localAPIEndpoint: { advertiseAddress: "192.0.2.1" },
      nodeRegistration: { name: "localhost", criSocket: `unix://${folder}/none` },
    }, {
      apiVersion,
      kind: "ClusterConfiguration",
      kubernetesVersion,
      etcd: { external: { endpoints: [endpoint] } },
    }];
    const file = `${folder}/kubeadm.yaml`;
    await Deno.writeTextFile(file, documents.map((one) => JSON.stringify(one)).join("\n---\n"));
    // This machine is no Kubernetes node, so other checks fail. Each failure becomes a warning.
    const options = ["--dry-run", "--ignore-preflight-errors=all", "--v=1", `--config=${file}`];
    return await kubeadm("init", "phase", "preflight", ...options);
  };
  const output = await preflight(etcdUrl);
  match(output, /validating the external etcd version/);
  doesNotMatch(output, /ExternalEtcdVersion/);
  await using outdated = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => Response.json({ etcdserver: "3.2.0" }),
  );
  match(await preflight(`http://127.0.0.1:${outdated.addr.port}`), /ExternalEtcdVersion/);
}, { etcdListen: "127.0.0.1:0" });
