import { match } from "node:assert/strict";
import { unreachableText } from "../../../../server/cli/support/network_error.ts";

Deno.test("unreachableText() names the remedy for certificates that only OpenSSL accepts", () => {
  const text = (cause: string) =>
    unreachableText(
      `Cannot reach https://a:1: client error (Connect): invalid peer certificate: ${cause}`,
    );
  match(text("Other(OtherError(CaUsedAsEndEntity))"), /CA:FALSE/);
  match(text("Other(OtherError(UnsupportedCertVersion))"), /version 3/);
});
