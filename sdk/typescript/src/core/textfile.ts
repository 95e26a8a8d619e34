/** Decodes the text files that configure a client: tokens, certificates, keys and cluster files. */

const UTF16_BY_MARK: Record<string, string> = { fffe: "utf-16le", feff: "utf-16be" };

/**
 * Decodes UTF-8 with or without a byte order mark, and UTF-16 with a byte order mark. For any other encoding, it throws
 * a TypeError that names `file`.
 */
export function decodeText(data: Uint8Array, file: string): string {
  const mark = Buffer.from(data.subarray(0, 2)).toString("hex");
  const decoder = new TextDecoder(UTF16_BY_MARK[mark] ?? "utf-8", { fatal: true });
  try {
    const text = decoder.decode(data);
    // UTF-32, and UTF-16 without a mark, can decode without an error. The text then has NUL characters.
    if (!text.includes("\0")) {
      return text;
    }
  } catch {
    // The error below replaces the decoder's error, which names neither the file nor the remedy.
  }
  throw new TypeError(`${file} is not UTF-8 text: save it as UTF-8`);
}
