/**
 * Revokes the permission to call native code, and only then loads the program and its dependencies.
 *
 * @module
 */
import { revokeFfiPermission } from "../transport/http_listener/no_delay.ts";

revokeFfiPermission();
await import("./entry.ts");
