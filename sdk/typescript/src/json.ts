/** The bytes of a value, if it consists of bytes. */
export function bytesOf(value: unknown): Uint8Array | undefined {
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return value instanceof Uint8Array ? value : undefined;
}

/**
 * The JSON text of a value.
 *
 * @throws {TypeError} if there is none, or if the value contains bytes, which would be read as `{"0":72}` or `{}`.
 */
export function jsonText(value: unknown, subject: string): string {
  const text = JSON.stringify(value) as string | undefined;
  if (text === undefined) throw new TypeError(`${subject} cannot be written as JSON`);
  // A replacer is slow, so it only checks values that may have bytes.
  if (!text.includes('{"0":') && !text.includes('{}')) return text;
  return JSON.stringify(value, (name, part: unknown) => {
    if (bytesOf(part))
      throw new TypeError(`${subject} has bytes in the field "${name}": encode them, such as in base64`);
    return part;
  });
}
