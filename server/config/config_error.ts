/**
 * The error for an invalid configuration.
 *
 * @module
 */

/** The codes of a {@linkcode ConfigError}. */
export type ConfigErrorCode = "invalid_config";

/** Thrown for a wrong configuration. The message is one line. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
  readonly code: ConfigErrorCode;

  constructor(code: ConfigErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}
