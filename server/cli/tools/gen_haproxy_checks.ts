/**
 * The health checks of the HAProxy backends that carry traffic.
 *
 * They compute their result from the backends that probe the nodes. Check rules have no conditions, so the logic is
 * arithmetic on 0 and 1. A check must also receive a response, even if every node is silent. Only two kinds of listener
 * respond at `maxconn`: a `peers` section, and a stats socket, which would accept commands from every local user.
 *
 * @module
 */
import { hash } from "node:crypto";

/** The proxy whose backends are checked. */
export interface CheckedProxy {
  readonly listen: string;
  /** The servers of each backend, in order. */
  readonly names: readonly string[];
  /** True if only the nodes of the primary count as ready. */
  readonly follows: boolean;
}

/** Returns the lines of a backend that define its check. */
export function combinedCheck(
  backend: "replicas" | "nodes",
  { listen, names, follows }: CheckedProxy,
): string {
  const needed = backend === "nodes" ? ["ready"] : follows ? ["fresh", "ready"] : ["fresh"];
  const probes = ["live", ...needed];
  const isOwn = (index: number): string => `srv_id,sub(${index + 1}),not`;
  const lastUse = (index: number): string => `proc.${backend}_used${index + 1}`;
  const reads = names.flatMap((name, index) => {
    const select = (variable: string, value: string): string =>
      set(variable, `${value},and(check.own)${index > 0 ? `,or(${variable})` : ""}`);
    return [
      set("check.own", isOwn(index)),
      ...probes.map((probe) => select(`check.${probe}`, `srv_is_up(${probe}/${name})`)),
      select("check.used", `var(${lastUse(index)},1)`),
    ];
  });
  const writes = names.flatMap((_, index) => [
    set("check.flip", `${isOwn(index)},and(check.changed)`),
    set(lastUse(index), `var(${lastUse(index)},1),xor(check.flip)`),
  ]);
  const use = backend === "nodes"
    ? "nbsrv(live),not,or(check.live),and(check.none_ready),or(check.ready)"
    : `var(check.fresh)${follows ? ",and(check.ready)" : ""}`;
  const { host, port } = checkTarget(listen);
  return [
    "option tcp-check",
    "tcp-check connect",
    "tcp-check send check\\n",
    "tcp-check expect string 501",
    "# Select this server's probes and its last result, by its position in the backend.",
    ...reads,
    "# Decide. A failing server gets requests until it is down, so it first passes once as unused.",
    set("check.none_ready", "nbsrv(ready),not"),
    set("check.use", use),
    set("check.keep", "var(check.use),or(check.used),or(check.live),or(check.none_ready)"),
    "# Store the result, and report it.",
    set("check.changed", "var(check.use),xor(check.used)"),
    ...writes,
    'tcp-check expect on-error "silent" string-lf %[var(check.keep),iif(501,no)]',
    'tcp-check expect on-error "unused" error-status L7OKC string-lf %[var(check.use),iif(501,no)]',
    `default-server check addr ${host} port ${port} inter 200ms fall 60 rise 1 on-marked-down shutdown-sessions`,
  ].map((line) => `  ${line}`).join("\n");
}

/** Returns the section to which the checks connect. */
export function checkTargetSection(listen: string): string {
  const { host, port } = checkTarget(listen);
  return `\
# The checks of the two backends above compute their result from the probes below:
#   use      Send requests to the node.
#   keep     Send no new requests, and let the running ones finish.
#   neither  The node is silent while another is ready. After 12 seconds (inter times fall), close
#            its connections. Keep that time above the nodes' --stop-timeout.
# A check needs a response. This listener always sends 501, and is exempt from maxconn.
peers check_target
  bind ${host}:${port} backlog 1024
  server "$HAPROXY_LOCALPEER"
  # Without a table, the section is disabled.
  table unused type integer size 1`;
}

function set(variable: string, expression: string): string {
  return `tcp-check set-var(${variable}) ${expression}`;
}

/** Returns a loopback address of this proxy alone. Unlike an abstract socket, both processes of a reload can bind it. */
function checkTarget(listen: string): { readonly host: string; readonly port: string } {
  const [high, low] = hash("sha256", listen, "buffer");
  return { host: `127.45.${high}.${low}`, port: listen.slice(listen.lastIndexOf(":") + 1) };
}
