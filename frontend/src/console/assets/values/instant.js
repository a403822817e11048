// Reads dates and times in the form of ISO 8601, so that different spellings of one instant are equal.

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?:(:\d\d)(\.\d+)?)? ?(?:Z|([+-]\d\d):?(\d\d)?)?)?$/i;

/**
 * Without a zone, the time is in UTC.
 * @param {string} text
 * @returns {{ millis: number, fraction: string } | null} the whole seconds in milliseconds, and the digits that `Date` would round
 */
export function instant(text) {
  const parts = TIME.exec(text);
  if (!parts) return null;

  const [, date, time = "00:00", seconds = ":00", fraction = "0", zoneHours = "+00", zoneMinutes = "00"] = parts;
  const millis = Date.parse(`${date}T${time}${seconds}${zoneHours}:${zoneMinutes}`);
  return Number.isNaN(millis) ? null : { millis, fraction };
}
