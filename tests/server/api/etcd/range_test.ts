import { deepEqual, equal } from "node:assert/strict";
import { framed } from "../../../../server/api/etcd/call.ts";
import { decodeMessage, encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";

for (const shards of ["1", "2"]) {
  Deno.test(`etcd: a Range of one key equals that in a transaction, with ${shards} shards`, async () => {
    await using nodes = new Nodes();
    const { etcdUrl, root } = await nodes.start({ etcdListen: "127.0.0.1:0", shards });
    using client = Deno.createHttpClient({ http1: false, http2: true });
    const call = async (method: "Range" | "Put" | "Txn", request: object, token = rootToken) => {
      const response = await fetch(`${etcdUrl}/etcdserverpb.KV/${method}`, {
        method: "POST",
        body: framed([encodeMessage(`${method}Request`, request)]),
        headers: { "content-type": "application/grpc", token },
        client,
      });
      const bytes = (await response.bytes()).slice(5);
      return response.headers.get("grpc-status") ??
        decodeMessage<Json>(`${method}Response`, bytes, false);
    };
    const key = Uint8Array.of(107, 255);
    let written: Json;
    for (const sizeBytes of [undefined, 0, 1, 300, 20_000]) {
      if (sizeBytes !== undefined) {
        written = await call("Put", { key, value: new Uint8Array(sizeBytes).fill(7) });
      }
      const alone = await call("Range", { key });
      const { responseRange } =
        (await call("Txn", { success: [{ requestRange: { key } }] })).responses[0];
      const withoutRevision = (one: Json) => ({ ...one, header: { ...one.header, revision: 0n } });
      deepEqual(withoutRevision(alone), withoutRevision(responseRange));
      equal(alone.kvs[0]?.modRevision, written?.header.revision);
      equal(alone.header.revision >= (written?.header.revision ?? 1n), true);
    }
    const body = { name: "app", rights: [{ prefix: "app/", can: "write" }] };
    const { token } = await root.http("POST /v1/admin/tokens", { body });
    deepEqual([await call("Range", { key }, token), await call("Put", { key }, token)], ["7", "7"]);
  });
}
