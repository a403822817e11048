// Ignores the second half of a double click, and of a repeated Enter or space.
//
// The rule is not one of each button, because the first half can put something else under the pointer or the focus: the next row of a
// list, the confirmation in a dialog, or the page behind a dialog.

/** The default of most systems. They report longer settings as the count of a click. */
const PAUSE_MAX = 500;
/** In pixels. A finger is less exact than a mouse. */
const DISTANCE_MAX = 12;

/** @type {MouseEvent | null} */
let lastClick = null;
/** @type {KeyboardEvent | null} */
let lastKey = null;

export function ignoreDoublePresses() {
  addEventListener("mousedown", press, true);
  addEventListener("click", press, true);
  addEventListener("keydown", pressKey, true);
}

/** @param {MouseEvent} event */
function press(event) {
  // Keys and scripts cause clicks without a count.
  if (event.detail === 0) return;
  lastKey = null;

  if (lastClick && isSecondClick(event, lastClick) && !mayRepeat(event, lastClick)) ignore(event);
  else if (event.type === "click") lastClick = event;
}

/** @type {(event: MouseEvent, first: MouseEvent) => boolean} */
function isSecondClick(event, first) {
  const distance = Math.hypot(event.clientX - first.clientX, event.clientY - first.clientY);
  return distance <= DISTANCE_MAX && (event.detail > 1 || event.timeStamp - first.timeStamp < PAUSE_MAX);
}

/**
 * A double click still selects a word, and turns two pages. A label passes its click on to its field.
 * @type {(event: Event, first: Event) => boolean}
 */
function mayRepeat({ target }, first) {
  if (!(first.target instanceof Element)) return false;
  if (target === first.target.closest("label")?.control) return true;
  return target === first.target && !first.target.closest("button:not([data-repeats])");
}

/** @param {KeyboardEvent} event */
function pressKey(event) {
  const first = lastKey;
  const target = /** @type {Element} */ (event.target);
  const activates = event.key === "Enter" ? "a, button, input" : "button";
  const isSecond = first?.key === event.key && (event.repeat || event.timeStamp - first.timeStamp < PAUSE_MAX);
  const isRepeatable = target === first?.target && target.matches("[data-repeats]");
  lastClick = null;

  if (isSecond && ["Enter", " "].includes(event.key) && target.matches(activates) && !isRepeatable) ignore(event);
  else lastKey = event;
}

/** @param {Event} event */
function ignore(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}
