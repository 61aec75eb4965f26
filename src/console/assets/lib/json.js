// JSON as text. It is never parsed into values, so numbers keep their digits and keys their order.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"?|[{}[\],:]|[^\s{}[\],:"]+/g;
const DEEPEST_INDENT = 40;

/** Pairs of a kind and a text, with white space between them. The text may be cut off anywhere. */
export function tokens(text, { indent }) {
  const all = text.match(TOKEN) ?? [];
  const out = [];
  let depth = 0;
  const gap = (inLine) => (indent ? `\n${"  ".repeat(Math.min(Math.max(depth, 0), DEEPEST_INDENT))}` : inLine);
  all.forEach((token, at) => {
    const [before, after] = [all[at - 1], all[at + 1]];
    if (token === "{" || token === "[") {
      depth += 1;
      out.push(["mark", after === "}" || after === "]" ? token : token + gap("")]);
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out.push(["mark", before === "{" || before === "[" ? token : gap("") + token]);
    } else if (token === "," || token === ":") {
      out.push(["mark", token + (token === "," ? gap(" ") : " ")]);
    } else {
      out.push([after === ":" ? "key" : token[0] === '"' ? "string" : "literal", token]);
    }
  });
  return out;
}

/** Shows the letters that writers such as Python's escape. Quotes, backslashes and invisible characters stay escaped. */
export const readable = (text) =>
  text.replace(/\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u[\da-f]{4}|\\./gi, (escape) => {
    const character = escape.length > 2 || escape === "\\/" ? JSON.parse(`"${escape.toLowerCase()}"`) : "\\";
    // A search knows no other escapes of ASCII.
    if (character <= "~" && !"<>&/".includes(character)) return escape;
    return /[\p{C}\p{Zl}\p{Zp}]/u.test(character) && !/\p{Join_Control}/u.test(character) ? escape : character;
  });

/** The position of the last name of a member that begins at or before `at`; 0 if there is none. */
export function memberBefore(text, at) {
  const all = [...text.matchAll(TOKEN)];
  return all.findLast((token, index) => token.index <= at && all[index + 1]?.[0] === ":")?.index ?? 0;
}

export const indented = (text) =>
  tokens(text, { indent: true })
    .map(([, token]) => token)
    .join("");

/** Whether the text of a key or value is JSON. Records with a schema are shown as JSON. */
export const isJson = (datum) => !["text", "hex", "uuid"].includes(datum.format);
