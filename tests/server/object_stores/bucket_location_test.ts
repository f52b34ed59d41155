import { deepEqual, match, ok } from "node:assert/strict";
import { locateBucket } from "../../../server/object_stores/bucket_location.ts";

function locate(query: string, variables: Record<string, string> = {}) {
  return locateBucket(new URL(`s3://shop/a?${query}`), (name) => variables[name]);
}

Deno.test("locateBucket() keeps endpoint, path, region and addressing style, also in its query", () => {
  const aws = "s3.eu-west-1.amazonaws.com";
  const cases: [string, string, string, Record<string, string>?][] = [
    ["region=eu-west-1", `https://${aws}`, `shop.${aws}:443`, { AWS_ENDPOINT_URL: "" }],
    ["addressing=path", `https://${aws}`, `${aws}:443`, { AWS_REGION: "eu-west-1" }],
    ["endpoint=http://s:9/storage/v1/s3/", "http://s:9/storage/v1/s3", "s:9"],
    ["endpoint=https://s&addressing=virtual", "https://s", "shop.s:443"],
    ["", "http://s/a%20b&c+d", "s:80", { AWS_ENDPOINT_URL: "http://s/a b&c+d" }],
    ["endpoint=http://s/shop", "http://s", "s:80"],
    ["endpoint=http://s/shop&addressing=path", "http://s/shop", "s:80"],
  ];
  for (const [query, endpoint, address, variables] of cases) {
    const found = locate(query, variables);
    ok(typeof found !== "string", query);
    deepEqual([found.endpoint, found.address], [endpoint, address]);
    deepEqual(locate(found.query, { AWS_REGION: "other" }), found);
  }
});

Deno.test("locateBucket() explains a location that cannot work", () => {
  for (const query of ["sse=", "sse=kms"]) match(String(locate(query)), /sse must be/);
  for (const query of ["", "sse=AES256&"]) {
    match(String(locate(`${query}sse_kms_key_id=a`)), /needs sse=aws:kms/);
  }
  match(String(locate("sse=aws:kms&sse_kms_key_id=a%0Ab")), /ID, alias or ARN/);
  match(String(locate("addressing=host")), /path or virtual/);
  match(String(locate("endpoint=http://s?region=a")), /with &/);
  for (const host of ["127.0.0.1", "[::1]"]) {
    match(String(locate(`endpoint=http://${host}&addressing=virtual`)), /not an IP address/);
  }
});
