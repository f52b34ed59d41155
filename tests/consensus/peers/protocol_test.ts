import { equal } from "node:assert/strict";
import { protocolVersionMax, protocolVersionMin } from "../../../consensus/peers/protocol.ts";

/** The protocol of release 0.6.0, which is frozen. */
const releasedVersion = 19;

Deno.test("a release supports the previous release's protocol, and its own", () => {
  equal(protocolVersionMin, releasedVersion);
  equal(protocolVersionMax, releasedVersion + 1);
});
