import { deepEqual, equal } from "node:assert/strict";
import {
  formatHostPort,
  formatSize,
  isLoopback,
  parseHostPort,
  parseListenAddress,
  parseSize,
  serverUrl,
} from "../../../server/config/values.ts";
import * as fc from "../../support/fast_check.ts";

const sizes = [
  { text: "4096", want: 4_096 },
  { text: "64MiB", want: 67_108_864 },
  { text: "1GB", want: 1_000_000_000 },
  { text: "1 KiB", want: 1_024 },
  { text: "5B", want: 5 },
  { text: "1.5MiB", want: 1_572_864 },
  { text: "1gb", want: 1e9 },
  { text: "1.5GB", want: 1.5e9 },
  { text: "10G", want: 1e10 },
  { text: "512Mi", want: 2 ** 29 },
  { text: "1KB", want: 1_000 },
  { text: "0.0001k", want: 1 },
  { text: "1.5", want: undefined },
  { text: "1,5GB", want: undefined },
  { text: "100Mb", want: undefined },
  { text: "-1", want: undefined },
  { text: "1m", want: 1e6 },
  { text: "999999999999999TiB", want: undefined },
];
for (const { text, want } of sizes) {
  Deno.test(`parseSize() reads ${JSON.stringify(text)}`, () => equal(parseSize(text), want));
}

Deno.test("formatSize() writes what is read back", async () => {
  const number = fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER });
  await fc.assert(fc.property(number, (value) => {
    equal(parseSize(formatSize(value)), value);
  }));
});

const addresses = [
  { text: "127.0.0.1:4512", want: { host: "127.0.0.1", port: 4512 } },
  { text: "[::1]:0", want: { host: "::1", port: 0 } },
  { text: "db.example:65535", want: { host: "db.example", port: 65_535 } },
  { text: "db.example:65536", want: undefined },
  { text: "::1:80", want: undefined },
  { text: "localhost", want: undefined },
  { text: ":80", want: undefined },
];
for (const { text, want } of addresses) {
  Deno.test(`parseHostPort() reads ${text}`, () => {
    deepEqual(parseHostPort(text), want);
    if (want !== undefined) equal(formatHostPort(want), text);
  });
}

Deno.test("isLoopback() knows what only this machine reaches", () => {
  for (const host of ["localhost", "127.0.0.1", "127.8.9.1", "::1"]) equal(isLoopback(host), true);
  for (const host of ["0.0.0.0", "::", "10.0.0.1", "127.0.0.1.example"]) {
    equal(isLoopback(host), false);
  }
});

Deno.test("parseListenAddress() and serverUrl() complete short addresses", () => {
  deepEqual(parseListenAddress(":80"), { host: "0.0.0.0", port: 80 });
  deepEqual(parseListenAddress("80"), { host: "127.0.0.1", port: 80 });
  deepEqual(parseListenAddress("http://[::1]:80/"), { host: "::1", port: 80 });
  equal(parseListenAddress("https://localhost:80"), undefined);
  equal(serverUrl("localhost"), "http://localhost:4512");
  equal(serverUrl(":80"), "http://127.0.0.1:80");
  equal(serverUrl("[::1]:80/db", "https"), "https://[::1]:80/db");
  for (const url of ["https://a:1", "ftp://a:1", "word"]) equal(serverUrl(url), url);
});
