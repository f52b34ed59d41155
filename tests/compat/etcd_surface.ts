/**
 * Lists the public surface of the etcd port.
 *
 * @module
 */
import { ScalarType } from "npm:@bufbuild/protobuf@2.17.0";
import { registry } from "../../server/api/etcd/messages.ts";
import { readTree } from "../lint/tree.ts";
import { withNode } from "../server/cli/harness.ts";

/** Returns its routes, the fields of its messages, and the error texts that clients compare. */
export async function etcdEntries(): Promise<string[]> {
  const source = [...readTree(new URL("../../server/api/etcd/", import.meta.url)).values()].join(
    "\n",
  );
  const errors = source.matchAll(/Grpc\.(\w+),\s*"((?:etcdserver|mutex|election): [^"]+)"/g);
  return [
    ...await routeEntries(source),
    ...messageEntries(),
    ...errors.map(([, code, text]) => `etcd-error ${code} ${text}`),
  ];
}

/** The port cannot list its routes, so a node is asked for every path that the source names. */
async function routeEntries(source: string): Promise<string[]> {
  const all = (pattern: RegExp): string[] => [...source.matchAll(pattern)].map(([, text]) => text);
  const requests = new Set([
    ...all(/"(\/\w+)"/g).map((path) => `GET ${path}`),
    ...all(/"([A-Z]\w+\/\w+)"/g).map((name) => `POST /etcdserverpb.${name}`),
    ...all(/\bname: "([\w.]+\.[A-Z]\w+\/\w+)"/g).map((name) => `POST /${name}`),
    ...all(/\bpaths: \[([^\]]*)\]/g).flatMap((list) => list.match(/[\w/-]+/g) ?? [])
      .flatMap((path) => all(/"(\/v3\w*\/)"/g).map((prefix) => `POST ${prefix}${path}`)),
  ]);
  const entries: string[] = [];
  await withNode(async (_, { etcdUrl }) => {
    for (const request of requests) {
      const [method, path] = request.split(" ");
      // An invalid message changes nothing, and ends a stream.
      const response = await fetch(etcdUrl + path, { method, body: method === "GET" ? null : "!" });
      await response.body?.cancel();
      const isMissing = [404, 501].includes(response.status) ||
        response.headers.get("grpc-status") === "12";
      if (!isMissing) entries.push(`etcd-route ${request}`);
    }
  }, { etcdListen: "127.0.0.1:0", shards: 1 });
  return entries;
}

function* messageEntries(): Generator<string> {
  for (const type of registry) {
    if (type.kind === "enum") {
      for (const { name, number } of type.values) yield `etcd-enum ${type.name}.${name} ${number}`;
    } else if (type.kind === "message") {
      for (const { name, number, scalar, fieldKind } of type.fields) {
        const kind = scalar === undefined ? fieldKind : `${fieldKind} ${ScalarType[scalar]}`;
        yield `etcd-field ${type.name}.${name} ${number} ${kind}`;
      }
    }
  }
}
