// Sorts the rows of a list by the texts of a column, as `format.js` writes them.

/** @type {Record<string, number | undefined>} */
const UNITS = { KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50, s: 1e3, min: 6e4, h: 36e5, day: 864e5, days: 864e5 };
const QUANTITY = /(-?\d[\d,]*(?:\.\d+)?(?:e[+-]?\d+)?)(?: (\w+))?/g;
const names = new Intl.Collator("en", { numeric: true });

/**
 * @template Row
 * @param {Row[]} rows
 * @param {{ cell: (row: Row) => unknown, number?: boolean, sort?: (row: Row) => number }} column
 * @param {boolean} isDescending
 * @returns {Row[]}
 */
export function sorted(rows, column, isDescending) {
  const keyed = rows.map((row) => {
    const content = column.cell(row);
    const text = content instanceof Node ? (content.textContent ?? "") : String(content);
    return { row, text, amount: column.sort?.(row) ?? (column.number ? amount(text) : 0) };
  });
  keyed.sort((a, b) => (isDescending ? -1 : 1) * (a.amount - b.amount || names.compare(a.text, b.text)));
  return keyed.map(({ row }) => row);
}

/**
 * @param {string} text such as `1,024`, `1.5 MiB` or `2 min 5 s`
 * @returns {number}
 */
function amount(text) {
  const parts = [...text.matchAll(QUANTITY)].map(([, number, unit]) => Number(number.replaceAll(",", "")) * (UNITS[unit] ?? 1));
  return parts.length > 0 ? parts.reduce((sum, part) => sum + part) : -Number.MAX_VALUE;
}
