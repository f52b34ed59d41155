import { deepEqual, equal, notDeepEqual, ok, throws } from "node:assert/strict";
import {
  type Challenge,
  commonVersion,
  decodeChallenge,
  decodeHello,
  decodeWelcome,
  encodeChallenge,
  encodeHello,
  encodeRefusal,
  encodeWelcome,
  HandshakeRefusedError,
  type Hello,
  isSameCluster,
  provenBytes,
} from "../../../consensus/peers/handshake.ts";
import { MalformedBytesError } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";

const hello: Hello = {
  nodeId: 1,
  clusterId: "abc",
  purpose: "bulk",
  versionMin: 1,
  versionMax: 2,
  nonce: new Uint8Array(32).fill(1),
};
const challenge: Challenge = {
  nodeId: 2,
  clusterId: "abc",
  version: 2,
  nonce: new Uint8Array(32).fill(2),
};
const proof = new Uint8Array(32).fill(3);

Deno.test("decodeHello(), decodeChallenge() and decodeWelcome() read what was written", () => {
  deepEqual(decodeHello(encodeHello(hello)), { ...hello });
  deepEqual(decodeChallenge(encodeChallenge(challenge)), { ...challenge });
  deepEqual(decodeWelcome(encodeWelcome(proof)), proof);
});

Deno.test("A refusal in the place of an answer is thrown with its text", () => {
  for (const decode of [decodeChallenge, decodeWelcome]) {
    throws(() => decode(encodeRefusal("it belongs to another cluster")), (error) => {
      ok(error instanceof HandshakeRefusedError);
      return error.message === "the peer refused: it belongs to another cluster";
    });
  }
});

Deno.test("The handshake's readers throw MalformedBytesError or a refusal, if they throw", async () => {
  const goods = [encodeHello(hello), encodeChallenge(challenge), encodeWelcome(proof)];
  await fc.assert(
    fc.property(fc.nat(), fc.nat(255), fc.nat(), (at, byte, cut) => {
      for (const good of goods) {
        const bytes = good.slice(0, good.length - cut % 8);
        bytes[at % bytes.length] = byte;
        for (const decode of [decodeHello, decodeChallenge, decodeWelcome]) {
          try {
            decode(bytes);
          } catch (error) {
            ok(error instanceof MalformedBytesError || error instanceof HandshakeRefusedError);
          }
        }
      }
    }),
    { numRuns: 2_000 },
  );
});

const versions = [
  { name: "takes the newest of both", theirs: [1, 2], own: [1, 2], want: 2 },
  { name: "goes down to what the other speaks", theirs: [1, 1], own: [1, 2], want: 1 },
  { name: "goes down to what it speaks itself", theirs: [1, 9], own: [1, 2], want: 2 },
  { name: "finds none where the other is too new", theirs: [3, 9], own: [1, 2], want: undefined },
  { name: "finds none where the other is too old", theirs: [1, 1], own: [2, 3], want: undefined },
];
for (const { name, theirs, own, want } of versions) {
  Deno.test(`commonVersion() ${name}`, () => {
    const found = commonVersion(
      { versionMin: theirs[0], versionMax: theirs[1] },
      { min: own[0], max: own[1] },
    );
    equal(found, want);
  });
}

Deno.test("provenBytes() differ with all that both have said, and who proves", () => {
  const base = provenBytes("dialer", hello, challenge);
  const others = [
    provenBytes("listener", hello, challenge),
    provenBytes("dialer", { ...hello, nodeId: 3 }, challenge),
    provenBytes("dialer", { ...hello, clusterId: "abd" }, challenge),
    provenBytes("dialer", { ...hello, versionMax: 1 }, challenge),
    provenBytes("dialer", { ...hello, purpose: "control" }, challenge),
    provenBytes("dialer", { ...hello, nonce: new Uint8Array(32) }, challenge),
    provenBytes("dialer", hello, { ...challenge, nodeId: 3 }),
    provenBytes("dialer", hello, { ...challenge, clusterId: "abd" }),
    provenBytes("dialer", hello, { ...challenge, version: 1 }),
    provenBytes("dialer", hello, { ...challenge, nonce: new Uint8Array(32) }),
  ];
  for (const other of others) notDeepEqual(other, base);
});

Deno.test("isSameCluster() lets members of one cluster in, and anybody ask", () => {
  const own = { nodeId: 2, clusterId: "abc" };
  equal(isSameCluster(hello, own), true);
  equal(isSameCluster({ ...hello, clusterId: "abd" }, own), false);
  equal(isSameCluster({ ...hello, nodeId: 0 }, own), false);
  equal(isSameCluster(hello, { nodeId: 0, clusterId: "" }), false);
  equal(isSameCluster({ ...hello, purpose: "ask", clusterId: "" }, own), true);
});
