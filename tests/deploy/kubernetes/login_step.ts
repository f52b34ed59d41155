/**
 * A pod logs in with its service account's token, as `docs/reference/jwt.md` describes.
 *
 * @module
 */
import { match } from "node:assert/strict";
import { helmUpgrade, untilPrinted } from "./commands.ts";
import type { Installation } from "./installation.ts";

/** Trusts the cluster's issuer in a rollout. Needs the Secret `NAME-tls`, which `installChart` creates. */
export async function logInWithServiceAccount(site: Installation): Promise<void> {
  const { issuer } = JSON.parse(
    await site.run("kubectl get --raw /.well-known/openid-configuration"),
  );
  const rules = [{ subject: `system:serviceaccount:${site.namespace}:web`, token: "web" }];
  await site.run(
    `kubectl exec $NAME-0 -- ankylo token create web --write web/ >/dev/null
    ${helmUpgrade} --set-json "jwt.issuers=$ISSUERS"`,
    { ISSUERS: JSON.stringify([{ issuer, audience: "ankylo", rules }]) },
  );
  await site.untilRolledOut();
  const image = await site.run("kubectl get pod $NAME-0 -o 'jsonpath={.spec.containers[0].image}'");
  for (const [account, output] of [["web", expectedOfWeb], ["other", /matches no rule/]] as const) {
    await site.run(
      `kubectl create serviceaccount ${account}; printf %s "$POD" | kubectl create -f -`,
      {
        POD: JSON.stringify(clientPod(site, { account, image })),
      },
    );
    await untilPrinted(
      site,
      `kubectl get pod ${account} -o 'jsonpath={.status.phase}'`,
      /Succeeded|Failed/,
    );
    match(await site.run(`kubectl logs ${account}`), output);
    await site.run(`kubectl delete pod ${account} --timeout 10m`);
  }
  await site.untilHealthy(3);
}

const script = `exec 2>&1
ankylo put web/a logged-in >/dev/null && ankylo get web/a
ankylo put other 1
ANKYLO_CLIENT_TOKEN_FILE=/etc/ankylo/api-token ankylo get web/a
true`;
const expectedOfWeb = /^logged-in.*forbidden.*another audience/s;

/** Returns a pod that has no secret: only the CA, and tokens for the database and for the API server. */
function clientPod(
  { name, namespace }: Installation,
  { account, image }: { readonly account: string; readonly image: string },
): object {
  const sources = [
    { serviceAccountToken: { path: "token", audience: "ankylo", expirationSeconds: 600 } },
    { serviceAccountToken: { path: "api-token" } },
    { secret: { name: `${name}-tls`, items: [{ key: "ca.crt", path: "ca.crt" }] } },
  ];
  const env = Object.entries({
    ANKYLO_URL: `https://${name}.${namespace}.svc:4512`,
    ANKYLO_TLS_CA: "/etc/ankylo/ca.crt",
    ANKYLO_CLIENT_TOKEN_FILE: "/etc/ankylo/token",
  }).map(([name, value]) => ({ name, value }));
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: account },
    spec: {
      serviceAccountName: account,
      restartPolicy: "Never",
      securityContext: {
        runAsNonRoot: true,
        runAsUser: 1993,
        seccompProfile: { type: "RuntimeDefault" },
      },
      volumes: [{ name: "login", projected: { sources } }],
      containers: [{
        name: "client",
        image,
        command: ["sh", "-c", script],
        env,
        volumeMounts: [{ name: "login", mountPath: "/etc/ankylo" }],
        securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } },
      }],
    },
  };
}
