import { equal, rejects } from "node:assert/strict";
import { askOver } from "../../../consensus/peers/asks_deno.ts";
import { PeerGreeter } from "../../../consensus/peers/greeter_deno.ts";
import { bytes, isError } from "../../suites/transport_suite.ts";
import { secret, strange, tcpNode } from "./tcp_fixture.ts";

async function greeted(address: string) {
  const { connection } = await strange(address);
  const greeter = new PeerGreeter({ secret, versionMax: 20 });
  await greeter.dial(connection, { nodeId: 0, clusterId: "" }, { purpose: "ask" });
  return connection;
}

Deno.test("askOver() returns the answer, and closes the connection", async () => {
  const a = await tcpNode(1);
  const { address } = a.transport;
  const connection = await greeted(address);
  const answer = await askOver(connection, bytes("who"), { address, timeoutMs: 600_000 });
  equal(new TextDecoder().decode(answer), "who!");
  equal(connection.isClosed, true);
  await a.transport.close();
});

Deno.test("askOver() does not know what became of a question without an answer", async () => {
  const a = await tcpNode(1);
  a.handler.asked = () => new Promise(() => {});
  const { address } = a.transport;
  const connection = await greeted(address);
  const asking = askOver(connection, bytes("who"), { address, timeoutMs: 20 });
  await rejects(asking, isError("outcome_unknown"));
  await a.transport.close();
});
