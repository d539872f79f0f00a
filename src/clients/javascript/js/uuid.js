/** A random UUID (RFC 9562, version 4). The browser's own function works only on secure pages. */
export function randomUuid() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  bytes[6] = (bytes[6] & 0x0f) | 0x40; // the version
  bytes[8] = (bytes[8] & 0x3f) | 0x80; // the variant
  // Chromium 53 lacks `padStart`.
  const toHex = (byte) => (byte < 0x10 ? "0" : "") + byte.toString(16);
  const digits = Array.from(bytes, toHex).join("");
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
