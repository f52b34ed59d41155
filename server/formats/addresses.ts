/**
 * The IP addresses of clients, in one spelling.
 *
 * @module
 */
import { isIP } from "node:net";
import { type Field, textField } from "./fields.ts";

/** A parameter or a field with the address of a client. */
export const ipAddress: Field<string> = textField(
  "an IP address without a port",
  (given) => isIP(given) === 0 ? undefined : canonicalAddress(given),
);

/** Returns an IPv6 address in its shortest form, or as the IPv4 address that it maps. */
export function canonicalAddress(address: string): string {
  if (!address.includes(":")) return address;
  const short = URL.parse(`http://[${address}]`)?.hostname.slice(1, -1) ?? address;
  const mapped = /^::ffff:([\da-f]{1,4}):([\da-f]{1,4})$/.exec(short);
  if (mapped === null) return short;
  return mapped.slice(1).map((part) => parseInt(part, 16))
    .flatMap((word) => [word >> 8, word & 0xff]).join(".");
}
