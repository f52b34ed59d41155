import { equal } from "node:assert/strict";
import { joinCommand } from "../../../../../server/api/dashboard/core/commands.js";

const member = (name: string, host: string, port: number) => ({
  name,
  url: `http://${host}:${port}`,
  peerAddress: `${host}:${port + 1}`,
});

Deno.test("joinCommand() gives a node on the same machine its own ports and directory", () => {
  const nodes = [member("node1", "127.0.0.1", 4512), member("node2", "127.0.0.1", 4514)];
  equal(
    joinCommand({ node: "node1", nodes }),
    "ankylo serve --join 127.0.0.1:4513 --name node3 --data-dir node3 --listen 127.0.0.1:4516",
  );
  equal(
    joinCommand({ node: "a", nodes: [member("a", "10.0.0.1", 4512)] }),
    "ankylo serve --join 10.0.0.1:4513 --name node2",
  );
});
