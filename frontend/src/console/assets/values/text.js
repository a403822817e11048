// Shows the characters that could hide or reorder the text around them.

const MARKS_MAX = 5_000;
/** Control and formatting characters and separators, except line feeds, tabs, and the joiners in emoji and in scripts such as Persian. */
const HIDDEN = /((?![\n\t])(?!(?<=[^\p{ASCII}])[\u200C\u200D][^\p{ASCII}])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}])/u;

/** @type {(character: string) => string} */
const codePoint = (character) => `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;

/**
 * Replaces such characters by their marked code points, or by U+FFFD if there are very many.
 * @param {string} text
 * @returns {(string | HTMLElement)[]}
 */
export function visible(text) {
  const parts = text.split(HIDDEN);
  if (parts.length > 2 * MARKS_MAX) return [parts.map((part, index) => (index % 2 === 0 ? part : "\uFFFD")).join("")];
  return parts.map((part, index) =>
    index % 2 === 0 ? part : Object.assign(document.createElement("span"), { className: "control", textContent: codePoint(part) }),
  );
}

/**
 * As `visible`, for places that cannot have elements.
 * @param {string} text
 * @returns {string}
 */
export function visibleText(text) {
  return text.replace(new RegExp(HIDDEN, "gu"), codePoint);
}
